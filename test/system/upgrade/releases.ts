/** The releases whose data and interfaces are in `test/support/fixtures/`, the newest last. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

export const releases = ["64775ed", "36adadd", "dd45688", "7dbf3cb1"] as const;

export type Release = (typeof releases)[number];

/** This release and all later ones. */
export const since = (first: Release): readonly Release[] => releases.slice(releases.indexOf(first));

/** It must be able to run beside today's code. */
export const lastRelease = "a50f4b1d";

export const fixturePath = (release: Release, name: string): string =>
  fileURLToPath(new URL(`../../support/fixtures/${release}/${name}`, import.meta.url));

export const fixture = (release: Release, name: string): Buffer => readFileSync(fixturePath(release, name));
