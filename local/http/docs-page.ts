/** The parts of an OpenAPI document that the page shows. */
interface Document {
  readonly info: { readonly title: string; readonly version: string; readonly description: string };
  readonly tags: readonly { readonly name: string }[];
  /** The operations by method, and the parameters that they share. */
  readonly paths: Readonly<
    Record<string, Readonly<Record<string, Operation>> & { readonly parameters: readonly Parameter[] }>
  >;
  readonly components: {
    readonly schemas: Readonly<Record<string, Schema>>;
    readonly responses: Readonly<Record<string, Response>>;
  };
}

/** The parts of JSON Schema that the document uses. */
export interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly enum?: readonly unknown[];
  readonly const?: unknown;
  readonly default?: unknown;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: Schema | boolean;
  readonly anyOf?: readonly Schema[];
}

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly required?: boolean;
  readonly description?: string;
  readonly schema: Schema;
}

type Content = Readonly<Record<string, { readonly schema: Schema }>>;

interface Response {
  readonly description: string;
  readonly content?: Content;
}

interface Operation {
  readonly operationId: string;
  readonly tags: readonly string[];
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, Response>>;
}

/** A page about all calls, without scripts or anything from the network. */
export function docsPage(document: Document): string {
  const { info, tags, components } = document;
  const operations = Object.entries(document.paths).flatMap(([path, { parameters: shared, ...byMethod }]) =>
    Object.entries(byMethod).map(([method, operation]) => ({
      tags: operation.tags,
      html: callOf(path, method, { ...operation, parameters: [...shared, ...(operation.parameters ?? [])] }),
    })),
  );
  const sections = tags.map(({ name }) => {
    const calls = operations.filter((operation) => operation.tags.includes(name));
    return `<h2>${escapeHtml(name)}</h2>${calls.map(({ html }) => html).join("")}`;
  });
  const schemas = Object.entries(components.schemas).map(
    ([name, schema]) =>
      `<details id="${escapeHtml(name)}"><summary>${escapeHtml(name)}</summary>${fieldsOf(schema)}</details>`,
  );
  const problems = new Set(Object.values(components.responses).map(({ description }) => prose(description)));
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${escapeHtml(info.title)}</title>
<style>${style}</style>
<h1>${escapeHtml(info.title)} ${escapeHtml(info.version)}</h1>
${prose(info.description)}
${sections.join("\n")}
<h2>Problems</h2>
${[...problems].join("")}
<h2>Fields</h2>
${schemas.join("\n")}
</html>
`;
}

function callOf(path: string, method: string, operation: Operation): string {
  const { summary, description = "", parameters = [], requestBody, responses } = operation;
  const given = parameters.map(({ name, in: place, required, description: says, schema }) =>
    fieldOf(`${name} (${place})`, { ...schema, description: says ?? "" }, required === true),
  );
  const body = Object.values(requestBody?.content ?? {}).map(({ schema }) => `<h3>Body</h3>${fieldsOf(schema)}`);
  const answers = Object.entries(responses).map(([status, response]) => {
    const schema = Object.values(response.content ?? {})[0]?.schema;
    const says = `<b>${escapeHtml(status)}</b> ${inline(response.description)}`;
    return `<li>${says}${schema === undefined ? "" : ` ${typeOf(schema)}${fieldsOf(schema)}`}</li>`;
  });
  return `<details id="${escapeHtml(operation.operationId)}">
<summary><b>${method.toUpperCase()}</b> <code>${escapeHtml(path)}</code> ${escapeHtml(summary)}</summary>
${prose(description)}
${given.length === 0 ? "" : `<h3>Parameters</h3><ul>${given.join("")}</ul>`}
${body.join("")}
<h3>Responses</h3><ul>${answers.join("")}</ul>
</details>
`;
}

/** The fields of an object, of the items of a list, or of each alternative. */
function fieldsOf(schema: Schema): string {
  const { properties, required = [], items, anyOf = [] } = schema;
  const fields = Object.entries(properties ?? {}).map(([name, field]) => fieldOf(name, field, required.includes(name)));
  const own = fields.length === 0 ? "" : `<ul>${fields.join("")}</ul>`;
  const alternatives = anyOf.map(fieldsOf).filter((alternative) => alternative !== "");
  const choice = alternatives.length > 1 ? `<p>either</p>${alternatives.join("<p>or</p>")}` : alternatives.join("");
  return own + (items === undefined ? "" : fieldsOf(items)) + choice;
}

function fieldOf(name: string, schema: Schema, isRequired: boolean): string {
  const says = schema.description ? `: ${inline(schema.description)}` : "";
  const need = isRequired ? ", required" : "";
  return `<li><code>${escapeHtml(name)}</code> <i>${typeOf(schema)}${need}</i>${says}${fieldsOf(schema)}</li>`;
}

function typeOf(schema: Schema): string {
  const { $ref, type, items, anyOf, enum: values } = schema;
  if ($ref !== undefined) {
    const name = escapeHtml($ref.split("/").at(-1) ?? "");
    return `<a href="#${name}">${name}</a>`;
  }
  if (anyOf !== undefined) return [...new Set(anyOf.map(typeOf))].join(" or ");
  if (values !== undefined) return values.map((value) => escapeHtml(JSON.stringify(value))).join(" | ");
  if (schema.const !== undefined) return escapeHtml(JSON.stringify(schema.const));
  const kind = items === undefined ? escapeHtml([type ?? "any"].flat().join(" or ")) : `list of ${typeOf(items)}`;
  const limits = [
    limitOf("at least", schema.minimum ?? schema.minLength ?? schema.minItems),
    limitOf("at most", schema.maximum ?? schema.maxLength ?? schema.maxItems),
    limitOf("default", schema.default),
  ];
  return [kind, ...limits.filter((limit) => limit !== "")].join(", ");
}

/** Without the bounds that only say that a number is exact in JavaScript. */
const limitOf = (name: string, value: unknown): string =>
  value === undefined || Math.abs(Number(value)) === Number.MAX_SAFE_INTEGER
    ? ""
    : `${name} ${escapeHtml(JSON.stringify(value))}`;

const prose = (text: string): string =>
  text
    .split("\n\n")
    .filter((paragraph) => paragraph !== "")
    .map((paragraph) => `<p>${inline(paragraph)}</p>`)
    .join("");

/** The Markdown that the document uses: bold text and code. */
const inline = (text: string): string =>
  escapeHtml(text)
    .replaceAll(/`([^`]+)`/g, "<code>$1</code>")
    .replaceAll(/\*\*([^*]+)\*\*/g, "<b>$1</b>");

const escapeHtml = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");

const style = `
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
details { border-top: 1px solid #8884; padding: .4rem 0 }
summary { cursor: pointer }
code { font-size: .9em }
h3 { font-size: 1rem; margin-bottom: 0 }
ul { margin: .2rem 0; padding-left: 1.4rem }`;
