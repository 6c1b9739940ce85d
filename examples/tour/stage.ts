/** The service of the tour, in its own process. Each call and each look at the table is printed. */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { DeleteTableCommand, paginateScan } from "@aws-sdk/client-dynamodb";
import { unmarshall } from "@aws-sdk/util-dynamodb";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import type { Item } from "../../shared/records/write.ts";
import { tableClient } from "../../shared/store/client.ts";
import { hasDynoxide } from "../../test/support/needs/dynoxide.ts";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { dropSettings } from "../../test/support/servers/shell-settings.ts";
import { type Engine, startTableEngine } from "../../test/support/servers/table-engine.ts";
import { headersOf, type Scope, send } from "../lines/calls.ts";
import { say, show, withFewFields } from "./output.ts";

export class Stage {
  /** The tour's own tables, which it deletes at its end. */
  readonly table = `cairn-tour-${randomUUID().slice(0, 8)}`;
  readonly replica = `${this.table}-replica`;
  readonly folder: string;
  /** Without a DynamoDB API, the store is a SQLite file. */
  readonly engine: Engine | undefined;
  #service: Service | undefined;

  private constructor(folder: string, engine: Engine | undefined) {
    this.folder = folder;
    this.engine = engine;
  }

  static async create(isSqlite: boolean): Promise<Stage> {
    const folder = await mkdtemp(join(tmpdir(), "cairn-tour-"));
    const given = dropSettings();
    const engine = isSqlite ? undefined : await findEngine(folder, given);
    setEnvironment({ ...awsEnvironment(process.env, [engine?.endpoint]), DYNAMODB_ENDPOINT: engine?.endpoint });
    return new Stage(folder, engine);
  }

  async start(...args: readonly string[]): Promise<void> {
    this.#service = await startService({
      dataDir: join(this.folder, "data"),
      args: ["--table", this.table, ...args],
      env: { DYNAMODB_ENDPOINT: this.engine?.endpoint },
    });
    say(`The service has started on ${this.#service.baseUrl}.`);
  }

  async kill(): Promise<void> {
    await this.#service?.kill9();
    say("The service was killed with SIGKILL.");
  }

  async call<Body>(method: string, path: string, body?: object, scope: Scope = {}): Promise<Body> {
    const headers = Object.entries(headersOf(scope)).map(([name, value]) => `[${name}: ${value}]`);
    show([">", method, path, ...headers].join(" "), body);
    const answer = await send<Body>(String(this.#service?.baseUrl), scope, method, path, body);
    show("<", withFewFields(answer));
    return answer;
  }

  /** Runs `cairn store`, which needs no service. Returns its output. */
  async command(...words: readonly string[]): Promise<string> {
    console.log("  $ cairn store", ...words);
    const script = join(import.meta.dirname, "../../cli/cairn.ts");
    const { stdout } = await promisify(execFile)(process.execPath, [script, "store", ...words], { cwd: this.folder });
    console.log(stdout.trimEnd().replaceAll(/^/gm, "    "));
    return stdout;
  }

  /** Prints what the items mean whose two keys, joined by a space, match. Returns them, or undefined without a DynamoDB API. */
  async items(pattern: RegExp, explain: (item: Item) => string): Promise<readonly Item[] | undefined> {
    if (this.engine === undefined) return undefined;
    const client = tableClient(this.engine.endpoint);
    const all: Item[] = [];
    for await (const { Items = [] } of paginateScan({ client }, { TableName: this.table, ConsistentRead: true }))
      all.push(...Items.map((raw) => unmarshall(raw)));
    const keysOf = ({ pk, sk }: Item): string => `${pk} ${sk}`;
    const items = all.filter((item) => pattern.test(keysOf(item))).sort((a, b) => keysOf(a).localeCompare(keysOf(b)));
    for (const item of items) console.log(`  item ${item.pk} / ${item.sk}: ${explain(item)}`);
    return items;
  }

  async close(): Promise<void> {
    await this.#service?.kill9();
    if (this.engine !== undefined) {
      const client = tableClient(this.engine.endpoint);
      await Promise.allSettled(
        [this.table, this.replica].map((TableName) => client.send(new DeleteTableCommand({ TableName }))),
      );
      await this.engine.stop();
    }
    await rm(this.folder, { recursive: true, force: true });
  }
}

async function findEngine(folder: string, endpoint: string | undefined): Promise<Engine | undefined> {
  if (endpoint) return { endpoint, stop: async () => {} };
  return hasDynoxide() ? startTableEngine(folder, false) : undefined;
}
