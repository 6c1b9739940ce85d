/**
 * DynamoDB restores a backup into a new table, which can't be used for a long time, and then lacks settings that the stack gives its own.
 * Each setting is read first, because DynamoDB refuses to turn some on twice. So the commands can be repeated.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { DynamoDB, TableDescription } from "@aws-sdk/client-dynamodb";
import { oneLine } from "../../local/start-failure.ts";
import { enableStream, enableTimeToLive } from "../../local/storage/table.ts";
import { Failure } from "../failure.ts";

/** DynamoDB may not know a table in the seconds after its creation. After that, the name is wrong. */
const UNKNOWN_MS = 10_000;
/** For so long, a new or changed table may refuse another change with one of these errors. */
const BUSY_MS = 600_000;
const BUSY: readonly string[] = [
  "ContinuousBackupsUnavailableException",
  "ResourceInUseException",
  "LimitExceededException",
];
/** What local engines answer to calls about backups. */
const LACKING: readonly string[] = ["UnknownOperationException", "UnsupportedOperationException"];

const LONGEST_PAUSE_MS = 20_000;
const PROGRESS_EVERY_MS = 60_000;

export class RestoredTable {
  readonly #client: DynamoDB;
  readonly #named: { readonly TableName: string };
  /** The table that was backed up. DynamoDB may name it only during the restore. */
  #sourceArn: string | undefined;

  constructor(client: DynamoDB, name: string) {
    this.#client = client;
    this.#named = { TableName: name };
  }

  /** Has no time limit while DynamoDB says that it is restoring, which takes hours for a large table. */
  async untilRestored(): Promise<void> {
    const { TableName } = this.#named;
    const describe = () => this.#describe();
    await repeating(`the table ${TableName} to appear`, describe, ["ResourceNotFoundException"], UNKNOWN_MS);
    const pause = newWait(`DynamoDB to restore the table ${TableName}, which takes 20 minutes or more`);
    while (isRestoring(await describe())) await pause();
  }

  /** Replicas are updated from it. */
  addStream(): Promise<void> {
    return this.#turnOn({ "the stream": () => enableStream(this.#client, this.#named.TableName) });
  }

  /** For a held store, once `cairn reconcile` has repaired it. */
  letExpire(): Promise<void> {
    return this.#turnOn(this.#expiry());
  }

