import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { dataDirOf, trimmed } from "../../local/as-typed.ts";
import { fileOf } from "../../local/storage/data-folder.ts";
import type { TableLocation } from "../../shared/broker/cluster/membership.ts";
import { isRegion } from "../../shared/resources.ts";
import { Failure, misuse } from "../failure.ts";

export interface Place {
  readonly table: string;
  /** A DynamoDB API, or the file of a local service. Without an endpoint, the SDK chooses one by the region and its own settings. */
  readonly at: { readonly endpoint?: string; readonly region?: string } | { readonly file: string };
}

/** Options of the command line; the environment provides missing ones. */
export interface PlaceWanted {
  readonly table?: string | undefined;
  readonly data?: string | undefined;
  readonly database?: string | undefined;
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
}

export const tableOf = (given: string | undefined): string =>
  tableName(given ?? (process.env.CAIRN_TABLE?.trim() || "cairn"));

/** Whether `CAIRN_URL` names a service, while no option or variable names a store. */
export const namesOnlyService = ({ table, data, database, endpoint, region }: PlaceWanted): boolean => {
  const { CAIRN_URL, CAIRN_TABLE, CAIRN_DATA, CAIRN_DATABASE, DYNAMODB_ENDPOINT } = trimmed(process.env);
  if ((table ?? data ?? database ?? endpoint ?? region) !== undefined) return false;
  return Boolean(CAIRN_URL) && !(CAIRN_TABLE || CAIRN_DATA || CAIRN_DATABASE || DYNAMODB_ENDPOINT);
};

export const placeOf = (wanted: PlaceWanted): Place => {
  const table = tableOf(wanted.table);
  return { table, at: atOf(table, wanted) };
};

/** Parses `NAME`, `NAME@<endpoint>` or `NAME@<region>`. */
export const locationFrom = (text: string): TableLocation => {
  const [table = "", ...rest] = text.split("@");
  const where = rest.join("@");
  if (rest.length === 0) return { table };
  return /^https?:/.test(where) ? { table, endpoint: where } : { table, region: where };
};

/** Another table of the same cluster. Missing fields are those of `own`. */
export const placeBeside = (own: Place, other: TableLocation): Place => {
  if (other.endpoint !== undefined) {
    return { table: other.table, at: { endpoint: endpointUrl(other.endpoint), ...regionOf(other.region) } };
  }
  if ("file" in own.at) {
    // Up to 0.11.0, a data folder could have a whole cluster.
    const file = fileOf(dirname(own.at.file), other.table);
    if (existsSync(file)) return { table: other.table, at: { file } };
    throw missingTable(other.table, dirname(file));
  }
  if (other.region === undefined) return { table: other.table, at: own.at };
  const { endpoint } = own.at;
  const isShared = endpoint !== undefined && !isAws(endpoint);
  return { table: other.table, at: { ...(isShared && { endpoint }), ...regionOf(other.region) } };
};

const atOf = (table: string, { data, endpoint, region }: PlaceWanted): Place["at"] => {
  const env = trimmed(process.env);
  if (data !== undefined) {
    if ((endpoint ?? region) !== undefined)
      throw misuse("--data names a store in a folder: leave out --endpoint and --region");
    // An unset variable of a script must not lead to the default folder.
    if (data.trim() === "") throw misuse("--data needs the path of a data folder");
    return { file: fileOf(dataDirOf(data), table) };
  }
  if (endpoint !== undefined) return { endpoint: endpointUrl(endpoint), ...regionOf(region) };
  if (region !== undefined) return regionOf(region);
  if (env.DYNAMODB_ENDPOINT) return { endpoint: endpointUrl(env.DYNAMODB_ENDPOINT) };
  const dataDir = dataDirOf(process.env.CAIRN_DATA);
  if (existsSync(fileOf(dataDir, table)) || existsSync(join(dataDir, "table.db")))
    return { file: fileOf(dataDir, table) };
  const own = env.CAIRN_DATA ? undefined : env.AWS_REGION || env.AWS_DEFAULT_REGION;
  if (own !== undefined) return regionOf(own);
  throw missingTable(table, dataDir);
};

export const missingTable = (table: string, dataDir: string): Failure =>
  new Failure([
    `there is no table ${table} in ${dataDir} (CAIRN_DATA): name the data folder with --data, or add --endpoint or --region`,
  ]);

const regionOf = (region: string | undefined) => (region === undefined ? {} : { region: regionName(region) });

const isAws = (endpoint: string): boolean => /\.amazonaws\.com(\.cn)?$/.test(new URL(endpoint).hostname);

const regionName = (text: string): string => {
  if (isRegion(text)) return text;
  throw misuse(`"${text}" is neither an http or https URL nor an AWS region`);
};

const endpointUrl = (text: string): string => {
  const url = URL.parse(text);
  if (url !== null && /^https?:$/.test(url.protocol)) return text.trim().replace(/\/+$/, "");
  throw misuse(`the endpoint must be an http or https URL, not "${text}"`);
};

const tableName = (text: string): string => {
  if (/^[A-Za-z0-9._-]{3,255}$/.test(text)) return text;
  throw misuse(`a table name must have 3 to 255 characters of A-Z a-z 0-9 . _ -, not "${text}"`);
};
