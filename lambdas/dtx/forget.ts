import { branchRoutes } from "../../shared/api/routes/branches.ts";
import { forgetBranch } from "../../shared/broker/transactions/verbs.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  branchRoutes["dtx/forget"],
  (context, call) => forgetBranch(context, call.branch(), call.session),
  () => undefined,
);
