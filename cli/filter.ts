/** The options that select messages and runs. Each has the name of its filter in the API, except for `--id` and `--message-key`. */
import { InvalidArgumentError, Option } from "commander";
import type { Query } from "../client/src/queues/matching.ts";
import { isShortText } from "../client/src/sending/limits.ts";
import { epochMsOf } from "../client/src/times.ts";
import { millisecondsIn } from "../local/time-as-typed.ts";
import type { CairnCommand } from "./command.ts";
import { Failure } from "./failure.ts";
import type { Service } from "./service/service.ts";

const filters = {
  since: new Option("--since <TIME>", "from so long ago, such as 12h, or from a date with its time and zone"),
  until: new Option("--until <TIME>", "before such a time"),
  error: new Option("--error <ERROR>", "with this error, as `cairn failures` names it"),
  text: new Option(
    "--text <TEXT>",
    "with this text in the error, the body or a field other than the source, ignoring case",
  ),
  tenant: new Option("--tenant <TENANT>", "of this tenant"),
  cohort: new Option("--cohort <ID>", "of this cohort"),
  source: new Option("--source <QUEUE>", "dead letters that came from this queue"),
  messageId: new Option("--id <ID>", "with this message id"),
  key: new Option("--message-key <KEY>", "with this key"),
  outcome: new Option("--outcome <OUTCOMES>", "such as done, or failed,lost,dead,dropped"),
  consumer: new Option("--consumer <NAME>", "of this consumer"),
  timer: new Option("--timer <KEY>", "of the messages that this timer sent"),
} as const;

type FilterName = keyof typeof filters;

export const COMMON_FILTERS = ["since", "until", "error", "text", "tenant"] as const;

/** Adds the common filters, and the `others`. Call it after the command's own options. */
export const withFilters = (command: CairnCommand, ...others: readonly FilterName[]): CairnCommand => {
  command.optionsGroup("Filters, all of which must match:");
  for (const name of [...COMMON_FILTERS, ...others])
    command.option(filters[name].flags, filters[name].description, onlyValue);
  return command;
};

const onlyValue = (text: string, earlier: string | undefined): string => {
  if (earlier !== undefined) throw new InvalidArgumentError("A filter can be given only once.");
  if (!isShortText(text)) throw new InvalidArgumentError("It must have 1 to 255 characters.");
  return text;
};

/** The filter that a command's options describe, or undefined if they have none. */
export const filterOf = (service: Service, options: object): Query | undefined => {
  const given = new Map<string, string>(Object.entries(options));
  const entries = Object.entries(filters).flatMap(([name, option]) => {
    const text = given.get(option.attributeName());
    if (text === undefined) return [];
    return [[name, name === "since" || name === "until" ? timeOf(name, text, service.nowMs()) : text]];
  });
  const query: Query = Object.fromEntries(entries);
  if (query.since !== undefined && query.until !== undefined && query.since >= query.until) {
    throw new Failure(["--since must be earlier than --until, as in --since 12h --until 2h"]);
  }
  return entries.length === 0 ? undefined : query;
};

const timeOf = (name: string, text: string, nowMs: number): string => {
  const agoMs = millisecondsIn(text);
  const ms = agoMs === undefined ? epochMsOf(text) : Math.max(0, nowMs - agoMs);
  if (typeof ms !== "number") throw new Failure([`--${name} ${ms.fault}`, "or say how long ago it was, as in 12h"]);
  return new Date(ms).toISOString();
};

/** The options that describe a filter, for a command that the operator may type next. */
export const flagsOf = (query: Query = {}): Readonly<Record<string, string | undefined>> =>
  Object.fromEntries(
    Object.entries(filters).flatMap(([name, option]) => (name in query ? [[option.name(), query[name]]] : [])),
  );
