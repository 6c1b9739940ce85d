/** Builds the queries of the client, the command and the console. It runs in a browser, too, and imports nothing. */

/**
 * Adds parameters to a path, which may have a query already. Undefined values are left out. A space becomes `%20`, because not every
 * gateway takes a `+` for one. That is also the form that AWS signs.
 */
export const withQuery = (
  path: string,
  parameters: Readonly<Record<string, string | number | boolean | undefined>>,
): string => {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) if (value !== undefined) query.append(name, String(value));
  // A plus sign of the text is `%2B` by now.
  const text = String(query).replaceAll("+", "%20");
  return text === "" ? path : `${path}${path.includes("?") ? "&" : "?"}${text}`;
};
