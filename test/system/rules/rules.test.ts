// tags: slow needs-time needs-pythons nightly-on-mysql
/** Runs each scenario with a worker in Node, and with one in Python. */
import { describe, it } from "vitest";
import { useSideBySide } from "../../client/support/side-by-side.ts";
import { isFull } from "../../support/suite/size.ts";
import { useDatabase } from "../cli/relay.ts";
import { scenarios } from "./scenarios.ts";
import { newStage } from "./stage.ts";

useSideBySide();
const newDatabase = useDatabase((process.env.CLIENT_DATABASE ?? "postgres") as "postgres");

describe.concurrent.each(["Node", "Python"] as const)("%s", (language) => {
  for (const { name, play, only, isSlow } of scenarios) {
    if ((only && only.language !== language) || (isSlow && !isFull)) continue;
    it(name, async () => play(await newStage(language, await newDatabase())));
  }
});
