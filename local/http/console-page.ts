import type { Settings } from "../../console/settings.ts";
import { oneLine } from "../start-failure.ts";
import { problemReply, type Reply } from "./reply.ts";

/** A file of the console, or undefined if the path names none. Nothing is loaded before the first call. */
export async function consolePage(path: string, settings: Settings): Promise<Reply | undefined> {
  const name = /^\/console\/?$/.test(path) ? "index.html" : path.replace(/^\/console\//, "");
  const type = types.get(name);
  if (type === undefined) return undefined;
  try {
    files ??= import("../../console/build.ts").then(({ consoleFiles }) => consoleFiles());
    const text = name === "settings.json" ? JSON.stringify(settings) : (await files)[name];
    // The page's links are relative, because a proxy may add a prefix to all paths.
    const isDeeper = name === "index.html" && path !== "/console";
    return {
      status: 200,
      headers: { ...consoleHeaders, "content-type": `${type}; charset=utf-8` },
      body: Buffer.from((isDeeper ? text?.replaceAll('="console/', '="') : text) ?? ""),
    };
  } catch (error) {
    files = undefined;
    return problemReply({
      refusal: "internal-error",
      detail: `cannot build the console (${oneLine(error)}): run npm ci, and start again`,
    });
  }
}

let files: Promise<Readonly<Record<string, string>>> | undefined;

const types = new Map([
  ["index.html", "text/html"],
  ["main.js", "text/javascript"],
  ["style.css", "text/css"],
  ["icon.svg", "image/svg+xml"],
  ["settings.json", "application/json"],
]);

export const consoleHeaders: Reply["headers"] = {
  "content-security-policy": [
    ...["default-src", "base-uri", "form-action", "frame-ancestors"].map((directive) => `${directive} 'none'`),
    ...["script-src", "style-src", "img-src", "connect-src"].map((directive) => `${directive} 'self'`),
    "require-trusted-types-for 'script'",
  ].join("; "),
  "x-content-type-options": "nosniff",
};
