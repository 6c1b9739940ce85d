import { Template } from "aws-cdk-lib/assertions";
import { describe, expect, test } from "vitest";
import { readActions, scanActions, writeActions } from "../../../cdk/constructs/handler-function.ts";
import { parseCount } from "../../../cdk/functions.ts";
import { functionOf } from "../../../shared/api/route.ts";
import { routes } from "../../../shared/api/routes.ts";
import { consumers, type ScheduledFunction, schedules, table } from "../../../shared/resources.ts";
import { type Resource, referenced, resourcesOf, synthesized, testApp } from "./synthesized.ts";

const template = synthesized();
const functions = new Map(resourcesOf(template, "AWS::Lambda::Function"));
const [tableId, tableResource] = resourcesOf(template, "AWS::DynamoDB::GlobalTable")[0] ?? [];
const sqsQueues = resourcesOf(template, "AWS::SQS::Queue");
const [commandsId, commands] = sqsQueues.find(([, queue]) => "RedrivePolicy" in queue.Properties) ?? [];
const [failedId, failed] = sqsQueues.find(([id]) => id !== commandsId) ?? [];

const describeSchedule = ({ lambda, rateMinutes }: ScheduledFunction): string =>
  `Every ${rateMinutes} minute: ${lambda}`;

/** The function of a route of the API. */
function functionBehind(route: Resource): Resource {
  const integration = resourcesOf(template, "AWS::ApiGatewayV2::Integration").find(
    ([id]) => id === referenced(route.Properties.Target),
  )?.[1];
  const found = functions.get(referenced(integration?.Properties.IntegrationUri) ?? "");
  if (integration?.Properties.PayloadFormatVersion !== "2.0" || found === undefined) {
    throw new Error(`no function behind ${route.Properties.RouteKey}`);
  }
  return found;
}

/** The statements of every policy attached to the role of `fn`. */
function statementsOf(fn: Resource): readonly { Action: string | string[]; Resource: unknown }[] {
  const roleId = referenced(fn.Properties.Role);
  return resourcesOf(template, "AWS::IAM::Policy")
    .filter(([, policy]) => (policy.Properties.Roles as unknown[]).some((role) => referenced(role) === roleId))
    .flatMap(([, policy]) => (policy.Properties.PolicyDocument as { Statement: [] }).Statement);
}

test("the stack has at most 176 resources, besides the log groups that nothing writes to", () => {
  const resources = Object.entries<Resource>(template.toJSON().Resources);
  const text = JSON.stringify(resources.map(([, resource]) => resource));
  const used = resources.filter(([id, { Type }]) => Type !== "AWS::Logs::LogGroup" || text.includes(`"${id}"`));

  expect(used.length).toBeLessThanOrEqual(176);
});

describe("the table", () => {
  test("is billed on demand, restorable, encrypted with DynamoDB's own key, and kept when the stack is deleted", () => {
    template.resourceCountIs("AWS::DynamoDB::GlobalTable", 1);
    expect(tableResource).toMatchObject({
      DeletionPolicy: "Retain",
      UpdateReplacePolicy: "Retain",
      Properties: {
        BillingMode: "PAY_PER_REQUEST",
        KeySchema: [
          { AttributeName: table.partitionKey, KeyType: "HASH" },
          { AttributeName: table.sortKey, KeyType: "RANGE" },
        ],
        SSESpecification: { SSEEnabled: false },
        TimeToLiveSpecification: { AttributeName: table.timeToLiveAttribute, Enabled: true },
        Replicas: [
          {
            DeletionProtectionEnabled: true,
            PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true },
          },
        ],
      },
    });
  });

  test("has no index and no stream, which would be billed on every write", () => {
    expect(tableResource?.Properties).not.toHaveProperty("GlobalSecondaryIndexes");
    expect(tableResource?.Properties).not.toHaveProperty("StreamSpecification");
  });
});

