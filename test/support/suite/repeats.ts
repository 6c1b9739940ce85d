/** Which files run again on another store or database. Their tags say that, and for the API also their folder. */
import { allFiles, filesWith, type Repeat } from "./tags.ts";

/** The API of messages, queues, branches and packs, and each file of the API about keys. A new file needs no tag to be among them. */
const core = /^test\/api\/((messages|queues|dtx)\/|.*(keys|packs)[^/]*$)/;

/** The files that CI repeats there, or that `npm run test:all` does. */
export function filesOn(repeat: Repeat, isFull: boolean): readonly string[] {
  const tagged = isFull ? filesWith(`on-${repeat}`, `nightly-on-${repeat}`) : filesWith(`on-${repeat}`);
  if (repeat !== "dynamodb" && repeat !== "postgres-store") return tagged;
  const rule = isFull && repeat === "postgres-store" ? /^test\/api\// : core;
  const exempt = filesWith(`not-on-${repeat}`);
  return allFiles.filter((file) => tagged.includes(file) || (rule.test(file) && !exempt.includes(file)));
}
