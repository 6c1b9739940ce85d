import { randomBytes } from "node:crypto";
import { type CairnCommand, loopbackCommand, untilSignal } from "../command.ts";
import type { LoopbackOptions } from "../loopback.ts";
import { print } from "../output.ts";

export function addProxyCommand(program: CairnCommand): void {
  loopbackCommand(program, "proxy", 9324)
    .explain(
      "Lets SQS clients use a service that checks its callers, until Ctrl-C.",
      `Listens on 127.0.0.1, and signs each call with your credentials, or adds CAIRN_TOKEN. A client must use
      the proxy's key as its access key id. That key is CAIRN_PROXY_KEY, or else a new one that it prints.`,
    )
    .action(async (options: LoopbackOptions) => {
      const { startProxy } = await import("./proxy.ts");
      const given = process.env.CAIRN_PROXY_KEY;
      const key = given || randomBytes(16).toString("hex");
      const { baseUrl, serviceUrl } = untilSignal(await startProxy(options, key));
      print(`SQS clients reach ${serviceUrl} at the endpoint ${baseUrl}\n`);
      if (!given) print(`Their access key id must be ${key}\nTo keep it after a restart, set it as CAIRN_PROXY_KEY.\n`);
    });
}
