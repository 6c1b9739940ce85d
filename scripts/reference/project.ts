/** Reads the docstrings of all that the packages `cairn-client` and `cairn-cdk` export. */
import { dirname, join } from "node:path";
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

const root = join(import.meta.dirname, "../..");

/** No entry point exports these files' classes, but the classes of transactions inherit all their methods from them. */
const bases = ["client/src/db/transactions.ts", "client/src/databases/sql/transactions.ts"];

export async function readDocstrings(): Promise<readonly Exported[]> {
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
  return exportsOf(modules);
}

function entryPoints(): (readonly [module: string, file: string])[] {
  const { name, exports } = JSON.parse(page("client/package.json")) as {
    name: string;
    exports: Record<string, { "cairn-source": string }>;
  };
  const ofClient = Object.entries(exports).map(
    ([path, files]) => [join(name, path), join("client", files["cairn-source"])] as const,
  );
  return [...ofClient, ["cairn-cdk", "cdk/index.ts"]];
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
  if (written !== undefined) field.type = new IntrinsicType(written);
}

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
