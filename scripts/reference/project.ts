/** Reads the docstrings of all that the packages `cairn-client`, `cairn-cdk` and `cairn-server` export. */
import { dirname, join, posix } from "node:path";
import {
  Application,
  type Context,
  Converter,
  type DeclarationReflection,
  IntrinsicType,
  ReflectionKind,
} from "typedoc";
import ts from "typescript";
import { page } from "../docs/markdown.ts";

export interface Exported {
  readonly reflection: DeclarationReflection;
  /** What users import it from. A base class has none. */
  readonly modules: readonly string[];
}

export interface Docstrings {
  readonly exported: readonly Exported[];
  /** Tells whether a name needs no section: it is a type parameter, or a type of JavaScript or of another package. */
  isForeign(name: string): boolean;
}

const root = join(import.meta.dirname, "../..");

/** No entry point exports these files' classes, but the classes of transactions inherit all their methods from them. */
const bases = ["client/src/db/transactions.ts", "client/src/databases/sql/transactions.ts"];

export async function readDocstrings(): Promise<Docstrings> {
  const app = await Application.bootstrap(
    {
      name: "Cairn",
      readme: "none",
      disableGit: true,
      disableSources: true,
      excludeInternal: true,
      excludePrivate: true,
      excludeExternals: true,
      sort: ["source-order"],
      // It would warn that `ScheduleOptions` is a union, although all its members have the same fields.
      logLevel: "Error",
    },
    [],
  );
  app.converter.on(Converter.EVENT_CREATE_DECLARATION, nameUnknownType);
  app.converter.on(Converter.EVENT_CREATE_DECLARATION, resolveType);
  const sources = new Set<ts.SourceFile>();
  app.converter.on(Converter.EVENT_CREATE_DECLARATION, (context, declaration) => {
    const node = nodeOf(context, declaration);
    if (node !== undefined) sources.add(node.getSourceFile());
  });
  const entries = [...entryPoints(), ...bases.map((file) => [file, file] as const)];
  const program = programOf(entries.map(([, file]) => join(root, file)));
  const project = app.converter.convert(
    entries.map(([displayName, file]) => {
      const sourceFile = program.getSourceFile(join(root, file));
      if (sourceFile === undefined) throw new Error(`${file} does not exist: correct its path`);
      return { displayName, program, sourceFile };
    }),
  );
  const modules = entries.map(([name]) => project.getChildByName([name]) as DeclarationReflection);
  const parameters = project.getReflectionsByKind(ReflectionKind.TypeParameter).map(({ name }) => name);
  const foreign = new Set([...parameters, ...[...sources].flatMap(importedFromPackages)]);
  const isGlobal = (name: string): boolean =>
    name in globalThis ||
    program.getTypeChecker().resolveName(name, undefined, ts.SymbolFlags.Type, false) !== undefined;
  return { exported: exportsOf(modules), isForeign: (name) => foreign.has(name) || isGlobal(name) };
}

function entryPoints(): (readonly [module: string, file: string])[] {
  const { name, exports } = JSON.parse(page("client/package.json")) as {
    name: string;
    exports: Record<string, { "cairn-source": string }>;
  };
  const ofClient = Object.entries(exports).map(
    ([path, files]) => [posix.join(name, path), join("client", files["cairn-source"])] as const,
  );
  return [...ofClient, ["cairn-cdk", "cdk/index.ts"], ["cairn-server", "local/index.ts"]];
}

/** Loads no package: the types of the CDK and the ORMs take several times as long as the rest, and the pages need only their names. */
function programOf(files: readonly string[]): ts.Program {
  const { compilerOptions } = JSON.parse(page("tsconfig.json")) as { compilerOptions: object };
  const options = { ...ts.convertCompilerOptionsFromJson(compilerOptions, root).options, types: [] };
  return ts.createProgram(files, options, {
    ...ts.createCompilerHost(options),
    resolveModuleNameLiterals: (literals, importer) =>
      literals.map(({ text }) => ({
        resolvedModule: text.startsWith(".")
          ? { resolvedFileName: join(dirname(importer), text), extension: ts.Extension.Ts }
          : undefined,
      })),
  });
}

/** Without its package, the type of an optional field becomes `any`. The source has its name. */
function nameUnknownType(context: Context, field: DeclarationReflection): void {
  const declaration = context.getSymbolFromReflection(field)?.valueDeclaration;
  if (!/\bany\b/.test(String(field.type)) || declaration === undefined) return;
  if (!ts.isPropertySignature(declaration) && !ts.isPropertyDeclaration(declaration)) return;
  const written = declaration.type?.getText().replace(/ \| undefined$/, "");
  if (written !== undefined && !/\bany\b/.test(written)) field.type = new IntrinsicType(written);
}

/** A type such as `RunPage["runs"][number]` only names an internal one. The compiler knows its values or fields. */
function resolveType(context: Context, declaration: DeclarationReflection): void {
  const node = nodeOf(context, declaration);
  if (node === undefined) return;
  if (ts.isTypeAliasDeclaration(node)) {
    // TypeDoc converts an alias after this event.
    if (ts.isIndexedAccessTypeNode(node.type)) declaration.comment?.modifierTags.add("@useDeclaredType");
  } else if (declaration.type?.type === "indexedAccess") {
    const type = context.checker.getTypeAtLocation(node);
    declaration.type = context.converter.convertType(context.withScope(declaration), type);
  }
}

const nodeOf = (context: Context, declaration: DeclarationReflection): ts.Node | undefined =>
  context.getSymbolFromReflection(declaration)?.declarations?.[0];

const importedFromPackages = ({ statements }: ts.SourceFile): string[] =>
  statements.filter(ts.isImportDeclaration).flatMap(({ moduleSpecifier, importClause }) => {
    const names = importClause?.namedBindings;
    const isOurs = ts.isStringLiteral(moduleSpecifier) && moduleSpecifier.text.startsWith(".");
    return isOurs || names === undefined || !ts.isNamedImports(names)
      ? []
      : names.elements.map(({ name }) => name.text);
  });

/** Each declaration once, with all modules that export it. */
function exportsOf(modules: readonly DeclarationReflection[]): Exported[] {
  const found = new Map<DeclarationReflection, string[]>();
  for (const { name, children = [] } of modules) {
    for (const child of children) {
      const reflection = (child.isReference() ? child.getTargetReflectionDeep() : child) as DeclarationReflection;
      if (!bases.includes(name)) found.set(reflection, [...(found.get(reflection) ?? []), name]);
      else if (child.kindOf(ReflectionKind.Class)) found.set(reflection, []);
    }
  }
  return [...found].map(([reflection, names]) => ({ reflection, modules: names }));
}
