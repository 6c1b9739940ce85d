import { Duration } from "aws-cdk-lib";
import type { HttpApi } from "aws-cdk-lib/aws-apigatewayv2";
import {
  Alarm,
  type CfnAlarm,
  ComparisonOperator,
  Dashboard,
  GraphWidget,
  type IMetric,
  MathExpression,
  Metric,
  TreatMissingData,
} from "aws-cdk-lib/aws-cloudwatch";
import { type IFunction, Function as LambdaFunction } from "aws-cdk-lib/aws-lambda";
import { Construct } from "constructs";
import { OLD_ROW_SECONDS } from "../../shared/domain/limits.ts";
import type { AnyTable } from "../existing-table.ts";
import type { CommandQueue } from "./command-queue.ts";

export interface MonitoringProps {
  readonly table: AnyTable;
  readonly api: HttpApi;
  readonly commandQueue: CommandQueue;
  /** The functions that no caller waits for, and that no queue repeats. */
  readonly background: readonly IFunction[];
  /** The ARN that is notified when an alarm begins, and when it ends. */
  readonly alarmTarget: string | undefined;
  readonly dashboard: boolean;
}

const HOUR_SECONDS = 3_600;
const STUCK_JOB =
  ". A failed job is retried each hour, and its group waits for it. `cairn queues` names it, and the `cairn purge` that removes it.";
const ASK_QUEUES = ". `cairn queues` names the database, and says what to do";
/** A first deployment creates the alarms long before the functions that report to them. */
const WARM_UP_MINUTES = 30;
/** Single errors are normal, and are repeated. A deployment with few calls may not have an error in each minute. */
const LASTING_ERRORS = { threshold: 1, periods: 5, among: 15 };

interface AlarmWanted {
  /** A heading below "Alarms" in `docs/operations/troubleshooting.md`. */
  readonly title: string;
  readonly metric: IMetric;
  readonly threshold: number;
  /** Consecutive periods above the threshold. */
  readonly periods?: number;
  /** With this, they need not be consecutive, but only among so many. */
  readonly among?: number;
  readonly missing?: TreatMissingData;
  /** Continues the alarm's description. */
  readonly advice?: string;
}

