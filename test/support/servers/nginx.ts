import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { newFolder, runGuarded } from "./postgres.ts";

export interface Nginx {
  /** How many calls it has answered with such a status after it chose this `host:port`, or this whole upstream if it had no choice. */
  count(upstream: string, status: RegExp): number;
  stop(): Promise<void>;
}

/** Runs the installed nginx with a file of `conf.d/`. It writes only to a temporary folder, and ends with this process. */
export async function startNginx(site: string): Promise<Nginx> {
  const folder = await newFolder();
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const settings = `daemon off;
pid nginx.pid;
error_log stderr notice;
events {}
http {
  ${temporary.join(" ")}
  log_format calls "$upstream_addr $status";
  access_log calls.log calls;
  ${site}
}`;
  await writeFile(join(folder, "nginx.conf"), settings);
  const guard = 'nginx -p "$PWD" -c nginx.conf </dev/null & exec 2>&-; read -r _; kill $!; wait; rm -rf "$PWD"';
  return {
    stop: await runGuarded("nginx", folder, [guard], /start worker process/),
    count: (upstream, status) =>
      readFileSync(join(folder, "calls.log"), "utf8")
        .split("\n")
        .filter((line) => line.startsWith(`${upstream} `) && status.test(line.slice(-3))).length,
  };
}
