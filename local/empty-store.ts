/** The route behind `emptyCairn`. Only a local service has it. */
import { readEnvironment } from "../client/src/coordinator/home.ts";
import type { Route } from "../shared/api/route.ts";
import { emptyQueues } from "../shared/broker/exchanges/empty-queues.ts";
import { problemOf } from "../shared/edge/http/problem.ts";
import { readHome } from "../shared/records/format.ts";
import { formatKey } from "../shared/records/keys.ts";
import type { Service, ServiceParts } from "../shared/runtime/service.ts";
import type { Handler } from "./handlers.ts";

export const emptyRoute: Route = {
  method: "POST",
  path: "/store/empty",
  lambda: "store/empty",
  scopes: ["manage"],
  tableAccess: "write",
};

const NOT_FOR_TESTS =
  "emptyCairn deletes all jobs, and this store may not be for tests: use one in memory, or a new database in PostgreSQL. For that, " +
  "run the service, or the tests that embed it, with NODE_ENV=test and no other CAIRN_ENVIRONMENT, from the first start on";

export const emptyHandler =
  (service: Service, { isTemporary, home }: ServiceParts): Handler =>
  async (_, { getRemainingTimeInMillis }) => {
    const call = service.openCall(getRemainingTimeInMillis);
    try {
      // A test may have been given another store, and only one with a home notes what it is for. Only a truncation removes this record.
      const format = await call.store.read(formatKey);
      const isForTests =
        home && readEnvironment(process.env).name === "test" && (!format || readHome(format).name === "test");
      if (!isTemporary && !isForTests) return problemOf({ refusal: "not-allowed", detail: NOT_FOR_TESTS });
      await emptyQueues(call);
      return { statusCode: 200, headers: { "content-type": "application/json" }, body: '{"emptied":true}' };
    } finally {
      await call.drain();
    }
  };
