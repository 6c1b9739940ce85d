// tags: not-on-postgres-store
import { rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect, test } from "vitest";
import { allScopes } from "../../../local/access/token-file.ts";
import { Tokens } from "../../../local/access/tokens.ts";
import { startCairn } from "../../../local/index.ts";
import { SECRET, tokenFileWith, tokenOf } from "../../support/token-file.ts";

const [a, b, c] = ["a", "b", "c"].map(tokenOf) as [string, string, string];

test("a line has a token, and optionally a name and scopes, also in a file from Windows", async () => {
  const base64 = `${c}+/==`;
  const lines = [
    `\ufeff${a}\r`,
    "",
    `# ${c}`,
    `\t${b}  scopes=send,receive name=shop # old\r`,
    `${base64} scopes=operate`,
  ];
  const tokens = await Tokens.open(tokenFileWith(...lines), () => {});
  expect([a, b, base64, c, "#", ""].map((token) => tokens.find(token))).toEqual([
    { name: undefined, scopes: allScopes },
    { name: "shop", scopes: ["send", "receive"] },
    { name: undefined, scopes: ["operate"] },
    undefined,
    undefined,
    undefined,
  ]);
});

test("a line may limit its token to queues and exchanges", async () => {
  const file = tokenFileWith(`${a} publish=events send=payments,mail.* name=shop receive=*`, `${b} name=b send=x`);
  const tokens = await Tokens.open(file, () => {});
  expect([a, b].map((token) => tokens.find(token))).toEqual([
    { name: "shop", scopes: [], rights: { send: ["payments", "mail.*"], receive: ["*"], publish: ["events"] } },
    { name: "b", scopes: [], rights: { send: ["x"], receive: [], publish: [] } },
  ]);
});

test.each([
  [[], "it has no token"],
  [["", " ", `# ${a}`], "it has no token"],
  [[a, "short"], "line 2 must begin with a token"],
  [[`"${a}"`], "line 1 must begin with a token"],
  [[a.repeat(40)], "line 1 must begin with a token"],
  [[`name=a-name-that-is-long ${a}`], "line 1 must begin with a token"],
  [[`${a} ${b}`], "line 1 has an unknown or repeated field"],
  [[`${a} scope=send`], "line 1 has an unknown or repeated field"],
  [[`${a} scopes=send, receive`], "line 1 has an unknown or repeated field"],
  [[`${a} scopes=send scopes=operate`], "line 1 has an unknown or repeated field"],
  [[`${a} scopes=`], "line 1 has an unknown scope"],
  [[`${a} scopes=send,${b}`], "line 1 has an unknown scope"],
  [[`${a} send=orders`], "line 1 limits its token to some queues, so it needs a name"],
  [[`${a} name=a send=orders scopes=send`], "line 1 has both scopes= and send="],
  [[`${a} name=a send=x send=y`], "line 1 has an unknown or repeated field"],
  [[`${a} name=a send=`], "line 1 has an invalid queue or exchange"],
  [[`${a} name=a receive=x,`], "line 1 has an invalid queue or exchange"],
  [[`${a} name=a publish=*.${b}`], "line 1 has an invalid queue or exchange"],
  [[`${a} name=push:orders`], "line 1 has an invalid name"],
  [[`${a} name=${a}`], "line 1 has its token in its name"],
  [[a, b, `${a} scopes=send`], "line 3 repeats the token"],
])("the lines %j stop the start: %s", async (lines, reason) => {
  const tokenFile = tokenFileWith(...lines);
  const error = String(await startCairn({ tokenFile }).catch((failure) => failure));
  expect(error).toContain(`cannot use the token file ${tokenFile}: ${reason}`);
  expect(error).not.toContain(SECRET);
});

const inUtf16 = (text: string): Buffer => Buffer.from(text, "utf16le");

