/**
 * One service for each store that a process uses. Bundlers and hot reloads load a module many times, and each copy calls `embedCairn`
 * with a pool of its own. So the table of services is global, and a service counts its users: the last one stops it.
 *
 * A service can outlive what it was started with. So it connects like the pool of its oldest remaining user, and it gets no new user
 * once all its pools have ended or its tables are gone, as happens between the tests of an application.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { version } from "../../shared/version.ts";
import { stoppedReply } from "../http/in-process.ts";
import type { Place } from "./place.ts";
import type { Guest } from "./service.ts";

interface Shared {
  readonly identity: unknown;
  readonly table: string;
  readonly started: Promise<Guest>;
  /** The oldest first. */
  readonly users: Set<Place>;
}

const SERVICES = Symbol.for(`cairn-server.embedded.${version}`);

/** The first caller may be a request, whose trace and transaction the service must not keep. */
const outsideOfRequests = AsyncLocalStorage.snapshot();

/** `current` returns the place whose settings a new connection must use. */
type Start = (current: () => Place) => Promise<Guest>;

/** Calls `start` unless that service runs already. The result's `stop` ends only this caller's use. */
export async function shareGuest(place: Place, table: string, start: Start): Promise<Guest> {
  if (!(SERVICES in globalThis)) Object.defineProperty(globalThis, SERVICES, { value: new Set() });
  const services: Set<Shared> = Reflect.get(globalThis, SERVICES);
  const running = [...services].find(
    (one) => one.identity === place.identity && one.table === table && firstOpen(one.users) !== undefined,
  );
  const shared = running ?? startShared(place, table, start);
  services.add(shared);
  shared.users.add(place);
  const guest = await shared.started.catch((error: unknown) => {
    services.delete(shared);
    throw error;
  });
  const leave = async (): Promise<void> => {
    shared.users.delete(place);
    if (shared.users.size > 0) return;
    services.delete(shared);
    await guest.stop();
  };
  if (running !== undefined && (await outsideOfRequests(guest.hasLostStore))) {
    // Creating the tables would not do, because that service has cached what was in them.
    services.delete(shared);
    await leave();
    return shareGuest(place, table, start);
  }
  let left: Promise<void> | undefined;
  return {
    ...guest,
    call: async (call) => (left === undefined ? guest.call(call) : stoppedReply()),
    stop() {
      left ??= leave();
      return left;
    },
  };
}

function startShared(place: Place, table: string, start: Start): Shared {
  const users = new Set<Place>();
  let last = place;
  const current = (): Place => {
    last = firstOpen(users) ?? last;
    return last;
  };
  return { identity: place.identity, table, started: outsideOfRequests(start, current), users };
}

const firstOpen = (users: ReadonlySet<Place>): Place | undefined => [...users].find((user) => !user.hasEnded());
