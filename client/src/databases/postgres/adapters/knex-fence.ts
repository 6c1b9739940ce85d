/**
 * knex itself refuses the statements of a transaction that it has ended. The fence adds what knex can't know: an end in raw SQL, and
 * that a statement on the outer transaction comes from a nested one that has failed.
 */
import { Fence, fenceOf } from "../fence.ts";
import { handleOn } from "./pg-handle.ts";
import { aroundWork, fieldsOf, wrapMethod, wrapOnce } from "./wrapping.ts";

/** Each transaction, nested or not, has a `client` of its own. Its last step before the driver gets a handle, unless it has one. */
export const fenced = <Tx>(tx: Tx, fence: Fence): Tx => {
  const { client } = fieldsOf<{ client: unknown }>(tx);
  if (fieldsOf<{ transacting: boolean }>(client).transacting) {
    for (const name of ["_query", "_stream"]) {
      wrapMethod(client, name, (send, [connection, ...rest]) =>
        send(fenceOf(connection) ? connection : handleOn(connection, fence), ...rest),
      );
    }
    const nest = aroundWork((work, inner) => fence.nested(() => work(fenced(inner, fence))));
    wrapMethod(client, "transaction", nest);
  }
  return fence.cover(tx);
};

/** `client` is that of knex itself. */
export const fenceForeign = (client: unknown): boolean => {
  const beginFenced = aroundWork((work, tx) => work(fenced(tx, new Fence())));
  return wrapOnce(client, "transaction", (begin, given) => {
    const { connection } = fieldsOf<{ connection: unknown }>(given[1]);
    return fenceOf(connection) ? begin(...given) : beginFenced(begin, given);
  });
};