describe("the API", () => {
  const apiRoutes = resourcesOf(template, "AWS::ApiGatewayV2::Route").map(([, resource]) => resource);

  test("has exactly the listed routes", () => {
    expect(apiRoutes.map((route) => route.Properties.RouteKey).sort()).toEqual(
      routes.map((route) => `${route.method} ${route.path}`).sort(),
    );
  });

  test("has one function for recovery, which serves nothing else", () => {
    const served = apiRoutes.filter((route) => functionBehind(route).Properties.Handler === "api/recovery.handler");

    expect(served.map((route) => route.Properties.RouteKey).toSorted()).toEqual([
      "GET /dtx",
      "GET /sessions/{session}",
      "POST /recovery",
      "PUT /sessions/{session}",
    ]);
  });

  test("has eight functions", () => {
    expect([...new Set(apiRoutes.map((route) => functionBehind(route).Properties.Handler))].toSorted()).toEqual(
      [
        "api/commit",
        "api/read",
        "api/recovery",
        "api/write",
        "exchanges/publish",
        "health",
        "queues/acquire",
        "queues/outcome",
      ].map((lambda) => `${lambda}.handler`),
    );
  });

  test.each(routes)("$call has the rights that it needs, and no others if it only reads", (route) => {
    const [deployed] = apiRoutes.filter(({ Properties }) => Properties.RouteKey === route.call).map(functionBehind);
    const actions = statementsOf(deployed as Resource).flatMap(({ Action }) => Action);
    const needed = [
      ...(route.tableAccess === "none" ? [] : readActions),
      ...(route.tableAccess === "write" ? [...writeActions, "lambda:InvokeFunction"] : []),
      ...(route.sends ? ["sqs:SendMessage"] : []),
    ];

    expect(deployed?.Properties.Handler).toBe(`${functionOf(route)}.handler`);
    expect(actions).toEqual(expect.arrayContaining(needed));
    if (route.tableAccess === "write" || route.sends || route.reserved === "api/recovery") return;
    expect(actions.filter((action) => !/^(logs|xray):/.test(action)).toSorted()).toEqual(needed.toSorted());
  });

  test.each(apiRoutes.map((route) => [String(route.Properties.RouteKey), route] as const))(
    "%s asks for the authorization that its list entry names",
    (key, route) => {
      expect(route.Properties.AuthorizationType).toBe(key === "GET /health" ? "NONE" : "AWS_IAM");
    },
  );

  test("limits public calls to a few a second, after their routes exist", () => {
    const [[, stage] = []] = resourcesOf(template, "AWS::ApiGatewayV2::Stage");
    const [[health = ""] = []] = resourcesOf(template, "AWS::ApiGatewayV2::Route").filter(
      ([, { Properties }]) => Properties.AuthorizationType === "NONE",
    );

    expect(stage?.Properties.RouteSettings).toEqual({
      "GET /health": { ThrottlingRateLimit: 10, ThrottlingBurstLimit: 20 },
    });
    expect(stage?.DependsOn).toContain(health);
  });

  test("is throttled and logs each request", () => {
    template.hasResourceProperties("AWS::ApiGatewayV2::Stage", {
      StageName: "$default",
      AutoDeploy: true,
      DefaultRouteSettings: { ThrottlingRateLimit: 2500, ThrottlingBurstLimit: 1250 },
    });
    const [stage] = resourcesOf(template, "AWS::ApiGatewayV2::Stage").map(([, { Properties }]) => Properties);
    const destination = referenced(stage?.AccessLogSettings);
    expect(resourcesOf(template, "AWS::Logs::LogGroup").map(([id]) => id)).toContain(destination);
  });
});

const all = [...functions].map(([id, fn]) => [String(fn.Properties.Handler).replace(".handler", ""), id, fn] as const);
const dispatcher = "push/dispatch";
const [, dispatcherId] = all.find(([lambda]) => lambda === dispatcher) ?? [];
const byLambda = new Map(all.map(([lambda, , fn]) => [lambda, fn.Properties] as const));

