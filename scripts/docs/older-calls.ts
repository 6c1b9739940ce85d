/** Users copy examples, so these must show what a new program should write. `new Cairn()` needs a separate service. */

/** `openCairn` is only for PostgreSQL, and a function has only the client. */
const needsOwnClient = /withMysql|withDynamo|db\.\w*[hH]andler|db\.recover|CAIRN_URL/;

/** Yields each older call in the code blocks of a page, in the examples of a file's docstrings, or in a program of `examples/`. */
export function* olderCalls(text: string, path: string): Iterable<readonly [at: string, mistake: string]> {
  if (path === "CHANGELOG.md") return;
  for (const code of examplesIn(text, path)) {
    if (code.startsWith("@example") && code.includes("new Cairn(") && !needsOwnClient.test(code)) {
      yield [code, "this example should call openCairn, or say that it needs a service at CAIRN_URL"];
    }
  }
}

function examplesIn(text: string, path: string): readonly string[] {
  if (path.endsWith(".md")) return text.match(/^ *```.*?^ *```$/gms) ?? [];
  return path.startsWith("examples/") ? [text] : (text.match(/@example\n.*?\*\//gs) ?? []);
}