  /** A held store gets no time to live yet, because `cairn reconcile` needs records that have expired. Returns lines for the operator. */
  async complete(isHeld: boolean): Promise<string> {
    const protection = {
      "point-in-time recovery": () => this.#addBackups(),
      "deletion protection": () => this.#protect(),
      ...((await this.#hasSource()) && { "the original's tags": () => this.#copyTags() }),
    };
    const isInAws = await avoids(LACKING, this.#client.describeContinuousBackups(this.#named));
    const settings = { ...(!isHeld && this.#expiry()), ...(isInAws && protection) };
    await this.#turnOn(settings);
    if (!isInAws) return "";
    const { StreamSpecification, LatestStreamArn } = await this.#describe();
    const stream = StreamSpecification?.StreamEnabled
      ? `For replicas, deploy with -c tableStream=${LatestStreamArn}\n`
      : "";
    return `The table has these settings again: ${Object.keys(settings).join(", ")}.\n${stream}`;
  }

  #expiry(): Settings {
    return { "time to live": () => enableTimeToLive(this.#client, this.#named.TableName) };
  }

  /** One that fails doesn't keep the table from getting the others. */
  async #turnOn(settings: Settings): Promise<void> {
    const problems: string[] = [];
    for (const [name, turnOn] of Object.entries(settings)) {
      await repeating(`DynamoDB to accept ${name}`, turnOn, BUSY, BUSY_MS).catch((error) => {
        problems.push(`the table ${this.#named.TableName} still lacks ${name}: ${oneLine(error)}`);
      });
    }
    if (problems.length > 0)
      throw new Failure([...problems, "correct that, and run this command again before you start the service"]);
  }

  async #describe(): Promise<TableDescription> {
    const { Table = {} } = await this.#client.describeTable(this.#named);
    const source = Table.RestoreSummary?.SourceTableArn;
    // Up to the name, an ARN has the region and the account. This client reaches no others.
    if (source?.split("/")[0] === Table.TableArn?.split("/")[0]) this.#sourceArn ??= source;
    return Table;
  }

  /** The backup of a deleted table has no tags. */
  async #hasSource(): Promise<boolean> {
    if (this.#sourceArn === undefined) return false;
    return avoids(["ResourceNotFoundException"], this.#client.describeTable({ TableName: this.#sourceArn }));
  }

  async #addBackups(): Promise<void> {
    const { ContinuousBackupsDescription: backups } = await this.#client.describeContinuousBackups(this.#named);
    if (backups?.PointInTimeRecoveryDescription?.PointInTimeRecoveryStatus === "ENABLED") return;
    const PointInTimeRecoverySpecification = { PointInTimeRecoveryEnabled: true };
    await this.#client.updateContinuousBackups({ ...this.#named, PointInTimeRecoverySpecification });
  }

  async #protect(): Promise<void> {
    if ((await this.#describe()).DeletionProtectionEnabled) return;
    await this.#client.updateTable({ ...this.#named, DeletionProtectionEnabled: true });
  }

  async #copyTags(): Promise<void> {
    const { TableArn } = await this.#describe();
    let NextToken: string | undefined;
    do {
      const page = await this.#client.listTagsOfResource({ ResourceArn: this.#sourceArn, NextToken });
      // Only AWS may set these, such as the stack's name.
      const Tags = (page.Tags ?? []).filter(({ Key }) => !Key?.startsWith("aws:"));
      if (Tags.length > 0) await this.#client.tagResource({ ResourceArn: TableArn, Tags });
      NextToken = page.NextToken;
    } while (NextToken !== undefined);
  }
}

/** What turns each on, by its name. */
type Settings = Readonly<Record<string, () => Promise<void>>>;

const isRestoring = ({ TableStatus, RestoreSummary }: TableDescription): boolean =>
  TableStatus === "CREATING" || RestoreSummary?.RestoreInProgress === true;

const isOneOf = (names: readonly string[], error: unknown): boolean =>
  error instanceof Error && names.includes(error.name);

/** False if the call fails with one of these errors. Any other is left to the setting that the call is about, which reports it. */
const avoids = (names: readonly string[], call: Promise<unknown>): Promise<boolean> =>
  call.then(
    () => true,
    (error) => !isOneOf(names, error),
  );

/** Repeats `work` while it fails with one of the `passing` errors, for up to `withinMs`. */
async function repeating(
  what: string,
  work: () => Promise<unknown>,
  passing: readonly string[],
  withinMs: number,
): Promise<void> {
  const endMs = Date.now() + withinMs;
  for (const pause = newWait(what); ; await pause()) {
    try {
      return void (await work());
    } catch (error) {
      if (!isOneOf(passing, error) || Date.now() >= endMs) throw error;
    }
  }
}

/** Returns a function that pauses, for longer as the wait goes on. It says what the wait is for, at once and then each minute. */
function newWait(what: string): () => Promise<void> {
  const startMs = Date.now();
  let saidAtMs = Number.NEGATIVE_INFINITY;
  return () => {
    const waitedMs = Date.now() - startMs;
    if (waitedMs - saidAtMs >= PROGRESS_EVERY_MS) {
      saidAtMs = waitedMs;
      const minutes = Math.floor(waitedMs / 60_000);
      process.stderr.write(`cairn: waiting for ${what}${minutes > 0 ? ` (${minutes} min so far)` : ""}\n`);
    }
    return sleep(Math.min(250 + waitedMs / 4, LONGEST_PAUSE_MS));
  };
}
