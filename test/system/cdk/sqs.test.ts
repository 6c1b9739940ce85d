// tags: nightly
import { Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { AwsSolutionsChecks } from "cdk-nag";
import { expect, test } from "vitest";
import { callsOf, roles } from "../../../cdk/authorization.ts";
import { Cairn } from "../../../cdk/cairn.ts";
import { routes } from "../../../shared/api/routes.ts";
import { serviceOf } from "../../../shared/runtime/aws.ts";
import { useSqs } from "../../api/sqs/support.ts";
import { emptyApp, resourcesOf } from "./synthesized.ts";

const service = useSqs();
const scopes = ["send", "receive", "manage", "operate"];

const addedRoutes = (template: Template) =>
  resourcesOf(template, "AWS::ApiGatewayV2::Route")
    .map(([, { Properties }]) => Properties)
    .filter(({ RouteKey }) => !routes.some(({ method, path }) => RouteKey === `${method} ${path}`));

test("with sqs, one function serves the paths behind IAM, and grants include them", () => {
  const stack = new Stack(emptyApp(), "Shop");
  const role = new Role(stack, "Producer", { assumedBy: new ServicePrincipal("lambda.amazonaws.com") });
  const { principalStatements } = new Cairn(stack, "Cairn", { sqs: true }).grantProducer(role);
  const added = addedRoutes(Template.fromStack(stack));

  expect(added).toMatchObject(Array(10).fill({ AuthorizationType: "AWS_IAM", Target: added[0]?.Target }));
  expect(principalStatements[0]?.resources.flatMap((arn) => /POST\/sqs.*/.exec(arn) ?? [])).toEqual([
    "POST/sqs/read",
    "POST/sqs/read/*",
    "POST/sqs/send",
    "POST/sqs/send/*",
  ]);
  expect(new AwsSolutionsChecks(stack).validateScope(stack).violations).toEqual([]);
});

test("sqsFifoRuns reaches only the function of SQS, and needs sqs", () => {
  const stack = new Stack(emptyApp(), "Shop");
  new Cairn(stack, "Cairn", { sqs: true, sqsFifoRuns: true });
  const functions = resourcesOf(Template.fromStack(stack), "AWS::Lambda::Function").map(([, one]) => one.Properties);
  const withRuns = functions.filter(
    ({ Environment }) => Object(Environment).Variables?.CAIRN_SQS_FIFO_RUNS !== undefined,
  );

  expect(withRuns).toMatchObject([{ Handler: "sqs/actions.handler" }]);
  const env = {
    ...Object(withRuns[0]?.Environment).Variables,
    DYNAMODB_ENDPOINT: service.url,
    SQS_ENDPOINT: service.url,
  };
  expect(serviceOf(env).openCall(() => 30_000).sqsFifoRuns).toBe(true);
  expect(() => new Cairn(stack, "Plain", { sqsFifoRuns: true })).toThrow("add sqs: true");
  expect(() => new Cairn(stack, "Ten", { sqs: true, sqsFifoRuns: 10 as never })).toThrow("must be true or false");
});

test("a token needs the scope of the path", () => {
  const stack = new Stack(emptyApp(), "Shop");
  new Cairn(stack, "Cairn", { sqs: true, jwtAuthorizer: { issuer: "https://login.example.com", audience: ["cairn"] } });

  expect(addedRoutes(Template.fromStack(stack))).toMatchObject(
    ["read", ...scopes].flatMap((scope) =>
      ["", "/{rest+}"].map((rest) => ({
        RouteKey: `POST /sqs/${scope}${rest}`,
        AuthorizationType: "JWT",
        AuthorizationScopes: scope === "read" ? scopes : [scope],
      })),
    ),
  );
});

// The wildcard for the stage matches `$default/POST/sqs/operate`, so IAM allows all of these requests.
test.each(Object.entries(roles))(
  "no permission of the %s opens the path of a scope when appended to it",
  async (_, own) => {
    const { QueueUrl } = await service.sqs.createQueue({ QueueName: "x" });
    for (const { method, path } of callsOf(own, true)) {
      const url = `${service.url}/sqs/operate/${method}${path.replaceAll("*", "x")}`;
      const response = await fetch(url, { method: "POST", body: `Action=PurgeQueue&QueueUrl=${QueueUrl}` });
      expect([response.status, await response.text()], url).toEqual([403, expect.stringContaining("AccessDenied")]);
    }
  },
);
