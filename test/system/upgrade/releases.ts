/** The releases whose data and interfaces are in `test/support/fixtures/`, the newest last. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

export const releases = ["64775ed", "36adadd", "dd45688"] as const;

export type Release = (typeof releases)[number];

/** It must be able to run beside today's code. */
export const lastRelease: Release = "dd45688";

export const fixturePath = (release: Release, name: string): string =>
  fileURLToPath(new URL(`../../support/fixtures/${release}/${name}`, import.meta.url));

export const fixture = (release: Release, name: string): Buffer => readFileSync(fixturePath(release, name));