describe("each function", () => {
  /** Functions that may send to the command queue. */
  const senders = new Set([
    ...routes.filter((route) => route.sends).map(functionOf),
    ...[...schedules.filter((schedule) => schedule.sends), ...consumers].map(({ lambda }) => lambda),
  ]);

  test.each(all)(
    "%s runs on Node 26 and Arm, traced, with its timeout, and knows the table and where it may send",
    (description, _id, fn) => {
      expect(fn.Properties).toMatchObject({
        Runtime: "nodejs26.x",
        Architectures: ["arm64"],
        Timeout: { [dispatcher]: 900, "push/resources": 120 }[description] ?? 30,
        TracingConfig: { Mode: "Active" },
      });
      const { Variables } = fn.Properties.Environment as { Variables: Record<string, unknown> };
      expect(Variables).toEqual({
        CAIRN_TABLE: { Ref: tableId },
        ...(description === dispatcher
          ? { CAIRN_WEBHOOKS: "{}" }
          : writes(description) && { CAIRN_DISPATCHER: { Ref: dispatcherId } }),
        ...(senders.has(description) && { CAIRN_COMMAND_QUEUE_URL: { Ref: commandsId } }),
      });
    },
  );

  test("has memory for a whole vCPU if it needs the CPU, and little if it mostly waits", () => {
    const memory = (lambda: string) => byLambda.get(lambda)?.MemorySize;

    expect(["health", "push/dispatch", "api/write", "exchanges/publish"].map(memory)).toEqual([256, 512, 1_024, 1_769]);
    expect(memory("queues/outcome")).toBe(256);
  });

  test("that continues its own work may invoke itself more than 16 times", () => {
    const allowed = [...byLambda].filter(([, { RecursiveLoop }]) => RecursiveLoop === "Allow");

    expect(allowed.map(([lambda]) => lambda)).toEqual(["push/dispatch", "worker/commands", "worker/failed-commands"]);
  });

  test("has reserved concurrency only if it completes transactions and an option asks for it", () => {
    const reservedConcurrency = parseCount("reservedConcurrency", "5");
    const reserving = Template.fromStack(testApp({ reservedConcurrency }).stack);
    const reserved = (of: Template) =>
      resourcesOf(of, "AWS::Lambda::Function").flatMap(([, { Properties }]) =>
        Properties.ReservedConcurrentExecutions === undefined
          ? []
          : [`${Properties.Description}: ${Properties.ReservedConcurrentExecutions}`],
      );

    expect(reserved(template)).toEqual([]);
    expect(reserved(reserving).sort()).toEqual([
      "Every 1 minute: schedule/recovery: 5",
      "Routes of the API: api/commit: 5",
      "Routes of the API: api/recovery: 5",
    ]);
    expect(() => parseCount("reservedConcurrency", "many")).toThrow(/whole number from 1/);
  });

  test("gets the number of queues with metrics only if it reports them", () => {
    const limited = Template.fromStack(testApp({ queueMetrics: 7 }).stack);
    const limits = resourcesOf(limited, "AWS::Lambda::Function").flatMap(([, { Properties }]) => {
      const { Variables } = Properties.Environment as { readonly Variables: Readonly<Record<string, unknown>> };
      return Variables.CAIRN_QUEUE_METRICS === undefined
        ? []
        : [[Properties.Description, Variables.CAIRN_QUEUE_METRICS]];
    });

    expect(limits).toEqual([["Every 1 minute: schedule/metrics", "7"]]);
  });

  test.each(all)("%s gets lines from Lambda only for calls that fail, and keeps its own", (_description, _id, fn) => {
    expect(fn.Properties.LoggingConfig).toEqual({
      LogFormat: "JSON",
      SystemLogLevel: "WARN",
      LogGroup: expect.anything(),
    });
  });

  test.each(all)("%s has its own log group, with a retention of 30 days", (_description, _id, fn) => {
    const logGroupId = referenced((fn.Properties.LoggingConfig as { LogGroup: unknown }).LogGroup);
    const users = all.filter(
      ([, , other]) => referenced((other.Properties.LoggingConfig as { LogGroup: unknown }).LogGroup) === logGroupId,
    );
    const logGroup = resourcesOf(template, "AWS::Logs::LogGroup").find(([id]) => id === logGroupId)?.[1];

    expect(users).toHaveLength(1);
    expect(logGroup?.Properties.RetentionInDays).toBe(30);
  });

  const granted = {
    none: [],
    read: [...readActions].sort(),
    write: [...readActions, ...writeActions].sort(),
    scan: [...scanActions].sort(),
  };
  const expected = new Map<string, readonly string[]>([
    ["health", granted.none],
    ["api/read", granted.read],
    ...schedules.map((schedule) => [schedule.lambda, granted[schedule.tableAccess]] as const),
    ...[
      "api/write",
      "api/commit",
      "api/recovery",
      "queues/acquire",
      "queues/outcome",
      "exchanges/publish",
      dispatcher,
      "push/resources",
    ]
      .concat(consumers.map(({ lambda }) => lambda))
      .map((lambda) => [lambda, granted.write] as const),
  ]);
  const writes = (description: string): boolean => expected.get(description) === granted.write;

  test.each(all)(
    "%s has exactly the table access that its entry in shared/api/routes.ts says",
    (description, _id, fn) => {
      const onTable = statementsOf(fn).filter((statement) => [statement.Action].flat()[0]?.startsWith("dynamodb:"));
      const actions = onTable.flatMap((statement) => statement.Action).sort();

      expect(actions).toEqual(expected.get(description));
      for (const statement of onTable) expect([statement.Resource].flat().map(referenced)).toEqual([tableId]);
    },
  );

  /** The queues on which the function may do so. */
  const mayOn = (fn: Resource, action: string) =>
    statementsOf(fn)
      .filter((statement) => [statement.Action].flat().includes(action))
      .map((statement) => referenced(statement.Resource));

  test.each(all)(
    "%s may send to the command queue if it is listed so, and take only what it consumes",
    (name, _id, fn) => {
      const sources = { "worker/commands": [commandsId], "worker/failed-commands": [failedId] };

      expect(mayOn(fn, "sqs:SendMessage")).toEqual(senders.has(name) ? [commandsId] : []);
      expect(mayOn(fn, "lambda:InvokeFunction")).toEqual(writes(name) ? [dispatcherId] : []);
      expect(mayOn(fn, "sqs:ReceiveMessage")).toEqual(sources[name as keyof typeof sources] ?? []);
    },
  );

  test("has no permission on all resources except to send traces", () => {
    const everywhere = all
      .flatMap(([, , fn]) => statementsOf(fn))
      .filter((statement) => statement.Resource === "*")
      .flatMap((statement) => statement.Action);

    expect([...new Set(everywhere)].sort()).toEqual(["xray:PutTelemetryRecords", "xray:PutTraceSegments"]);
  });
});

