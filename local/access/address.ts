import { loopbackNames } from "../http/web-pages.ts";
import { StartFailure } from "../start-failure.ts";

/** Throws `StartFailure` unless only this machine can call. Any other allowed name leads here from elsewhere, as through a proxy. */
export function requireLoopback(host: string, allowHosts: readonly string[]): void {
  const open = [host, ...allowHosts].find((name) => !loopbackNames.includes(name) && !/^127(\.\d+){3}$/.test(name));
  if (open === undefined) return;
  const setting = open === host ? "--host (CAIRN_HOST)" : "--allow-host (CAIRN_ALLOW_HOST)";
  throw new StartFailure(
    `${setting} ${open} needs --token-file (CAIRN_TOKEN_FILE), or every caller on the network could read and delete all jobs. Make the file with \`openssl rand -hex 32 > tokens\`, and give your programs that token as CAIRN_TOKEN`,
  );
}
