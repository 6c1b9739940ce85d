import { existsSync } from "node:fs";
import { App, Stack } from "aws-cdk-lib";
import { expect, test } from "vitest";
import { removeAssemblies } from "../../support/suite/assemblies.ts";
import { emptyApp } from "./synthesized.ts";

test("the clean-up after a file removes the folder of each app, even of one that a stack has made", () => {
  const folders = [emptyApp().outdir, String(App.of(new Stack())?.outdir)];
  expect(folders.filter(existsSync)).toEqual(folders);
  removeAssemblies();
  expect(folders.filter(existsSync)).toEqual([]);
});
