import { logLine } from "../../local/log-line.ts";
import { keepRelaying, type Pace } from "../../local/relay/loop.ts";
import { untilSignal } from "../command.ts";
import { print } from "../output.ts";
import { type Sides, STOP_MS } from "./sides.ts";

/** Hands over and recovers until a signal. Only its start can fail, with an error that waiting would not cure. */
export const runRelay = async (sides: Sides, pace: Pace): Promise<void> => {
  const stopping = new AbortController();
  untilSignal({ close: () => stopping.abort() });
  await keepRelaying(sides, pace, {
    signal: stopping.signal,
    stopMs: STOP_MS,
    mayGiveUp: true,
    log: logLine,
    onStart: () => print(`Cairn relays from ${sides.databaseUrl} to ${sides.serviceUrl}\n`),
  });
};