/** A dashboard, and alarms for what only a person can repair. `docs/operations/troubleshooting.md` says what to do about each alarm. */
export class Monitoring extends Construct {
  constructor(scope: Construct, id: string, props: MonitoringProps) {
    super(scope, id);
    const { table, api, commandQueue, background, alarmTarget, dashboard } = props;
    const { tableName } = table;
    const { "failed-commands": failedCommands } = commandQueue.byName;
    const period = Duration.minutes(1);
    const own = (metricName: string, statistic: "Maximum" | "Sum") =>
      new Metric({ namespace: "Cairn", metricName, dimensionsMap: { Table: tableName }, statistic, period });
    /** One line for each of the 20 dimension values with the highest metric. */
    const highest = (dimension: "Queue" | "Route", metricName: string, statistic: "Maximum" | "Sum") =>
      new MathExpression({
        expression: `SORT(SEARCH('{Cairn,Table,${dimension}} Table="${tableName}" MetricName="${metricName}"', '${statistic}'), MAX, DESC, 20)`,
        usingMetrics: {},
        label: "",
        period,
      });
    const ofApi = (metricName: string, statistic: string) =>
      new Metric({ namespace: "AWS/ApiGateway", metricName, dimensionsMap: { ApiId: api.apiId }, statistic, period });
    /** Of all functions of the account, which share its concurrent executions. */
    const throttledFunctions = LambdaFunction.metricAllThrottles({ period });
    const errors = Object.fromEntries(background.map((each, i) => [`errors${i}`, each.metricErrors()]));
    // In a sum, a metric without a value counts as 0.
    const failedRuns = new MathExpression({
      expression: Object.keys(errors).join(" + "),
      usingMetrics: errors,
      period,
    });
    const failedCalls = ofApi("5xx", "Sum");
    const deadLetters = own("DeadLetters", "Maximum");
    const oldestMessage = own("OldestMessageSeconds", "Maximum");
    const inDoubtSeconds = own("InDoubtSeconds", "Maximum");
    const stuck = own("StuckQueues", "Maximum");
    const throttles = own("Throttles", "Sum");
    const unrecovered = own("UnrecoveredRecords", "Maximum");

    const alarms: readonly AlarmWanted[] = [
      { title: "Transaction in doubt", metric: inDoubtSeconds, threshold: HOUR_SECONDS },
      { title: "Decision contradicted", metric: own("ContradictedBranches", "Maximum"), threshold: 1 },
      { title: "Message too old", metric: oldestMessage, threshold: HOUR_SECONDS },
      { title: "Job stuck", metric: stuck, threshold: 1, advice: STUCK_JOB },
      { title: "Command failed", metric: failedCommands.metricNumberOfMessagesReceived({ period }), threshold: 1 },
      { title: "Push failing", metric: own("FailingSubscriptions", "Maximum"), threshold: 1, periods: 5 },
      // The job reports every minute, unless it fails.
      {
        title: "Recovery failing",
        metric: unrecovered,
        threshold: 1,
        periods: 10,
        missing: TreatMissingData.BREACHING,
      },
      // After an outage of Cairn, a relay needs up to a period to report again.
      { title: "Relay silent", metric: own("SilentRelay", "Maximum"), threshold: 1, periods: 2, advice: ASK_QUEUES },
      {
        title: "Outbox stuck",
        metric: own("StuckRowSeconds", "Maximum"),
        threshold: OLD_ROW_SECONDS,
        periods: 2,
        advice: ASK_QUEUES,
      },
      { title: "Rows set aside", metric: own("SetAsideRows", "Maximum"), threshold: 1, advice: ASK_QUEUES },
      { title: "Dead letters", metric: deadLetters, threshold: 1 },
      { title: "Calls failing", metric: failedCalls, ...LASTING_ERRORS },
      { title: "Background task failing", metric: failedRuns, ...LASTING_ERRORS },
      // Short peaks are normal: calls are repeated, and queues get more partitions.
      { title: "Table throttled", metric: throttles, threshold: 1, periods: 10 },
      { title: "Functions throttled", metric: throttledFunctions, threshold: 1, periods: 3 },
    ];
    for (const alarm of alarms) this.addAlarm(alarm, alarmTarget);
    if (!dashboard) return;

    const graph = (title: string, left: readonly IMetric[], right: readonly IMetric[] = []) =>
      new GraphWidget({ title, left: [...left], right: [...right], width: 12 });
    new Dashboard(this, "Dashboard", {
      widgets: [
        [
          graph("Messages on the 20 fullest queues", [highest("Queue", "Depth", "Maximum")]),
          graph(
            "Age of the oldest message on 20 queues, in seconds | paused queues",
            [highest("Queue", "OldestMessageSeconds", "Maximum")],
            [own("PausedQueues", "Maximum")],
          ),
        ],
        [
          graph("Transactions in doubt | age in seconds", [own("InDoubtBranches", "Maximum")], [inDoubtSeconds]),
          graph(
            "Dead letters, and queues with stuck jobs | failing subscriptions",
            [deadLetters, stuck],
            [own("FailingSubscriptions", "Maximum")],
          ),
        ],
        [
          graph(
            "Stored commands: open and failed | age in seconds",
            [
              own("OpenCommands", "Maximum"),
              failedCommands.metricNumberOfMessagesReceived({ period, label: "failed" }),
            ],
            [own("OldestCommandSeconds", "Maximum")],
          ),
          graph("Conflicts, throttles and retries", [own("Conflicts", "Sum"), throttles, own("Retries", "Sum")]),
        ],
        [
          graph("Write units by route", [highest("Route", "WriteUnits", "Sum")]),
          graph("Read units by route", [highest("Route", "ReadUnits", "Sum")]),
        ],
        [
          graph("Calls", [ofApi("Count", "Sum"), ofApi("4xx", "Sum"), failedCalls]),
          graph("Latency in ms", [ofApi("Latency", "p50"), ofApi("Latency", "p99")]),
        ],
      ],
    });
  }

  private addAlarm(
    { title, metric, threshold, periods = 1, among, missing, advice = "" }: AlarmWanted,
    target: string | undefined,
  ): void {
    const alarm = new Alarm(
      this,
      title.replaceAll(/ (.)/g, (_, letter) => letter.toUpperCase()),
      {
        alarmDescription: `See "${title}" in docs/operations/troubleshooting.md of Cairn${advice}`,
        metric,
        threshold,
        comparisonOperator: ComparisonOperator.GREATER_THAN_OR_EQUAL_TO_THRESHOLD,
        evaluationPeriods: among ?? periods,
        ...(among !== undefined && { datapointsToAlarm: periods }),
        treatMissingData: missing ?? TreatMissingData.NOT_BREACHING,
      },
    );
    if (missing === TreatMissingData.BREACHING) {
      (alarm.node.defaultChild as CfnAlarm).warmUpConfiguration = { warmUpPeriodDurationInMinutes: WARM_UP_MINUTES };
    }
    if (target === undefined) return;
    const action = { bind: () => ({ alarmActionArn: target }) };
    alarm.addAlarmAction(action);
    alarm.addOkAction(action);
  }
}
