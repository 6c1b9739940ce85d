import { readFileSync } from "node:fs";
import { storeStatusDocument } from "../../shared/api/status-document.ts";
import { parseWith } from "../../shared/api/validation.ts";
import { readStoreStatus } from "../../shared/broker/cluster/status.ts";
import { isRefusal } from "../../shared/domain/refusal.ts";
import type { Candidate } from "../../shared/domain/store-status.ts";
import { Failure } from "../failure.ts";
import { locationFrom, type Place, placeOf } from "./place.ts";

export interface Source extends Candidate {
  /** The command-line argument. */
  readonly source: string;
}

const TABLE = "table:";

/** Throws one `Failure` with the problems of all sources. */
export const readSources = async (args: readonly string[]): Promise<readonly Source[]> => {
  const places = new Map(args.filter((arg) => arg.startsWith(TABLE)).map((arg) => [arg, placeOrFailure(arg)]));
  // Loads the AWS SDK only if there are tables.
  const tables = places.size > 0 ? await import("./tables.ts") : undefined;
  tables?.setCredentials([...places.values()].flatMap((place) => (place instanceof Failure ? [] : [place])));
  const read = await Promise.allSettled(
    args.map(async (source): Promise<Source> => {
      const place = places.get(source);
      if (tables === undefined || place === undefined) return readFile(source);
      if (place instanceof Failure) throw place;
      const reached = await tables.reach(place);
      const status = await tables.reading(source, async () =>
        readStoreStatus({ store: await tables.openKnownTable(reached), now: Date.now }),
      );
      return { source, name: status.storeId ?? source.slice(TABLE.length), status };
    }),
  );
  const problems = read.flatMap((each) => (each.status === "rejected" ? linesOf(each.reason) : []));
  const withHelp = read.some((each) => each.status === "rejected" && isMisused(each.reason));
  if (problems.length > 0) throw new Failure(problems, { withHelp });
  return read.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
};

const isMisused = (error: unknown): boolean => error instanceof Failure && error.withHelp;

const linesOf = (error: unknown): readonly string[] => {
  if (error instanceof Failure) return error.lines;
  throw error;
};

const readFile = (source: string): Source => {
  const status = parseWith(storeStatusDocument, jsonOf(source));
  if (isRefusal(status)) {
    const errors = status.errors ?? [];
    throw new Failure(errors.map(({ path, message }) => `${source}: ${path === "" ? "" : `${path} `}${message}`));
  }
  return { source, name: status.storeId ?? source, status };
};

const jsonOf = (file: string): unknown => {
  let text: string;
  try {
    text = readFileSync(file, "utf8").replace(/^\uFEFF/, "");
  } catch (error) {
    throw new Failure([`${file}: cannot be read: ${error instanceof Error ? error.message : error}`]);
  }
  if (text.includes("\0")) {
    throw new Failure([
      `${file}: is in UTF-16, which Windows PowerShell writes with >, or is no text: save it as UTF-8`,
    ]);
  }
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Failure([`${file}: is not JSON: ${error instanceof Error ? error.message : error}`]);
  }
};

/** Returned instead of thrown, so that the problems of all sources are reported together. */
const placeOrFailure = (arg: string): Place | Failure => {
  try {
    return placeOf(locationFrom(arg.slice(TABLE.length)));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return new Failure(
      error.lines.map((line) => `${arg}: ${line}`),
      error,
    );
  }
};