describe("the schedule", () => {
  test("runs each function every minute, without retries", () => {
    const rules = resourcesOf(template, "AWS::Events::Rule").map(([, rule]) => rule.Properties);

    expect(rules).toHaveLength(schedules.length);
    for (const rule of rules) expect(rule).toMatchObject({ ScheduleExpression: "rate(1 minute)", State: "ENABLED" });
    const targets = rules.flatMap((rule) => rule.Targets as { Arn: unknown; RetryPolicy: unknown }[]);
    const called = targets.map(({ Arn }) => functions.get(referenced(Arn) ?? "")?.Properties.Description);
    expect(called.toSorted()).toEqual(schedules.map(describeSchedule).toSorted());
    for (const { RetryPolicy } of targets) {
      expect(RetryPolicy).toEqual({ MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0 });
    }
    template.hasResourceProperties("AWS::Lambda::EventInvokeConfig", { MaximumRetryAttempts: 0 });
  });
});

describe("the command queue", () => {
  test("and its dead-letter queue are encrypted FIFO queues in high-throughput mode", () => {
    expect(sqsQueues).toHaveLength(2);
    for (const [, { Properties }] of sqsQueues) {
      expect(Properties).toMatchObject({
        FifoQueue: true,
        ContentBasedDeduplication: false,
        DeduplicationScope: "messageGroup",
        FifoThroughputLimit: "perMessageGroupId",
        SqsManagedSseEnabled: true,
      });
    }
  });

  test("and its dead-letter queue have a visibility timeout of six times the consumer's timeout", () => {
    expect(commands?.Properties).toMatchObject({ VisibilityTimeout: 180, MessageRetentionPeriod: 12 * 3_600 });
    expect(failed?.Properties).toMatchObject({ VisibilityTimeout: 180 });
    const consuming = all.filter(([name]) => name.startsWith("worker/"));
    expect(consuming.map(([, , fn]) => fn.Properties.Timeout)).toEqual([30, 30]);
  });

  test("moves a message to the dead-letter queue after 10 deliveries, which keeps it for 4 days", () => {
    const redrive = commands?.Properties.RedrivePolicy as { deadLetterTargetArn: unknown; maxReceiveCount: number };

    expect(redrive.maxReceiveCount).toBe(10);
    expect(referenced(redrive.deadLetterTargetArn)).toBe(failedId);
    expect(failed?.Properties.MessageRetentionPeriod).toBe(4 * 86_400);
  });

  test("and its dead-letter queue refuse requests without TLS", () => {
    const policies = resourcesOf(template, "AWS::SQS::QueuePolicy").map(([, policy]) => policy.Properties);
    const denied = policies.map(({ Queues, PolicyDocument }) => ({
      queue: referenced(Queues),
      statements: (PolicyDocument as { Statement: unknown }).Statement,
    }));

    expect(denied.map(({ queue }) => queue).sort()).toEqual([commandsId, failedId].sort());
    for (const { statements } of denied) {
      expect(statements).toMatchObject([
        { Effect: "Deny", Action: "sqs:*", Condition: { Bool: { "aws:SecureTransport": "false" } } },
      ]);
    }
  });

  test("and its dead-letter queue each have a consumer that can report single messages as failed", () => {
    const sources = resourcesOf(template, "AWS::Lambda::EventSourceMapping").map(([, source]) => source.Properties);
    const described = sources.map((source) => [
      functions.get(referenced(source.FunctionName) ?? "")?.Properties.Description,
      referenced(source.EventSourceArn),
    ]);

    expect(described.sort()).toEqual([
      ["Consumes commands", commandsId],
      ["Consumes failed-commands", failedId],
    ]);
    for (const source of sources) {
      expect(source).toMatchObject({ BatchSize: 1, FunctionResponseTypes: ["ReportBatchItemFailures"] });
    }
  });
});

test("the outputs are only the API's URL, the table's name and the dispatcher's role", () => {
  const outputs = template.toJSON().Outputs as Record<string, { Value: unknown }>;

  expect(Object.keys(outputs)).toEqual(["ApiUrl", "TableName", "DispatcherRoleArn"]);
  expect(referenced(outputs.ApiUrl?.Value)).toBe(resourcesOf(template, "AWS::ApiGatewayV2::Api")[0]?.[0]);
  expect(JSON.stringify(outputs.ApiUrl?.Value)).toMatch(/\{"Ref":"AWS::URLSuffix"\}\]\]\}$/);
  expect(outputs.TableName?.Value).toEqual({ Ref: tableId });
  expect(JSON.stringify(outputs.DispatcherRoleArn?.Value)).toMatch(/PushDispatchRole.*"Arn"/);
});
