import type { ParseArgsConfig } from "node:util";
import { REPLICA_TIMEOUT_SECONDS_MAX } from "../../shared/domain/limits.ts";
import { misuse, parseOrRefuse } from "../failure.ts";
import { helpText } from "./help.ts";
import { identifyStores } from "./identify.ts";

/** Runs `cairn store <args>`. Sets the exit code if it is not 0. */
export const storeCommand = async (args: readonly string[]): Promise<void> => {
  const { values, positionals } = parseOrRefuse(options, args);
  const [verb, ...rest] = positionals;
  if (values.help === true) {
    process.stdout.write(helpText);
    return;
  }
  const isJson = values.json === true;
  const [first] = rest;
  /** Refuses other options, and more arguments than `max`. */
  const takes = (allowed: readonly OptionName[], max: number): void => {
    const other = Object.keys(values).find((name) => !allowed.some((known) => known === name));
    if (other !== undefined) throw misuse(`store ${verb} takes no --${other}`);
    if (rest.length > max) throw misuse(`unexpected argument ${rest[max]}`);
  };
  switch (verb) {
    case "identify":
      takes(["json"], Number.POSITIVE_INFINITY);
      if (first === undefined) throw misuse("store identify needs exported files or tables");
      return identifyStores(rest, isJson);
    case "status":
      takes(["json", ...places], 0);
      return (await verbsOfTables()).showStatus(values, isJson);
    case "export":
      takes(places, 1);
      return (await verbsOfTables()).exportStatus(values, first);
    case "shutdown":
      takes(["json", "without", ...places], 0);
      return (await verbsOfTables()).shutDownStore(values, isJson, values.without ?? []);
    case "join":
      takes(["timeout", ...places], 1);
      if (first === undefined) throw misuse("store join needs the name of the replica's table");
      return (await verbsOfTables()).joinReplica(values, first, secondsOf(values.timeout));
    case "leave":
      takes(places, 1);
      if (first === undefined) throw misuse("store leave needs the id of a store in the cluster");
      return (await verbsOfTables()).leaveAs(values, first);
    case "promote":
      takes(["incomplete", ...places], 0);
      return (await verbsOfTables()).promoteStore(values, values.incomplete === true);
    case "repair":
      takes(places, 0);
      return (await verbsOfTables()).repairStore(values);
    default:
      throw misuse(verb === undefined ? "store needs a command" : `unknown command store ${verb}`);
  }
};

const options = {
  json: { type: "boolean" },
  help: { type: "boolean", short: "h" },
  table: { type: "string" },
  endpoint: { type: "string" },
  region: { type: "string" },
  timeout: { type: "string" },
  incomplete: { type: "boolean" },
  without: { type: "string", multiple: true },
} as const satisfies ParseArgsConfig["options"];

type OptionName = keyof typeof options;

const places: readonly OptionName[] = ["table", "endpoint", "region"];

const secondsOf = (text: string | undefined): number | undefined => {
  if (text === undefined) return undefined;
  const seconds = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (seconds >= 1 && seconds <= REPLICA_TIMEOUT_SECONDS_MAX) return seconds;
  throw misuse(`--timeout must be a whole number of seconds from 1 to ${REPLICA_TIMEOUT_SECONDS_MAX}, not "${text}"`);
};

/** Loaded on demand: loading the AWS SDK takes longer than comparing exported files. */
const verbsOfTables = () => import("./verbs.ts");
