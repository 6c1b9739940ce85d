import { hash, randomBytes, timingSafeEqual } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import type { Log } from "../../shared/telemetry/log.ts";
import { type Running, together } from "../shutdown.ts";
import { oneLine, StartFailure } from "../start-failure.ts";
import { repeat } from "../triggers/schedule.ts";
import { allScopes, type Caller, callerOf, parseTokens, wordsByLine } from "./token-file.ts";

interface Entry {
  /** Of the token. Digests have one length, which a comparison in constant time needs. */
  readonly digest: Buffer;
  readonly caller: Caller;
}

const READ_EVERY_MS = 1_000;

/** The tokens that a service accepts: those of its file, and those that it has made for pushed modules and its own relays. */
export class Tokens {
  readonly #path: string;
  readonly #log: Log;
  readonly #issued: Entry[] = [];
  #listed: readonly Entry[] = [];
  /** A pipe, as from `--token-file <(…)`, can be read only once. */
  #isFile = false;
  #isValid = true;
  /** These two are texts of the file, or undefined if it was unreadable. */
  #applied: string | undefined;
  #lastRead: string | undefined;

  private constructor(path: string, log: Log) {
    this.#path = path;
    this.#log = log;
  }

  /** Throws `StartFailure` if the file is unreadable, malformed or empty. */
  static async open(path: string, log: Log): Promise<Tokens> {
    const [stats, text] = await Promise.all([stat(path), readFile(path, "utf8")]).catch((error: unknown) => {
      throw new StartFailure(unreadable(path, error));
    });
    const callers = parseTokens(text);
    if (typeof callers === "string") throw new StartFailure(`cannot use the token file ${path}: ${callers}`);
    const tokens = new Tokens(path, log);
    tokens.#listed = entriesOf(callers);
    tokens.#isFile = stats.isFile();
    tokens.#applied = text;
    tokens.#lastRead = text;
    return tokens;
  }

  /** It accepts only the tokens that it issues. */
  static withoutFile(log: Log): Tokens {
    return new Tokens("", log);
  }

  /** False while the file has a change that the service could not apply. */
  get isValid(): boolean {
    return this.#isValid;
  }

  get issued(): readonly Entry[] {
    return this.#issued;
  }

  /** Compares with all entries, so the time tells nothing about a token. */
  find(token: string): Caller | undefined {
    const digest = digestOf(token);
    return [...this.#listed, ...this.#issued].filter((entry) => timingSafeEqual(entry.digest, digest))[0]?.caller;
  }

  /** Makes a token with all scopes, which is stored nowhere and ends with this process. */
  issue(name: string): string {
    const token = randomBytes(32).toString("hex");
    this.#issued.push({ digest: digestOf(token), caller: { name, scopes: allScopes } });
    return token;
  }

  /** Follows the file by its path, and so also an editor or a mounted secret that replaces it. */
  watch(): Running {
    return together(this.#isFile ? [repeat(READ_EVERY_MS, () => this.reread())] : []);
  }

  /** Applies a change when two reads in a row agree: half of a line could lack the scopes that limit its token. */
  async reread(): Promise<void> {
    const read = await readFile(this.#path, "utf8").catch((error: unknown) => ({ error }));
    const text = typeof read === "string" ? read : undefined;
    const isSettled = text === this.#lastRead;
    this.#lastRead = text;
    if (!isSettled || text === this.#applied) return;
    this.#applied = text;
    this.#isValid = false;
    if (typeof read === "string") this.#apply(read);
    else this.#log(`${unreadable(this.#path, read.error)}. The service keeps the tokens that it has`);
  }

  #apply(text: string): void {
    const callers = parseTokens(text);
    if (typeof callers !== "string") {
      this.#listed = entriesOf(callers);
      this.#isValid = true;
      this.#log(`read the changed token file ${this.#path}; tokens in it: ${callers.size}`, "info");
      return;
    }
    // A mistake in one line must neither lock out all callers, nor leave a token the rights that the change was meant to take away.
    // A line that was only saved in UTF-16 has not changed: without that encoding's NULs and byte order mark, it is the same.
    const words = wordsByLine(text.replaceAll("\0", "").replace(/^\uFFFD{2}/, "")).flatMap((line) =>
      line.map((word, at) => ({ digest: digestOf(word), caller: at === 0 && callerOf(word, line.slice(1)) })),
    );
    this.#listed = this.#listed.filter(({ digest, caller }) => {
      const mentions = words.filter((word) => word.digest.equals(digest));
      return mentions.length > 0 && mentions.every((word) => isDeepStrictEqual(word.caller, caller));
    });
    this.#log(
      `cannot use the token file ${this.#path}: ${callers}. Until you correct it, only earlier tokens whose lines have not changed are valid`,
    );
  }
}

export const digestOf = (token: string): Buffer => hash("sha256", token, "buffer");

const entriesOf = (callers: ReadonlyMap<string, Caller>): readonly Entry[] =>
  [...callers].map(([token, caller]) => ({ digest: digestOf(token), caller }));

const unreadable = (path: string, error: unknown): string =>
  `cannot read the token file ${path} (${oneLine(error)}): check the path, and that the service's user may read it`;