test.each([
  ["with a byte order mark", inUtf16(`\ufeff\r\n# ours\r\n${a}\r\n`)],
  ["without one, and big-endian", inUtf16(a).swap16()],
  ["after a line in UTF-8", Buffer.concat([Buffer.from(`${a}\n`), inUtf16(`${b}\r\n`)])],
])("UTF-16 %s stops the start, which names the encoding", async (_, bytes) => {
  const tokenFile = tokenFileWith();
  writeFileSync(tokenFile, bytes);
  await expect(startCairn({ tokenFile })).rejects.toThrow(/it has text in UTF-16.*save it as UTF-8$/);
});

test("a file that can't be read stops the start", async () => {
  const path = tokenFileWith(a);
  for (const tokenFile of [`${path}.missing`, dirname(path), ""]) {
    await expect(startCairn({ tokenFile })).rejects.toThrow("cannot read the token file");
  }
  await expect(startCairn({ tokenFile: null as never })).rejects.toThrow("tokenFile must be the path of a file");
});

async function followed() {
  const path = tokenFileWith(a, b);
  const lines: string[] = [];
  const tokens = await Tokens.open(path, (line, level = "error") => lines.push(`${level} ${line}`));
  /** Returns the tokens that are valid after the change. */
  const change = async (text: string | Buffer | undefined, reads = 3) => {
    if (text === undefined) rmSync(path);
    else writeFileSync(path, text);
    for (let i = 0; i < reads; i++) await tokens.reread();
    expect(lines.join()).not.toContain(SECRET);
    return [a, b, c].filter((token) => tokens.find(token));
  };
  return { tokens, lines, change };
}

test("half of a change is not applied", async () => {
  const { tokens, change, lines } = await followed();
  expect(await change("", 1)).toEqual([a, b]);
  expect(await change(`${b}\n${c}`, 1)).toEqual([a, b]);
  expect(await change(`${b}\n${c} scopes=send`)).toEqual([b, c]);
  expect(tokens.find(c)?.scopes).toEqual(["send"]);
  expect(lines).toEqual([expect.stringMatching(/^info read the changed token file .*: 2$/)]);
});

test("a change with a mistake adds no token, but still revokes", async () => {
  const { tokens, change, lines } = await followed();
  const issued = tokens.issue("push:orders");
  expect(await change(`# ${a}\n${b}\n${c} scopes=sned`)).toEqual([b]);
  expect(lines).toEqual([expect.stringMatching(/^error .*line 3 has an unknown scope/)]);
  expect(tokens.isValid).toBe(false);
  expect(await change("")).toEqual([]);
  expect(await change(c)).toEqual([c]);
  expect([tokens.isValid, tokens.find(issued)?.name]).toEqual([true, "push:orders"]);
});

test.each([
  ["a typo in its limit", `${a} name=a sned=orders`],
  ["a limit, and a mistake in another line", `${a} name=a send=orders\nshort`],
  ["a limit in a second line", `${a}\n${a} name=a send=orders`],
  ["a line that has become part of another", `${c} ${a}`],
])("a token does not keep its earlier rights after %s", async (_, lines) => {
  const { change } = await followed();
  expect(await change(`${lines}\n  ${b} # a new comment`)).toEqual([b]);
  expect(await change(`${a}\n${b}`)).toEqual([a, b]);
});

test("a file that disappears leaves the tokens as they are", async () => {
  const { tokens, change, lines } = await followed();
  expect(await change(undefined)).toEqual([a, b]);
  expect([tokens.isValid, lines]).toEqual([false, [expect.stringMatching(/^error cannot read the token file/)]]);
  expect(await change(`${a}\n${b}\n`)).toEqual([a, b]);
  expect(tokens.isValid).toBe(true);
});

test("a file that is saved again in UTF-16 keeps the tokens whose lines have not changed", async () => {
  const { change, lines } = await followed();
  expect(await change(inUtf16(`\ufeff${a}\r\n${b} scopes=send\r\n${c}\r\n`))).toEqual([a]);
  expect(lines).toEqual([expect.stringMatching(/^error .*UTF-16/)]);
});
