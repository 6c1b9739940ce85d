import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { build } from "esbuild";
import { beforeEach, expect, it, vi } from "vitest";
import type { Health } from "../../../client/src/api.ts";
import { Connection } from "../../../client/src/http/connection.ts";

/** No request leaves the process: `fetch` is replaced by a gateway in eu-west-1. */
const url = "https://abc.execute-api.eu-west-1.invalid";
const customDomain = "https://cairn.invalid";
const credentials = { accessKeyId: "AKIDGIVEN", secretAccessKey: "secret" };
let folder: string;

/** The gateway tells who has signed in place of the version. */
const health = (version: string) => Response.json({ status: "ok", version });
const signerOf = async (connection: Connection) => (await connection.call<Health>("GET", "/health")).version;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "cairn-signing-"));
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true");
  vi.stubEnv("AWS_SHARED_CREDENTIALS_FILE", join(folder, "credentials"));
  vi.stubEnv("AWS_CONFIG_FILE", join(folder, "config"));
  writeFileSync(join(folder, "credentials"), "[night]\naws_access_key_id = AKIDNIGHT\naws_secret_access_key = s\n");
  vi.stubGlobal("fetch", async (...request: ConstructorParameters<typeof Request>) => {
    const authorization = new Request(...request).headers.get("authorization") ?? "";
    const key = /Credential=(\w+)\/\d+\/eu-west-1\/execute-api\//.exec(authorization)?.[1];
    return key === undefined ? Response.json({ message: "Forbidden" }, { status: 403 }) : health(key);
  });
  return () => {
    vi.unstubAllEnvs();
    vi.unstubAllGlobals();
    rmSync(folder, { recursive: true });
  };
});

it("signs with the given credentials, or else the environment's, or else the profile's", async () => {
  vi.stubEnv("AWS_PROFILE", "night");
  expect(await signerOf(new Connection({ url }))).toBe("AKIDNIGHT");
  vi.stubEnv("AWS_ACCESS_KEY_ID", "AKIDLAMBDA");
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "secret");
  expect(await signerOf(new Connection({ url }))).toBe("AKIDLAMBDA");
  expect(await signerOf(new Connection({ url, credentials }))).toBe("AKIDGIVEN");
});

it("says that a refused call was unsigned, and finds credentials that come later", async () => {
  const connection = new Connection({ url });
  await expect(signerOf(connection)).rejects.toMatchObject({
    code: "forbidden",
    message: expect.stringContaining("not signed, because the AWS SDK found no credentials"),
  });
  vi.stubEnv("AWS_PROFILE", "night");
  expect(await signerOf(connection)).toBe("AKIDNIGHT");
});

it("needs no credentials for a service that checks none", async () => {
  vi.stubGlobal("fetch", async () => health("open"));
  expect(await signerOf(new Connection({ url: customDomain }))).toBe("open");
});

it("reports a provider's error as such, and tries the provider again", async () => {
  const cause = new Error("the SSO session has expired");
  const provider = vi
    .fn(async () => credentials)
    .mockRejectedValueOnce(cause)
    .mockRejectedValueOnce(cause);
  const connection = new Connection({ url, credentials: provider });
  await expect(connection.call("GET", "/", { retryForMs: 0 })).rejects.toMatchObject({
    message: expect.stringContaining(`could not get AWS credentials for ${url} (the SSO session has expired)`),
    cause,
  });
  expect(await signerOf(connection)).toBe("AKIDGIVEN");
});

it("asks for the region of a custom domain", async () => {
  const options = { url: customDomain, credentials };
  await expect(signerOf(new Connection(options))).rejects.toThrow(/names no region.*`region` or AWS_REGION/);
  expect(await signerOf(new Connection({ ...options, region: "eu-west-1" }))).toBe("AKIDGIVEN");
  vi.stubEnv("AWS_REGION", "eu-west-1");
  expect(await signerOf(new Connection(options))).toBe("AKIDGIVEN");
});

it("is bundled without the SDK, and then says what to install", async () => {
  const outfile = join(folder, "bundle.cjs");
  const contents = `import { Cairn } from "../../../client/src/index.ts";
    globalThis.fetch = async () => new Response("Forbidden", { status: 403 });
    new Cairn({ url: "${url}" }).queue("q").declare().catch((error) => console.log(error.message));`;
  const stdin = { contents, resolveDir: import.meta.dirname };
  const { warnings } = await build({ stdin, outfile, bundle: true, minify: true, platform: "node" });

  expect(warnings).toEqual([]);
  expect(execFileSync(process.execPath, [outfile], { encoding: "utf8" })).toMatch(
    /not signed, because .* @aws-sdk\/credential-provider-node can't be loaded: install it/,
  );
});
