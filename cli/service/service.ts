import { randomUUID } from "node:crypto";
import { Cairn } from "../../client/src/cairn.ts";
import { CairnError } from "../../client/src/errors.ts";
import {
  type AwsCredentials,
  type Connection,
  type ConnectionOptions,
  serviceUrl,
} from "../../client/src/http/connection.ts";
import type { Exchange, Queue } from "../../client/src/index.ts";
import type { DatabasePlace } from "../../local/storage/postgres/connect.ts";
import type { Api } from "../../shared/diagnosis/pages.ts";
import { checkedName } from "../../shared/diagnosis/paths.ts";
import { Failure, misuse } from "../failure.ts";

/** `call` is for what the client has no method for. It repeats a call whose answer is lost. */
export interface Service extends Api {
  readonly cairn: Cairn;
}

export const queueOf = ({ cairn }: Service, name: string): Queue => cairn.queue(checkedName("a queue", name));

export const exchangeOf = ({ cairn }: Service, name: string): Exchange =>
  cairn.exchange(checkedName("an exchange", name));

/** A service that can't be reached within this time is reported as missing. */
const REACHED_MS = 1_500;
/** Some calls take longer, but not the one that `checkAnswers` makes. */
const ANSWERED_MS = 10_000;
/** A purge, a redrive or a search works for as long as the gateway allows. */
const WORKING_MS = 30_000;

export interface Address {
  readonly url?: string;
  readonly region?: string;
  readonly database?: string;
  readonly table?: string;
}

/** Undefined unless the options name a database instead of a service. */
export const databaseIn = async ({ database, table, url, region }: Address): Promise<DatabasePlace | undefined> => {
  if (database === undefined) {
    if (table !== undefined) throw misuse("--table needs --database: add it, or leave --table out");
    return undefined;
  }
  if (url !== undefined || region !== undefined) {
    throw misuse(`--database and --${url === undefined ? "region" : "url"} name two stores: leave one of them out`);
  }
  const { tableOf } = await import("../store/place.ts");
  return { url: database, setting: "--database", table: tableOf(table) };
};

/** Where the service is, and the operator's credentials for it. */
export const accessTo = async (at: Address): Promise<ConnectionOptions & { readonly url: string }> => {
  const url = urlOf(at.url);
  const token = process.env.CAIRN_TOKEN?.trim() || undefined;
  // `fetch` would quote an invalid header in its error.
  if (token !== undefined && /[^!-~]/.test(token)) {
    throw new Failure(["CAIRN_TOKEN has white space or characters outside ASCII: set it to the token alone"]);
  }
  return {
    url,
    ...(at.region !== undefined && { region: at.region }),
    ...(token !== undefined && { token }),
    ...(token === undefined && url.startsWith("https:") && { credentials: await awsCredentials() }),
  };
};

export const connect = async (at: Address): Promise<Service> => {
  const access = await accessTo(at);
  const cairn = new Cairn(access);
  await checkAnswers(cairn.connection, access.url);
  return serviceOf(cairn);
};

export const serviceOf = (cairn: Cairn): Service => {
  const { connection } = cairn;
  let aheadMs = 0;
  const onAnswer = (headers: Pick<Headers, "get">): void => {
    // The header has whole seconds. The end of that second is not before anything that the response mentions.
    const answeredAtMs = Date.parse(headers.get("date") ?? "") + 999;
    if (Number.isFinite(answeredAtMs)) aheadMs = answeredAtMs - Date.now();
  };
  return {
    cairn,
    async call<T>(method: string, path: string, body?: object, given = {}): Promise<T> {
      const headers = { ...(method === "POST" && { "idempotency-key": randomUUID() }), ...given };
      const options = {
        headers,
        onAnswer,
        waitMs: WORKING_MS,
        mayLackRoute: true,
        ...(body !== undefined && { body }),
      };
      try {
        return await connection.call<T>(method, path, { ...options, retryForMs: REACHED_MS });
      } catch (error) {
        const isBusy = error instanceof CairnError && error.retryable && error.status >= 400;
        if (!isBusy) throw error;
        return connection.call<T>(method, path, options);
      }
    },
    nowMs: () => Date.now() + aheadMs,
  };
};

const urlOf = (given: string | undefined): string => {
  try {
    return serviceUrl(given);
  } catch (error) {
    throw new Failure([(error as TypeError).message]);
  }
};

/** A refusal will do: the command's own calls explain that better. */
const checkAnswers = async (connection: Connection, url: string): Promise<void> => {
  const signal = AbortSignal.timeout(ANSWERED_MS);
  try {
    await connection.call("GET", "/queues?limit=1", { signal, retryForMs: REACHED_MS, waitMs: ANSWERED_MS });
  } catch (error) {
    if (signal.aborted) {
      throw new Failure([
        `${url} accepts connections, but has not answered for ${ANSWERED_MS / 1_000} s: read its logs, or restart it`,
      ]);
    }
    if (!(error instanceof CairnError) || error.status < 400) throw error;
  }
};

/** As the AWS SDK finds them: in the environment, a profile, SSO, or the role of the machine. */
const awsCredentials = async (): Promise<() => Promise<AwsCredentials>> => {
  const { defaultProvider } = await import("@aws-sdk/credential-provider-node");
  const provider = defaultProvider();
  try {
    await provider();
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new Failure([`there are no AWS credentials: ${reason}`, "set AWS_PROFILE, or run `aws sso login`"]);
  }
  return provider;
};
