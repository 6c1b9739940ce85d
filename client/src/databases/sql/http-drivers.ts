/** Drivers that send each statement as an HTTP request can't work. Their own errors would not say why, so they are refused by name. */

const NEON =
  "Neon's HTTP driver has no interactive transactions, which Cairn needs: use the Pool of @neondatabase/serverless or of pg instead of neon(), " +
  "and with drizzle, drizzle-orm/neon-serverless or drizzle-orm/node-postgres";
const DATA_API =
  "Cairn doesn't support the Data API of RDS, which has its own placeholders and limits the size of a result: " +
  "connect to the cluster's endpoint with pg or mysql2, and with drizzle, use drizzle-orm/node-postgres";

/** By the name of drizzle's session. */
const OF_DRIZZLE: Readonly<Record<string, string>> = { NeonHttpSession: NEON, AwsDataApiSession: DATA_API };

/** Takes a driver's client, or drizzle or Kysely on top of one. */
export const refuseHttpDriver = (given: unknown): void => {
  const { query, unsafe, transaction, config, session } = Object(given);
  if (typeof given === "function" && query && unsafe && transaction) throw new TypeError(NEON);
  if (config?.serviceId === "RDS Data" || kyselyPlaceholderOf(given)?.startsWith(":")) throw new TypeError(DATA_API);
  const reason = OF_DRIZZLE[session?.constructor?.[Symbol.for("drizzle:entityKind")]];
  if (reason !== undefined) throw new TypeError(reason);
};

const kyselyPlaceholderOf = (given: unknown): string | undefined => {
  const node = { kind: "RawNode", sqlFragments: ["", ""], parameters: [{ kind: "ValueNode", value: "" }] };
  return Object(given).getExecutor?.().compileQuery(node, { queryId: "cairn" }).sql;
};
