import { expect, it } from "vitest";
import { filesThatNeedDynoxide } from "./dynoxide.ts";

const always = ["test/unit/store/port.test.ts", "test/client/consuming/attempts.test.ts"];
const byDefault = ["test/broker/base/contention.test.ts", "test/support/in-process.test.ts"];

it.each([
  ["", [...always, ...byDefault]],
  ["http://127.0.0.1:1", always],
])("with DYNAMODB_ENDPOINT=%s, finds the files that start Dynoxide, directly or through a rig", (endpoint, needing) => {
  process.env.TEST_DYNAMODB = endpoint;
  const found = filesThatNeedDynoxide();

  expect([...always, ...byDefault, "test/client/queues/queue.test.ts"].filter((file) => found.includes(file))).toEqual(
    needing,
  );
});
