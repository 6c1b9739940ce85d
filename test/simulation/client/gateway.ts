/** Brings the HTTP requests of the clients to the service, and notes what they show. */
import { setTimeout as sleep } from "node:timers/promises";
import { isPack, isPart, partsOf, pathOfBranch } from "../../client/support/crowd.ts";
import type { Fetch, Response } from "../../support/http/fetch.ts";
import { type ForeignAnswer, foreignAnswers } from "../../support/http/foreign-answers.ts";
import type { Chance } from "../history/random.ts";
import type { Note, Situation } from "./history.ts";
import type { Host, Network } from "./network.ts";
import { CallRemedies } from "./remedies.ts";
import { StoredPacks } from "./stored-packs.ts";

/** The lists of `POST /dtx`, in its request or its response. */
type Shared = Partial<Record<"prepare" | "commit", readonly { readonly xid: string; readonly problem?: object }[]>>;

/** Cairn's answer to a token that has just expired. It says nothing about an earlier attempt of the call. */
const REFUSAL = JSON.stringify({ code: "unauthorized", detail: "the token has expired", retryable: false });

export class Gateway {
  readonly #service: Fetch;
  readonly #network: Network;
  readonly #chance: Chance;
  readonly #note: Note;
  /** The process that has prepared each branch, and when its first request for that arrived. */
  readonly #prepares = new Map<string, { readonly who: string; readonly atMs: number }>();
  readonly #remedies = new CallRemedies();
  readonly #packs = new StoredPacks();

  constructor(service: Fetch, network: Network, chance: Chance, note: Note) {
    this.#service = service;
    this.#network = network;
    this.#chance = chance;
    this.#note = note;
  }

