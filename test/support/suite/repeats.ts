/** Which files run again on another store or database. Their tags say that, and for the API also their folder. */
import { allFiles, filesWith, type Repeat } from "./tags.ts";

/** A new file needs no tag to be among these. */
const byFolder = {
  dynamodb: {
    gate: /^test\/api\/(dtx|sessions)\//,
    full: /^test\/api\/((messages|queues|dtx|sessions)\/|.*(keys|packs)[^/]*$)/,
  },
  "postgres-store": { gate: undefined, full: /^test\/api\// },
};

/** The files that CI repeats there, or that `npm run test:all` does. */
export function filesOn(repeat: Repeat, isFull: boolean): readonly string[] {
  const tagged = isFull ? filesWith(`on-${repeat}`, `nightly-on-${repeat}`) : filesWith(`on-${repeat}`);
  if (repeat !== "dynamodb" && repeat !== "postgres-store") return tagged;
  const rule = byFolder[repeat][isFull ? "full" : "gate"];
  const exempt = filesWith(`not-on-${repeat}`, `nightly-on-${repeat}`);
  return allFiles.filter((file) => tagged.includes(file) || (rule?.test(file) && !exempt.includes(file)));
}
