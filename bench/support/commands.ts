/** Processes that a benchmark controls by messages. A command that fails ends its process, and with it the benchmark. */
import { fork } from "node:child_process";
import { once } from "node:events";
import type { Defer } from "../peers/stage.ts";

type AnyCommands = Readonly<Record<string, (...given: never[]) => unknown>>;

/** Runs a command in the process. */
export type Remote<Commands extends AnyCommands> = <Name extends keyof Commands>(
  name: Name,
  ...given: Parameters<Commands[Name]>
) => Promise<Awaited<ReturnType<Commands[Name]>>>;

/** The script gets `argument` as JSON, and must call `serveCommands`. */
export const startRemote = async <Commands extends AnyCommands>(
  script: string,
  argument: object,
  defer: Defer,
): Promise<Remote<Commands>> => {
  const child = fork(script, [JSON.stringify(argument)], { execArgv: [] });
  const ended = once(child, "exit");
  defer(() => child.kill("SIGKILL") && ended);
  const failure = ended.then(([code]) => Promise.reject(new Error(`an instance has ended with exit code ${code}`)));
  const waiting = new Map<number, (result: never) => void>();
  child.on("message", ({ id, result }: { id: number; result: never }) => waiting.get(id)?.(result));
  const answerTo = (id: number): Promise<never> =>
    Promise.race([new Promise<never>((resolve) => waiting.set(id, resolve)), failure]);
  await answerTo(0);
  return (name, ...given) => {
    const id = waiting.size;
    child.send({ id, name, given });
    return answerTo(id);
  };
};

export const serveCommands = (commands: AnyCommands): void => {
  process.on("message", async ({ id, name, given }: { id: number; name: string; given: never[] }) => {
    process.send?.({ id, result: await commands[name]?.(...given) });
  });
  process.on("disconnect", () => process.exit());
  process.send?.({ id: 0 });
};

/** All processes of a machine share this clock. */
export const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;
