import { serviceUrl } from "../../client/src/http/connection.ts";
import { type CairnCommand, secondsOf } from "../command.ts";
import { Failure, misuse } from "../failure.ts";
import { jsonOf, print } from "../output.ts";
import { onService, serviceCommand } from "../service/action.ts";
import { isInAws } from "./cost.ts";

interface Options {
  readonly timeout?: number;
  readonly json?: boolean;
  readonly url?: string;
  readonly region?: string;
}

export function addVerifyCommand(program: CairnCommand): void {
  serviceCommand(program, "verify")
    .explain(
      "Checks that a deployment works, and shows its latency, and in AWS its cost.",
      `Tries messages, transactions, keys, timers and the settings of queues on queues of its own, and removes them.
      Needs the scopes manage, send, receive and transact, and names a missing permission.`,
    )
    .option("--timeout <TIME>", "for the whole run; the clean-up gets a quarter of it; default: 3m", secondsOf)
    .action(async function (this: CairnCommand, { timeout = 180, json, url, region }: Options): Promise<void> {
      if (this.opts().database !== undefined)
        throw misuse("verify checks a running service: give its --url instead of --database");
      if (timeout < 1 || timeout > 600) throw misuse("--timeout must be from 1s to 10m");
      // It loads the description of the API, which would slow down the start of other commands.
      const { verify, unreached } = await import("./verify.ts");
      try {
        await onService(({ cairn }) =>
          verify(cairn.connection, timeout * 1_000, isInAws(serviceUrl(url), region)),
        ).call(this);
      } catch (error) {
        if (json && error instanceof Failure) print(jsonOf(unreached(error).data));
        throw error;
      }
    });
}
