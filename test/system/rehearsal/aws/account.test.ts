// tags: nightly needs-lambda
/** The rehearsal itself: what it lets pass proves nothing unless it behaves like AWS. */
import { CfnOutput, CustomResource, Duration, Stack } from "aws-cdk-lib";
import { HttpApi, HttpMethod } from "aws-cdk-lib/aws-apigatewayv2";
import { HttpLambdaIntegration } from "aws-cdk-lib/aws-apigatewayv2-integrations";
import { AttributeType, Table } from "aws-cdk-lib/aws-dynamodb";
import { PolicyStatement } from "aws-cdk-lib/aws-iam";
import { Code } from "aws-cdk-lib/aws-lambda";
import { Topic } from "aws-cdk-lib/aws-sns";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { describe, expect, test } from "vitest";
import { Project, useFolder } from "../../packages/project.ts";
import { type Rehearsal, rehearse } from "../rehearsal.ts";
import { useSynthesis } from "../synthesize.ts";
import { inlineFunction } from "../targets.ts";
import { isAllowed, type Statement } from "./policy.ts";
import { jsonReply } from "./request.ts";
import { REGION } from "./state.ts";

const synthesize = useSynthesis();
const folder = useFolder();
const inStack = (add: (stack: Stack) => unknown) => synthesize((app) => add(new Stack(app, "Test")));

describe("a policy", () => {
  const access = { principal: "arn:aws:iam::0:role/one", action: "sqs:SendMessage", resource: "a.b/c/d" };
  const allow = { Effect: "Allow", Action: "sqs:send*", Resource: ["x", "a.?/*"] };

  test.each<[boolean, Statement[]]>([
    [true, [allow]],
    [true, [{ ...allow, Principal: { AWS: access.principal } }]],
    [false, []],
    [false, [{ ...allow, Action: "sqs:Send" }]],
    [false, [{ ...allow, Resource: "a.b/c.d" }]],
    [false, [{ ...allow, Principal: { AWS: "arn:aws:iam::0:role/other" } }]],
    [false, [allow, { ...allow, Effect: "Deny" }]],
  ])("gives %s with %j", (expected, statements) => {
    expect(isAllowed(statements, access)).toBe(expected);
  });

  test.each([
    { NotAction: "sqs:*" },
    { Condition: { StringEquals: { "aws:SourceVpc": "vpc" } } },
    { Principal: { AWS: "arn:aws:iam::0:root" } },
    { Resource: ["$", "{aws:username}"].join("") },
  ])("is an error with %j", (more) => {
    expect(() => isAllowed([allow, { ...allow, ...more }], access)).toThrow("does not know");
  });
});

describe("Lambda", () => {
  const timeout = Duration.minutes(3);
  /** Runs until the gate opens. Returns the number of calls that its execution has had. */
  const waiting = `async () => {
    while (!(await (await fetch("https://gate.invalid")).json())) await new Promise((resolve) => setTimeout(resolve, 50));
    return (globalThis.calls = (globalThis.calls ?? 0) + 1);
  }`;
  const setGate = ({ account }: Rehearsal, isOpen: boolean) =>
    account.sites.set("gate.invalid", () => jsonReply(200, isOpen));

  test("throttles at the account's limit: an invocation gets 429, a route 503, and an event waits", () => {
    const caller = `async ({ url }) => {
      const { Lambda } = require("@aws-sdk/client-lambda");
      const invoke = (InvocationType) => new Lambda({ maxAttempts: 1 }).invoke({ FunctionName: "target", InvocationType });
      const { name, $metadata } = await invoke().catch((error) => error);
      return [name, $metadata.httpStatusCode, (await fetch(url)).status, (await invoke("Event")).StatusCode];
    }`;
    const assembly = inStack((stack) => {
      const target = inlineFunction(stack, "Target", `async () => void (await fetch("https://ran.invalid"))`, {
        functionName: "target",
      });
      target.grantInvoke(inlineFunction(stack, "Caller", caller, { functionName: "caller", timeout }));
      const api = new HttpApi(stack, "Api");
      api.addRoutes({ path: "/one", methods: [HttpMethod.GET], integration: new HttpLambdaIntegration("One", target) });
      new CfnOutput(stack, "Url", { value: api.apiEndpoint });
    });

    return rehearse(
      async (rehearsal) => {
        const { lambda, sites } = rehearsal.account;
        let runs = 0;
        sites.set("ran.invalid", () => jsonReply(200, ++runs));
        await rehearsal.deploy(assembly);

        expect(await lambda.invoke("caller", { url: `${rehearsal.output("Test", "Url")}/one` })).toMatchObject({
          result: ["TooManyRequestsException", 429, 503, 202],
        });
        await rehearsal.until("the event", () => runs > 0 && lambda.isIdle);
        expect([runs, lambda.peak]).toEqual([1, 1]);
      },
      { executions: 1 },
    );
  });

  test("gives each running call an execution of its own, up to the function's reservation, and uses it again", () =>
    rehearse(async (rehearsal) => {
      const props = { functionName: "waiting", timeout, reservedConcurrentExecutions: 2 };
      await rehearsal.deploy(inStack((stack) => inlineFunction(stack, "Waiting", waiting, props)));
      const invoke = () => rehearsal.account.lambda.invoke("waiting", {});
      setGate(rehearsal, false);
      const running = [invoke(), invoke()];

      expect([await invoke(), rehearsal.account.lambda.unreserved]).toEqual([{ kind: "throttled" }, 998]);
      setGate(rehearsal, true);
      expect([...(await Promise.all(running)), await invoke()]).toMatchObject([
        { result: 1 },
        { result: 1 },
        { result: 2 },
      ]);
    }));

  test("refuses a function with more memory than the account allows", async () => {
    const assembly = inStack((stack) => inlineFunction(stack, "One", "async () => {}", { memorySize: 513 }));

    await expect(rehearse((rehearsal) => rehearsal.deploy(assembly), { megabytes: 512 })).rejects.toThrow(
      "at most 512",
    );
  });

  test("can't start a function whose file has a folder of the same name beside it", async () => {
    const project = new Project(folder);
    for (const file of ["alone.mjs", "beside.mjs", "beside/chunk.mjs"])
      project.write(file, "export const handler = async () => {};");
    const assembly = inStack((stack) => {
      for (const name of ["alone", "beside"])
        inlineFunction(stack, name, "", { code: Code.fromAsset(folder), handler: `${name}.handler` });
    });

    await rehearse(async (rehearsal) => {
      await rehearsal.deploy(assembly);

      expect(await rehearsal.account.lambda.failedStarts()).toEqual({
        "beside.handler": expect.stringContaining("ERR_UNSUPPORTED_DIR_IMPORT"),
      });
    });
  });

  test.each([
    [
      "runs out of time",
      "() => new Promise(() => setInterval(() => {}))",
      { timeout: Duration.seconds(1) },
      "timed out",
    ],
    ["waits for nothing that keeps Node alive", "() => new Promise(() => {})", {}, "Runtime exited with code 0"],
    ["takes a callback", "(event, context, callback) => callback()", {}, "CallbackHandlerDeprecated"],
    ["needs a package that Lambda lacks", 'async () => require("zod")', {}, "Cannot find module 'zod'"],
    [
      "signs a call of an API wrongly",
      `async () => void (await fetch("https://a.execute-api.${REGION}.amazonaws.com", {
        headers: { authorization: "SignedHeaders=host;x-amz-date, Signature=0", "x-amz-date": "20270101T000000Z" },
      }))`,
      {},
      "the signature of GET / is wrong",
    ],
    ["calls an unknown host", 'async () => void (await fetch("https://other.invalid"))', {}, "no such host"],
  ])("fails the rehearsal if a function %s", async (_, handler, props, reason) => {
    const assembly = inStack((stack) => inlineFunction(stack, "One", handler, { ...props, functionName: "one" }));
    const rehearsed = rehearse(async (rehearsal) => {
      await rehearsal.deploy(assembly);
      await rehearsal.account.lambda.invoke("one", {});
    });

    await expect(rehearsed).rejects.toThrow(reason);
  });
});

