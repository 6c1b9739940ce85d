import { InvalidArgumentError } from "commander";
import type { CairnCommand } from "../local/command.ts";
import { inUnit, millisecondsIn } from "../local/time-as-typed.ts";

export { beforeOperands, CairnCommand, repeated } from "../local/command.ts";

export const countUpTo =
  (max: number) =>
  (text: string): number => {
    if (/^\d+$/.test(text.trim()) && Number(text) >= 1 && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`It must be a whole number from 1 to ${max}.`);
  };

export const TIME_SHAPE =
  "a time such as 30s, 5m, 2h, 1d or 2w. Months and years vary in length, so write them as days";

/** Rounds up to whole seconds. */
export const secondsOf = (text: string): number => {
  const ms = millisecondsIn(text);
  if (ms === undefined) throw new InvalidArgumentError(`It must be ${TIME_SHAPE}.`);
  return Math.ceil(ms / 1_000);
};

/** A negative delay has passed. */
export const delayOf = (text: string): number =>
  text.startsWith("-") && millisecondsIn(text.slice(1)) !== undefined ? 0 : secondsOf(text);

export const secondsUpTo =
  (max: number) =>
  (text: string): number =>
    countUpTo(max)(inUnit(text, "seconds"));

export const portOf = (text: string): number => (text.trim() === "0" ? 0 : countUpTo(65_535)(text));

/** Adds a command with the options of `serveLoopback`. */
export const loopbackCommand = (parent: CairnCommand, name: string, port: number): CairnCommand =>
  parent
    .command(name)
    .option("--port <PORT>", "0 = any free port", portOf, port)
    .option("--url <URL>", "the service; default: CAIRN_URL, or this machine")
    .option("--region <REGION>", "its AWS region, for a custom domain");

/** As the first process of a container, Node ignores signals without a listener. */
export function untilSignal<Server extends { close(): unknown }>(server: Server): Server {
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, server.close);
  return server;
}