  async fetch(host: Host, url: string, { signal, ...request }: RequestInit): Promise<Response> {
    const { pathname: realPath, search } = new URL(url);
    const pathname = pathOfBranch(realPath, String(request.body));
    const kind = request.method === "POST" && pathname.startsWith("/dtx") ? "a call for a branch" : "a call";
    const call = {
      who: host.actor.name,
      method: String(request.method),
      path: pathname,
      body: String(request.body ?? ""),
    };
    const remedy = this.#remedies.remedyOf(call, (xid) => this.#prepares.get(xid)?.who);
    const overlooked = this.#packs.overlookedBy(call.path, call.body);
    if (overlooked !== undefined) this.#note(call.who, { what: "overlooked", xid: overlooked });
    const prepared = preparedBy(pathname, request);
    const pack = prepared.find(isPack);
    const deliveries = prepared.length > 0 ? acceptedBy(call.body) : [];
    if (deliveries.length > 0) this.#note(call.who, { what: "prepare", deliveries });
    const send = async (): Promise<Response> => {
      // A refused acquire would end its consumer, as it should.
      if (kind === "a call for a branch" && remedy === "a repeated call" && this.#refuses(host, pack))
        return { status: 401, headers: new Headers(), text: async () => REFUSAL };
      for (const xid of prepared.flatMap((one) => (isPack(one) ? partsOf(one) : one)))
        if (!this.#prepares.has(xid)) this.#prepares.set(xid, { who: host.actor.name, atMs: Date.now() });
      const response = await this.#serve(host.actor.name, realPath + search, request);
      // Recovery takes the age of a branch from it.
      response.headers.set("date", new Date(Date.now()).toUTCString());
      this.#observe(host.actor.name, pathname, request, response.status, await response.text());
      if (pack !== undefined && response.status === 200) this.#packs.noteStored(pack, call.body);
      return response;
    };
    const answer = await this.#network.trip(host, kind, send, { remedy });
    const isFirstPrepare = prepared.length > 0 && remedy === undefined && answer?.status === 200;
    const response = isFirstPrepare && this.#interruptsPrepare(host, pack) ? undefined : answer;
    await this.#remedies.noteEnd(call, response);
    if (response !== undefined) return response;
    if (this.#chance.isOneIn(3)) throw new TypeError("fetch failed");
    const name = this.#chance.of(Object.keys(foreignAnswers) as [ForeignAnswer, ...ForeignAnswer[]]);
    const { status, headers, text } = foreignAnswers[name];
    this.#note(host.actor.name, { what: "fault", name: `a proxy answers ${name}` });
    return { status, headers: new Headers(headers), text: async () => text };
  }

  /** The first faults that lead to the repetition of a stored pack, and to a recovery. By chance alone, they are too rare. */
  #interruptsPrepare(host: Host, pack: string | undefined): boolean {
    if (pack !== undefined && this.#network.strikes(host, "a call for a branch loses its answer", 2)) return true;
    const crashes = this.#network.strikes(host, "a call for a branch is the last before a crash", 20);
    if (crashes) host.crash();
    return crashes;
  }

  #refuses(host: Host, pack: string | undefined): boolean {
    return pack !== undefined && this.#packs.isStored(pack)
      ? this.#network.strikes(host, "the repetition of a stored pack is refused", 1.5)
      : this.#network.strikes(host, "a repeated call is refused", 3);
  }

  /** Lets an unpack race some whole commits. The prepare of a part unpacks, and decides nothing. */
  async #serve(who: string, path: string, request: RequestInit): Promise<Response> {
    const [, , xid = "", verb] = pathOfBranch(path, String(request.body)).split("/");
    if (!isPack(xid) || verb !== "commit" || this.#chance.isOneIn(3)) return this.#service(path, request);
    const [commitMs, unpackMs] = [this.#chance.of([0, 0, 2]), this.#chance.of([0, 2, 5])];
    const [commit] = await Promise.all([
      sleep(commitMs).then(() => this.#service(path, request)),
      sleep(unpackMs).then(() => this.#service(`/dtx/${partsOf(xid)[0]}/prepare`, { method: "POST" })),
    ]);
    if (commit.status === 200) this.#note(who, { what: "situation", name: "a whole commit overtook an unpack" });
    if (commit.status === 404 || commit.status === 409)
      this.#note(who, { what: "situation", name: "an unpack overtook a whole commit" });
    return commit;
  }

  #observe(who: string, path: string, { method, body }: RequestInit, status: number, text: string): void {
    const reach = (name: Situation): void => this.#note(who, { what: "situation", name });
    const isOfBranch = method === "POST" && path.startsWith("/dtx");
    // A reason has a stack, which depends on where and how the code runs.
    const shown = String(body ?? "").replaceAll(/"reason":"(\\.|[^"\\])*"/g, '"reason":"…"');
    this.#note(who, {
      what: "call",
      line: `${method} ${path} ${shown} → ${status} ${isOfBranch ? text.replace(/"deliveries":.*/, "…") : ""}`.trim(),
    });
    const [, , xid, verb] = path.split("/");
    if (isPack(xid ?? "") && verb === "prepare" && status >= 400 && status < 500) reach("a pack refused");
    if (status >= 300) return;
    if (path === "/deliveries/extend") reach("a lease renewed");
    if (path.endsWith("/deliveries") && text.includes('"status":"accepted"')) reach("an acquire accepted messages");
    if (!isOfBranch) return;
    if (text.includes('"deliveries":[{'))
      reach(isPack(xid ?? "") ? "the commit of a pack acquired messages" : "a commit acquired messages");
    const isRepeated = text.includes('"remembered":true');
    if (isPack(xid ?? "") && verb === "commit") reach("a pack committed whole");
    if (isPack(xid ?? "") && verb === "prepare" && isRepeated) reach("a prepare of a pack repeated");
    if (isPart(xid ?? "") && verb === "commit" && !isRepeated) reach("a part committed alone");
    if (isPart(xid ?? "") && verb === "rollback") reach("a part rolled back");
    const { prepare = [], commit = [] }: Shared = xid === undefined ? JSON.parse(text) : {};
    if (prepare.length > 1) reach("prepares shared a call");
    if (commit.length > 1) reach("commits shared a call");
    if (prepare.some(({ problem }) => problem !== undefined)) reach("a prepare refused in a shared call");
    const prepared = this.#prepares.get(xid ?? "");
    if (xid === undefined || prepared === undefined || prepared.who === who || isRepeated) return;
    if (isPart(xid)) reach("a part ended by another process");
    if (verb === "commit") reach("a branch committed by another process");
    if (verb !== "rollback") return;
    reach("a branch rolled back by another process");
    this.#note(who, { what: "abort", xid, ageMs: Date.now() - prepared.atMs });
  }
}

/** A shared call has a list for each of its prepares. */
const acceptedBy = (body: string): readonly string[] =>
  [...body.matchAll(/"accept":(\[.*?\])/g)].flatMap(([, list]) => JSON.parse(String(list)));

const preparedBy = (path: string, { method, body }: RequestInit): readonly string[] => {
  if (method !== "POST" || path !== "/dtx") return /(?<=^\/dtx\/).+(?=\/prepare$)/.exec(path) ?? [];
  const { prepare = [] }: Shared = JSON.parse(String(body));
  return prepare.map(({ xid }) => xid);
};