describe("CloudFormation", () => {
  /** Says what it is asked, and whether the table exists. */
  const provider = `async ({ ResponseURL, RequestId, RequestType, LogicalResourceId, ResourceProperties: { Name, Count } }) => {
    const { DynamoDB } = require("@aws-sdk/client-dynamodb");
    const table = await new DynamoDB().describeTable({ TableName: "one" }).then(() => "table", () => "no table");
    const body = JSON.stringify([RequestType, LogicalResourceId, Name, Count, table]);
    await fetch("https://provider.invalid", { method: "POST", body });
    await fetch(ResponseURL, { method: "PUT", body: JSON.stringify({ Status: "SUCCESS", RequestId, PhysicalResourceId: Name }) });
  }`;
  const withResources = (after?: object) =>
    inStack((stack) => {
      const handler = inlineFunction(stack, "Provider", provider, { timeout: Duration.minutes(3) });
      handler.addToRolePolicy(new PolicyStatement({ actions: ["dynamodb:DescribeTable"], resources: ["*"] }));
      const add = (id: string, properties: object) =>
        new CustomResource(stack, id, { serviceToken: handler.functionArn, properties });
      const table = new Table(stack, "Table", {
        tableName: "one",
        partitionKey: { name: "id", type: AttributeType.STRING },
      });
      if (after !== undefined) add("After", after).node.addDependency(table);
      table.node.addDependency(add("Before", { Name: "before", Count: 0 }));
    });

  test("creates, updates, replaces and deletes custom resources in the order of their dependencies", () =>
    rehearse(async (rehearsal) => {
      const asked: unknown[] = [];
      rehearsal.account.sites.set("provider.invalid", ({ body }) =>
        jsonReply(200, asked.push(JSON.parse(String(body)))),
      );
      for (const after of [{ Name: "a", Count: 1 }, { Name: "a", Count: 2 }, { Name: "b", Count: 3 }, undefined]) {
        await rehearsal.deploy(withResources(after));
      }

      expect(asked).toEqual([
        ["Create", "Before", "before", "0", "no table"],
        ["Create", "After", "a", "1", "table"],
        ["Update", "After", "a", "2", "table"],
        ["Update", "After", "b", "3", "table"],
        ["Delete", "After", "a", "2", "table"],
        ["Delete", "After", "b", "3", "table"],
      ]);
    }));

  test("keeps an export that another stack imports", async () => {
    const sharing = (isShared: boolean) =>
      synthesize((app) => {
        const { queueUrl } = new Queue(new Stack(app, "Owner"), "Queue");
        inlineFunction(new Stack(app, "User"), "User", "() => {}", { description: isShared ? queueUrl : "" });
      });
    const rehearsed = rehearse(async (rehearsal) => {
      for (const isShared of [true, false]) await rehearsal.deploy(sharing(isShared));
    });

    await expect(rehearsed).rejects.toThrow("can't change or disappear while User imports it");
  });

  test("refuses a type that it doesn't know", async () => {
    const assembly = inStack((stack) => new Topic(stack, "Topic"));

    await expect(rehearse((rehearsal) => rehearsal.deploy(assembly))).rejects.toThrow(
      "does not know the type AWS::SNS::Topic",
    );
  });
});
