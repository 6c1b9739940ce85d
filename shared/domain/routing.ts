/**
 * Routes messages by an exchange's bindings. `routeOf` indexes the bindings once; the function that it returns is
 * called for each message.
 */
import type { Binding, ExchangeType } from "./exchange.ts";
import type { HeaderValue } from "./message.ts";
import { type QueueRef, queueId } from "./queue.ts";

/** The parts of a message that decide its route. */
export interface RoutingInput {
  readonly routingKey: string;
  readonly headers: Readonly<Record<string, HeaderValue>>;
}

/** The queues of one message by `queueId`, each once even if several bindings match. */
export type Route = (message: RoutingInput) => ReadonlyMap<string, QueueRef>;

export const routeOf = (type: ExchangeType, bindings: readonly Binding[]): Route => {
  switch (type) {
    case "direct":
      return direct(bindings);
    case "fanout": {
      const all = queuesOf(bindings);
      return () => all;
    }
    case "topic":
      return topic(bindings);
    case "headers":
      return headers(bindings);
  }
};

const none: ReadonlyMap<string, QueueRef> = new Map();

const queuesOf = (bindings: readonly Binding[]): ReadonlyMap<string, QueueRef> =>
  new Map(bindings.map(({ queue }) => [queueId(queue), queue]));

const direct = (bindings: readonly Binding[]): Route => {
  const byKey = Map.groupBy(bindings, ({ key }) => key);
  const queues = new Map([...byKey].map(([key, of]) => [key, queuesOf(of)]));
  return ({ routingKey }) => queues.get(routingKey) ?? none;
};

/** A node of the prefix tree of topic patterns. */
interface Node {
  readonly next: Map<string, Node>;
  /** `*`: exactly one word. */
  one?: Node;
  /** `#`: zero or more words. */
  many?: Node;
  readonly queues: QueueRef[];
}

const newNode = (): Node => ({ next: new Map(), queues: [] });

const topic = (bindings: readonly Binding[]): Route => {
  const root = newNode();
  for (const { key, queue } of bindings) nodeFor(root, wordsOf(key)).queues.push(queue);
  return ({ routingKey }) => {
    const words = wordsOf(routingKey);
    const found = new Map<string, QueueRef>();
    // Visit a node only once at each word: `#` after `#` would otherwise try every split.
    const seen = new Map<Node, Set<number>>();
    const walk = (node: Node, at: number): void => {
      const before = seen.getOrInsertComputed(node, () => new Set());
      if (before.has(at)) return;
      before.add(at);
      const word = words[at];
      if (word === undefined) for (const queue of node.queues) found.set(queueId(queue), queue);
      else {
        const next = node.next.get(word);
        if (next !== undefined) walk(next, at + 1);
        if (node.one !== undefined) walk(node.one, at + 1);
      }
      if (node.many !== undefined) for (let i = at; i <= words.length; i += 1) walk(node.many, i);
    };
    walk(root, 0);
    return found;
  };
};

/** The empty key has no words. */
const wordsOf = (key: string): readonly string[] => (key === "" ? [] : key.split("."));

const nodeFor = (root: Node, words: readonly string[]): Node => {
  let node = root;
  for (const word of words) {
    if (word === "*") node = node.one ??= newNode();
    else if (word === "#") node = node.many ??= newNode();
    else node = node.next.getOrInsertComputed(word, newNode);
  }
  return node;
};

const headers = (bindings: readonly Binding[]): Route => {
  const wanted = bindings.map(({ arguments: given, queue }) => ({
    queue,
    isAny: given["x-match"] === "any",
    // Arguments that begin with `x-` are options of the exchange, not headers to match.
    terms: Object.entries(given).filter(([name]) => !name.startsWith("x-")),
  }));
  return (message) => {
    const found = new Map<string, QueueRef>();
    for (const { isAny, terms, queue } of wanted) {
      const matches = ([name, value]: readonly [string, HeaderValue | null]) =>
        Object.hasOwn(message.headers, name) && (value === null || message.headers[name] === value);
      if (isAny ? terms.some(matches) : terms.every(matches)) found.set(queueId(queue), queue);
    }
    return found;
  };
};
