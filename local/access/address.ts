import { loopbackNames } from "../http/web-pages.ts";
import { StartFailure } from "../start-failure.ts";

/** Throws `StartFailure` unless only this machine can reach `host`, which is written as in a URL. */
export function requireLoopback(host: string): void {
  if (loopbackNames.includes(host) || /^127(\.\d+){3}$/.test(host)) return;
  throw new StartFailure(
    `--host (CAIRN_HOST) ${host} needs --token-file (CAIRN_TOKEN_FILE), or every caller on the network could read and delete all jobs. Make the file with \`openssl rand -hex 32 > tokens\`, and give your programs that token as CAIRN_TOKEN`,
  );
}
