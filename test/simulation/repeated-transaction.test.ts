/** A table transaction has succeeded without a response. A refusal of its retry must not make the service write it under a new token. */
import { expect, it } from "vitest";
import { clientOf } from "../support/http/client.ts";
import { drain, expectOk } from "../support/steps/moves.ts";
import { conflicting } from "./scheduler/errors.ts";
import { type Fault, faults } from "./scheduler/faults.ts";
import { newWorld, Process } from "./scheduler/process.ts";
import { Scheduler } from "./scheduler/scheduler.ts";

/** The first write of a command's transaction counts the commands of its session. */
const conflictAtFirstWrite: Fault = {
  appliesTo: () => true,
  attempt: ({ operation }) => Promise.reject(conflicting(operation, { TransactItems: [{}] })),
};

it("a command is stored once, if its response is lost and the retry meets a conflict", async () => {
  const scheduler = new Scheduler(1);
  const process = new Process(await newWorld(scheduler));
  const client = clientOf(process.fetch);
  const left: Fault[] = [{ ...faults["response lost"], second: { at: "retry", fault: conflictAtFirstWrite } }];
  const drained = await scheduler.run(async () => {
    expectOk(await client.declare("q"), 201);
    const session = await client.attached("s");
    scheduler.strategy = ([step]) =>
      step && { step, fault: step.operation === "TransactWriteItems" ? left.pop() : undefined };
    expectOk(await session.later.enqueue("q", [{ body: "a" }]), 202);
    await process.runWorker();
    return drain(client, "q");
  });

  expect([left, drained.map(({ body }) => body)]).toEqual([[], ["a"]]);
});
