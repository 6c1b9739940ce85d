import { Duration } from "aws-cdk-lib";
import { Alarm, MathExpression, TreatMissingData } from "aws-cdk-lib/aws-cloudwatch";
import type { ITable } from "aws-cdk-lib/aws-dynamodb";
import { Rule, Schedule } from "aws-cdk-lib/aws-events";
import { LambdaFunction as LambdaTarget } from "aws-cdk-lib/aws-events-targets";
import { Grant, Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Architecture, Code, type IFunction, Function as LambdaFunction, Runtime } from "aws-cdk-lib/aws-lambda";
import { RetentionDays } from "aws-cdk-lib/aws-logs";
import { Construct } from "constructs";
import { refuseUnknownOptions } from "../client/src/unknown-options.ts";
import type { Cairn } from "./cairn.ts";
import { functionsFolder } from "./constructs/handler-function.ts";
import { Logs } from "./constructs/logs.ts";

export interface CairnRecoveryProps {
  /** The deployment of Cairn. It may be in another stack. */
  readonly cairn: Cairn;
  /**
   * The table of `withDynamo`. The construct brings the function. Give either this or `function`.
   * @default - none
   */
  readonly table?: Pick<ITable, "tableName" | "tableArn"> & { readonly encryptionKey?: ITable["encryptionKey"] };
  /**
   * Your function whose handler is `db.recoveryHandler`, with access to its database. It gets `CAIRN_URL` and access to Cairn.
   * @default - none
   */
  readonly function?: LambdaFunction;
  /**
   * The same `key` that your programs give to `withDynamo`.
   * @default - that of `withDynamo`
   */
  readonly key?: (gtrid: string) => Readonly<Record<string, string | number>>;
  /**
   * The same `ttlAttribute` that your programs give to `withDynamo`.
   * @default - that of `withDynamo`
   */
  readonly ttlAttribute?: string;
  /**
   * The same `prefix` that your programs give to `withDynamo`.
   * @default - that of `withDynamo`
   */
  readonly prefix?: string;
  /**
   * The minutes between two runs, up to 1,440. Messages of a function that has crashed may wait that long. With `outbox: true`,
   * and on MySQL, each run uses the database, which can only scale to zero in longer pauses.
   * @default 1
   */
  readonly everyMinutes?: number;
}

/** An alarm may look back seven days, and this one needs five periods. */
const MOST_MINUTES = 1_440;

/** On a schedule, finishes the transactions and outbox rows that an application's functions have left behind. */
export class CairnRecovery extends Construct {
  /** The function that runs the recovery. */
  readonly function: LambdaFunction;
  /** Recovery has failed or was throttled in each of five periods. Add your own action. */
  readonly alarm: Alarm;

  constructor(scope: Construct, id: string, props: CairnRecoveryProps) {
    super(scope, id);
    refuseUnknownOptions(this.node.path, props, [
      "cairn",
      "table",
      "function",
      "key",
      "ttlAttribute",
      "prefix",
      "everyMinutes",
    ]);
    const { cairn, table, key, ttlAttribute, prefix, everyMinutes = 1 } = props;
    if (!Number.isInteger(everyMinutes) || everyMinutes < 1 || everyMinutes > MOST_MINUTES) {
      throw new Error(`everyMinutes must be a whole number from 1 to ${MOST_MINUTES}, not ${everyMinutes}`);
    }
    if (props.function !== undefined && (table ?? key ?? ttlAttribute ?? prefix) !== undefined) {
      throw new Error("CairnRecovery takes a function or a table with its options, not both: omit one");
    }
    this.function = props.function ?? functionForTable(this, props);
    this.function.addEnvironment("CAIRN_URL", cairn.baseUrl);
    this.function.addEnvironment("CAIRN_RECOVERY_SECONDS", String(everyMinutes * 60));
    cairn.grantTransactionManager(this.function);
    const period = Duration.minutes(everyMinutes);
    new Rule(this, "Schedule", {
      schedule: Schedule.rate(period),
      // The next run does the same.
      targets: [new LambdaTarget(this.function as IFunction, { retryAttempts: 0 })],
    });
    this.alarm = new Alarm(this, "Failing", {
      alarmDescription:
        "Messages of interrupted transactions are waiting. The log of the recovery function says why. If it has no new lines, Lambda throttles the function.",
      // Lambda doesn't count a throttled run as an error. In a sum, a metric without a value counts as 0.
      metric: new MathExpression({
        expression: "errors + throttles",
        usingMetrics: { errors: this.function.metricErrors(), throttles: this.function.metricThrottles() },
        period,
      }),
      threshold: 1,
      evaluationPeriods: 5,
      treatMissingData: TreatMissingData.NOT_BREACHING,
    });
  }
}

function functionForTable(scope: Construct, { table, key, ttlAttribute, prefix }: CairnRecoveryProps): LambdaFunction {
  if (table === undefined) {
    throw new Error("CairnRecovery needs the table of withDynamo, or a function whose handler is db.recoveryHandler");
  }
  const logGroup = new Logs(scope, "Logs", { logRetention: RetentionDays.ONE_MONTH, encryptionKey: undefined });
  const role = new Role(scope, "Role", { assumedBy: new ServicePrincipal("lambda.amazonaws.com") });
  logGroup.grantWrite(role);
  const actions = ["dynamodb:DescribeTable", "dynamodb:UpdateItem"];
  Grant.addToPrincipal({ grantee: role, actions, resourceArns: [table.tableArn] });
  table.encryptionKey?.grantDecrypt(role);
  return new LambdaFunction(scope, "Function", {
    description: "Finishes interrupted transactions between a table and Cairn",
    code: Code.fromAsset(functionsFolder),
    handler: "recover-table.handler",
    runtime: Runtime.NODEJS_26_X,
    architecture: Architecture.ARM_64,
    memorySize: 256,
    timeout: Duration.minutes(1),
    retryAttempts: 0,
    role,
    logGroup,
    environment: {
      TABLE: table.tableName,
      ...(key && { KEY: templateOf(key) }),
      ...(ttlAttribute && { TTL_ATTRIBUTE: ttlAttribute }),
      ...(prefix && { PREFIX: prefix }),
    },
  });
}

/** The function can't be deployed, so its result is, with a placeholder. */
function templateOf(key: (gtrid: string) => object): string {
  const template = JSON.stringify(key("{gtrid}"));
  const samples = [..."0123456789abcdef"].map((digit) => digit.repeat(40));
  const fits = (gtrid: string): boolean => template.replaceAll("{gtrid}", gtrid) === JSON.stringify(key(gtrid));
  if (template?.includes("{gtrid}") && samples.every(fits)) return template;
  throw new Error(
    "key may only put the whole gtrid into fixed text: for other keys, give CairnRecovery your own function",
  );
}
