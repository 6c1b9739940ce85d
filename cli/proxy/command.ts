import { type CairnCommand, portOf } from "../command.ts";
import type { LoopbackOptions } from "../loopback.ts";
import { print } from "../output.ts";

export function addProxyCommand(program: CairnCommand): void {
  program
    .command("proxy")
    .explain(
      "Lets SQS clients use a deployed service, until Ctrl-C.",
      `Listens on 127.0.0.1, and signs each call with your credentials, or adds CAIRN_TOKEN. Every program on this
      machine can then do what you may do.`,
    )
    .option("--port <PORT>", "0 = any free port", portOf, 9324)
    .option("--url <URL>", "the service; default: CAIRN_URL, or this machine")
    .option("--region <REGION>", "its AWS region, for a custom domain")
    .action(async (options: LoopbackOptions) => {
      const { startProxy } = await import("./proxy.ts");
      const { baseUrl, serviceUrl, close } = await startProxy(options);
      // As the first process of a container, Node ignores signals without a listener.
      for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, close);
      print(`SQS clients reach ${serviceUrl} at the endpoint ${baseUrl}\n`);
    });
}
