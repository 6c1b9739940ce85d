import { rollbackBranch } from "../../shared/broker/transactions/verbs.ts";
import { rollbackBody } from "../../shared/edge/schemas/branches.ts";
import { route } from "../../shared/route.ts";

export const handler = route({ body: rollbackBody }, (context, call) =>
  rollbackBranch(context, call.branch(), call.session, call.body),
);
