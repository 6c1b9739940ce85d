import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { startScene } from "./scene.ts";
import { runShop } from "./today.ts";

/** A script may have started the demo in a terminal, so by default it must end. */
const UNATTENDED_MINUTES = 2;

/** Serves the console of the shop until a signal arrives. All data is in memory, and the caller ends the process. */
export async function showConsole({ isTimed }: { readonly isTimed: boolean }): Promise<void> {
  await Promise.race([once(process, "SIGINT"), once(process, "SIGTERM"), serve(isTimed)]);
}

async function serve(isTimed: boolean): Promise<void> {
  console.log("Playing the last 24 hours of a shop with eight queues…");
  const scene = await startScene();
  console.log(`
You are on call. The console is at ${scene.url}/console

  - What failed last night? Retry those jobs.
  - Which tenant floods, and why is the job prices/megastore late?
  - Which job hangs? Cancel it.
  - What ran, and how long did it take?

${isTimed ? `The demo ends in ${UNATTENDED_MINUTES} minutes. Press Enter to keep it running. ` : ""}Ctrl-C ends it.`);
  const running = runShop(scene);
  if (isTimed) {
    const typed = await Promise.race([running, sleep(UNATTENDED_MINUTES * 60_000), once(process.stdin, "data")]);
    if (typed === undefined) return;
    console.log("It runs until you press Ctrl-C.");
  }
  await running;
}
