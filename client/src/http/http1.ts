/**
 * Over HTTP/2, Node's `fetch` puts all calls to a host on one connection, and keeps it after a timeout. So one silent connection stops
 * them all. Over HTTP/1.1, a timeout closes the call's own connection. We ask that of the global dispatcher, which may be a proxy.
 */
export const fetchOverHttp1 = (url: string, init: RequestInit): Promise<Response> => {
  // Node creates its global dispatcher when it loads this class. Other runtimes have none, and a mock needs no connection.
  new Headers();
  const connects = globalDispatcher(2) !== undefined && !globalDispatcher(2).isMockActive;
  return fetch(url, connects ? ({ ...init, dispatcher: { dispatch } } as RequestInit) : init);
};

/** An application may have replaced `fetch` with that of an older undici, whose handlers fit only the global dispatcher of version 1. */
const dispatch = (options: object, handler: object): boolean =>
  globalDispatcher("onRequestStart" in handler ? 2 : 1).dispatch({ ...options, allowH2: false }, handler);

const globalDispatcher = (version: 1 | 2) => Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`));
