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
import { startOnFile, withStops } from "../peers/stage.ts";
import { loadLastRelease } from "../support/last-release.ts";
import { mediansOf, type Pair } from "../support/rounds.ts";
import { lineOf } from "../support/table.ts";
import type { Plan } from "./caller.ts";

const MOST_RATIO = 1.2;
const WIDTHS = [34, 12, 9, 10, 10];

/**
 * Prints a table in Markdown. Returns whether each kind of call costs about as much as with the last release, and whether plain
 * HTTP to another host costs about as much as loopback. HTTPS has no such limit, because a call to loopback is neither encrypted
 * nor signed, and the cost of that work depends on the machine.
 */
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
    const main = "client/src/index.ts";
    const clients = { base: join(root, main), today: join(import.meta.dirname, "../..", main) };
    const plan: Plan = { clients, ways: Object.values(ways), calls, rounds };
    const args = [join(import.meta.dirname, "caller.ts"), JSON.stringify(plan)];
    const { stdout } = await promisify(execFile)(process.execPath, args, { env: { NODE_EXTRA_CA_CERTS: file } });
    const rows = (JSON.parse(stdout) as Pair[][]).map(mediansOf);
    const [loopback = Number.NaN, plainHttp = Number.NaN] = rows.map(({ today }) => today);
    print(lineOf(WIDTHS, ["service", `${lastRelease}, µs`, "today, µs", `× ${lastRelease}`, "× loopback"]));
    print(lineOf(WIDTHS));
    for (const [i, { base, today, ratio }] of rows.entries()) {
      const cells = [base.toFixed(), today.toFixed(), ratio.toFixed(2), (today / loopback).toFixed(2)];
      print(lineOf(WIDTHS, [String(Object.keys(ways)[i]), ...cells]));
    }
    return plainHttp <= MOST_RATIO * loopback && rows.every(({ ratio }) => ratio <= MOST_RATIO);
  });
