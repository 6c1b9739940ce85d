import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import { CannotChangeCluster } from "../../shared/broker/cluster/membership.ts";
import { Unreadable } from "../../shared/records/item-reader.ts";
import { clientFor } from "../../shared/store/client.ts";
import { DynamoStore } from "../../shared/store/dynamodb.ts";
import { type ScannableStore, Unavailable } from "../../shared/store/port.ts";
import { SqliteStore, SqliteTable } from "../../shared/store/sqlite.ts";
import { SqliteFile } from "../../shared/store/sqlite-file.ts";
import { Failure } from "../failure.ts";
import type { Place } from "./place.ts";

export const openTable = ({ table, at }: Place): ScannableStore =>
  "file" in at
    ? new SqliteStore(new SqliteTable(new SqliteFile(at.file)))
    : new DynamoStore(clientFor(at.endpoint, at.region), table);

/** Sets dummy credentials for endpoints outside AWS if the user has none. */
export const setCredentials = (places: readonly Place[]): void => {
  const endpoints = places.map(({ at }) => ("file" in at ? undefined : at.endpoint));
  setEnvironment(awsEnvironment(process.env, endpoints));
};

/** Turns errors of the table or its records into a `Failure`. */
export const reading = async <T>(named: string, work: () => Promise<T>): Promise<T> => {
  try {
    return await work();
  } catch (error) {
    if (error instanceof Failure) throw error;
    if (error instanceof CannotChangeCluster) throw new Failure([error.message]);
    throw new Failure([`${named}: ${problemOf(error)}`]);
  }
};

const problemOf = (error: unknown): string => {
  if (error instanceof Unreadable) return error.message;
  if (error instanceof Unavailable) return `cannot be reached: ${error.message}`;
  if (!(error instanceof Error) || !("$metadata" in error || "code" in error || isOfCredentials(error))) throw error;
  if (error.name === "ResourceNotFoundException") return "there is no such table";
  return `cannot be read: ${error.name}: ${error.message}`.replace(/\s*\n\s*/g, " ");
};

const isOfCredentials = ({ name }: Error): boolean => /Credentials|TokenProvider/.test(name);
