import { type Description, isAnsweredInHold, type ResponseOf } from "./api/description.ts";
import { isRefusal, type Refusal, refuse } from "./domain/refusal.ts";
import { heldDetail } from "./domain/restore.ts";
import type { Call } from "./edge/http/parsing.ts";
import { type Submitted, submitResponse } from "./edge/http/responses/results.ts";
import { type HttpHandler, httpHandler } from "./edge/http/route.ts";
import { openCall, openCallToRead, openCallWithoutTable } from "./runtime/invocation.ts";
import type { CallScope } from "./runtime/service.ts";

type Run<D extends Description, Result> = (context: CallScope, call: Call<D>) => Promise<Result | Refusal>;

/** Makes the handler of a route. `run` returns the response, or a result of which `respond` makes it. */
export function route<D extends Description>(description: D, run: NoInfer<Run<D, ResponseOf<D>>>): HttpHandler;
export function route<D extends Description, Result>(
  description: D,
  run: Run<D, Result>,
  respond: (result: Result, call: Call<D>) => NoInfer<ResponseOf<D>>,
): HttpHandler;
export function route<D extends Description>(
  description: D,
  run: Run<D, object | undefined>,
  respond?: (result: unknown, call: Call<D>) => object | undefined,
): HttpHandler {
  return httpHandler(
    openerOf(description),
    description,
    unlessHeld(description, respond === undefined ? run : responding(run, respond)),
  );
}

/** Makes the handler of a route whose calls are executed at once or stored as commands. */
export const submitRoute = <D extends Description>(description: D, submit: Run<D, Submitted>): HttpHandler =>
  httpHandler(openCall, description, unlessHeld(description, responding(submit, submitResponse)));

const openerOf = ({ call, tableAccess = "write" }: Description): typeof openCall => {
  if (tableAccess === "none") return openCallWithoutTable;
  return tableAccess === "write" && !call.startsWith("GET ") ? openCall : openCallToRead;
};

const unlessHeld = <D extends Description, Result>(description: D, run: Run<D, Result>): Run<D, Result> => {
  if (isAnsweredInHold(description)) return run;
  return (context, call) =>
    context.format.holdReason
      ? Promise.resolve(refuse("unavailable", heldDetail(context.format.holdReason)))
      : run(context, call);
};

const responding =
  <D extends Description, Result>(
    run: Run<D, Result>,
    respond: (result: Result, call: Call<D>) => object | undefined,
  ): Run<D, object | undefined> =>
  async (context, call) => {
    const result = await run(context, call);
    return isRefusal(result) ? result : respond(result, call);
  };
