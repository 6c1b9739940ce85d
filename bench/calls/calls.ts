/** The client's CPU time for one send, by the service's address. This process ends TLS, and `caller.ts` is the client. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createServer } from "node:tls";
import { promisify } from "node:util";
import type { ConnectionOptions } from "../../client/src/http/connection.ts";
import { certificateIn, OTHER_HOST, onOtherHost } from "../../test/support/http/other-host.ts";
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import { median } from "../peers/contest.ts";
import { startOnFile, withStops } from "../peers/stage.ts";
import { loadLastRelease } from "../support/last-release.ts";
import { lineOf } from "../support/table.ts";
import type { Plan } from "./caller.ts";

const MOST_RATIO = 1.2;
const WIDTHS = [34, 12, 10, 9, 10];

/** Prints a table in Markdown, and returns whether calls to another host cost about as much as those to loopback. */
export const measureCalls = (print: (line: string) => void, { calls = 150, rounds = 51 } = {}): Promise<boolean> =>
  withStops(async (defer) => {
    const { root } = await loadLastRelease(defer);
    const { baseUrl, stop } = await startOnFile(undefined, { CAIRN_ALLOW_HOST: OTHER_HOST });
    defer(stop);
    const { key, cert, file } = certificateIn(root);
    const service = { host: "127.0.0.1", port: Number(new URL(baseUrl).port), noDelay: true };
    const tls = createServer({ key, cert, noDelay: true }, (socket) =>
      pipeline(socket, connect(service), socket, () => {}),
    );
    await once(tls.listen(0, "127.0.0.1"), "listening");
    defer(() => tls.close());
    const url = `https://${OTHER_HOST}:${(tls.address() as AddressInfo).port}`;
    const ways: Record<string, ConnectionOptions> = {
      loopback: { url: baseUrl },
      "other host, HTTP": { url: onOtherHost(baseUrl) },
      "other host, HTTPS with a token": { url, token: "bench" },
      "other host, HTTPS signed for AWS": { url, credentials: { accessKeyId: "bench", secretAccessKey: "bench" } },
    };
    const measure = async (folder: string): Promise<readonly number[]> => {
      const plan: Plan = { client: join(folder, "client/src/index.ts"), ways: Object.values(ways), calls, rounds };
      const args = [join(import.meta.dirname, "caller.ts"), JSON.stringify(plan)];
      const { stdout } = await promisify(execFile)(process.execPath, args, { env: { NODE_EXTRA_CA_CERTS: file } });
      return (JSON.parse(stdout) as number[][]).map(median);
    };
    const [released, today] = [await measure(root), await measure(join(import.meta.dirname, "../.."))];
    print(lineOf(WIDTHS, ["service", `${lastRelease}, µs`, "× loopback", "today, µs", "× loopback"]));
    print(lineOf(WIDTHS));
    for (const [i, name] of Object.keys(ways).entries()) {
      const cells = [released, today].flatMap((us) => [
        Number(us[i]).toFixed(0),
        (Number(us[i]) / Number(us[0])).toFixed(2),
      ]);
      print(lineOf(WIDTHS, [name, ...cells]));
    }
    return Math.max(...today) <= MOST_RATIO * Number(today[0]);
  });
