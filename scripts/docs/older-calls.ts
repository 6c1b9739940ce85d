/**
 * Users copy examples, so these must show what a new program should write. The older calls still work, but `new Cairn()` needs a
 * separate service, and a queue that is neither declared nor given a dead-letter queue drops its rejected jobs.
 */

/** An exchange's `create` has a `type`, and that of an ORM has a row, so `create` counts only on a queue or without arguments. */
const makesQueue = (queues: readonly string[]): RegExp =>
  new RegExp(
    String.raw`(?:\.ensure|new CairnQueue|(?:${[String.raw`\.queue\b.*\)`, ...queues].join("|")})\.create)\([^;]*|\.create\(\)|\bcairn create .*`,
    "g",
  );
const keepsFailedJobs = /declared: true|deadLetterQueue(: |=)(?!null)/;

/** `openCairn` is only for PostgreSQL, and a function has only the client. */
const needsOwnClient = /withMysql|withDynamo|db\.\w*[hH]andler|db\.recover|CAIRN_URL/;

/** Yields each older call in the code blocks of a page, in the examples of a file's docstrings, or in a program of `examples/`. */
export function* olderCalls(text: string, path: string): Iterable<readonly [at: string, mistake: string]> {
  if (path === "CHANGELOG.md") return;
  for (const code of examplesIn(text, path)) {
    const queues = [...code.matchAll(/(\w+) = .*\.queue\b/g)].map(([, name]) => `(?<![\\w.])${name}`);
    for (const { 0: call, index } of code.matchAll(makesQueue(queues))) {
      if (!keepsFailedJobs.test(call)) yield [code.slice(index), "this queue drops rejected jobs: declare it"];
    }
    if (code.startsWith("@example") && code.includes("new Cairn(") && !needsOwnClient.test(code)) {
      yield [code, "this example should call openCairn, or say that it needs a service at CAIRN_URL"];
    }
  }
}

function examplesIn(text: string, path: string): readonly string[] {
  if (path.endsWith(".md")) return text.match(/^ *```.*?^ *```$/gms) ?? [];
  return path.startsWith("examples/") ? [text] : (text.match(/@example\n.*?\*\//gs) ?? []);
}
