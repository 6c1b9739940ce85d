/**
 * Prisma checks that a transaction is open once for each operation, but a nested write has several statements. So the fence sits
 * below Prisma, on the client of its driver adapter. The client's own transactions get their handle from the pool, in `withPool`.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { sharedByCopies } from "../../../brand.ts";
import { currentScope, Fence, fenceOf, warnOfMissingFence } from "../fence.ts";
import { isAboutToConnect } from "./pg-connections.ts";
import { handleOn } from "./pg-handle.ts";
import { aroundWork, fieldsOf, isMethod, type Method, wrapOnce } from "./wrapping.ts";

interface Prisma {
  /** Extended clients and transactions inherit its methods. */
  readonly _originalClient: unknown;
  readonly _requestHandler: { readonly dataloader?: unknown };
}

interface Loader {
  readonly batches: object;
  readonly tickActive: boolean;
  readonly request: Method;
}

/** The fence of a foreign transaction, until that has its connection. */
interface Beginning {
  fence: Fence | undefined;
}

const beginnings = sharedByCopies("prisma.beginnings", new AsyncLocalStorage<Beginning>());

/**
 * Prisma runs all statements of a tick in the asynchronous context of the first, by which the fence would judge them all. So each
 * nested transaction gets its own batches. Returns false for a Prisma of an unknown shape.
 */
export const batchByScope = (prisma: unknown): boolean => {
  const shared = fieldsOf<Loader>(fieldsOf<Prisma>(prisma)._requestHandler?.dataloader);
  const { request, batches, tickActive } = shared;
  if (request === undefined || batches === undefined || tickActive === undefined) return false;
  const loaders = new WeakMap<object, Loader>();
  return wrapOnce(shared, "request", (requestShared, given) => {
    const scope = currentScope();
    if (scope === undefined) return requestShared(...given);
    if (!loaders.has(scope))
      loaders.set(scope, Object.assign(Object.create(shared), { batches: {}, tickActive: false }));
    return request.apply(loaders.get(scope), given);
  });
};

/** `prototype` is that of the connected driver adapter. A transaction may begin before it is known, since `outboxOf` is not awaited. */
export const fenceForeign = async (prisma: unknown, prototype: Promise<object>): Promise<boolean> =>
  wrapOnce(fieldsOf<Prisma>(prisma)._originalClient ?? prisma, "$transaction", beginFenced) &&
  wrapOnce(await prototype, "startTransaction", startWithHandle);

const beginFenced = (begin: Method, given: unknown[], self: unknown): unknown => {
  const outer = fenceOf(self);
  if (outer !== undefined) return aroundWork((work, tx) => outer.nested(() => work(outer.cover(tx))))(begin, given);
  if (!isMethod(given[0]) || isAboutToConnect()) return begin(...given);
  const fence = new Fence();
  const beginning: Beginning = { fence };
  const withFence = aroundWork((work, tx) => {
    beginning.fence = undefined;
    return fence.run(() => work(fence.cover(tx)));
  });
  return beginnings.run(beginning, withFence, begin, given);
};

const startWithHandle = async (start: Method, given: unknown[]): Promise<unknown> => {
  const fence = beginnings.getStore()?.fence;
  const tx = fieldsOf<{ client: unknown }>(await start(...given));
  if (fence === undefined || fenceOf(tx.client) !== undefined) return tx;
  Reflect.set(tx, "client", handleOn(tx.client, fence, { mayRelease: true }));
  if (fenceOf(tx.client) === undefined) warnOfMissingFence();
  return tx;
};
