import { type CairnCommand, loopbackCommand, untilSignal } from "../command.ts";
import { print } from "../output.ts";
import type { ConsoleOptions } from "./console.ts";

export function addConsoleCommand(program: CairnCommand): void {
  loopbackCommand(program, "console", 8081)
    .explain(
      "Serves the web console for a deployed service, until Ctrl-C.",
      `Listens on 127.0.0.1, and signs the console's calls with your credentials, or adds CAIRN_TOKEN. It prints a link
      with a secret, without which it refuses every call. With --database, it needs no service: use that for an
      application that embeds Cairn and serves no HTTP.`,
    )
    .option("--database <URL>", "the PostgreSQL with the store, instead of a service")
    .option("--table <NAME>", "with --database: the table, if it is not cairn")
    .option("--read-only", "refuse every change")
    .action(async (options: ConsoleOptions) => {
      const { startConsole } = await import("./console.ts");
      const { baseUrl, serviceUrl } = untilSignal(await startConsole(options));
      print(`The console of ${serviceUrl} is at ${baseUrl}/console\n`);
    });
}
