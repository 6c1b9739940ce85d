import ts from "typescript";

/** A fault of one line that the tests must notice. */
export interface Bug {
  readonly name: string;
  /** The number in `test/guarantees.md` of the guarantee that depends on the rule, if one does. */
  readonly guarantee?: number;
  /** What holds without the bug, and not with it. */
  readonly rule: string;
  readonly file: string;
  /** Occurs once in the file. The shorter it is, the more changes of the code it survives. */
  readonly find: string;
  readonly replace: string;
}

export const withBug = (source: string, { find, replace }: Bug): string => source.replace(find, () => replace);

/** Any test would notice a syntax error or an unknown name, which proves nothing. */
export const compileErrorOf = (source: string, bug: Bug): string | undefined => {
  const before = errorsIn(source);
  return errorsIn(withBug(source, bug)).find((text) => !before.includes(text));
};

/** Compiles the file without its imports, which is quick. */
const errorsIn = (source: string): readonly string[] => {
  const options = { noResolve: true, noLib: true, types: [] };
  const file = ts.createSourceFile("file.ts", source, ts.ScriptTarget.Latest);
  const host = { ...ts.createCompilerHost(options), fileExists: () => false, getSourceFile: () => file };
  const program = ts.createProgram([file.fileName], options, host);
  const textOf = ({ messageText }: ts.Diagnostic): string => ts.flattenDiagnosticMessageText(messageText, " ");
  const unknownNames = program.getSemanticDiagnostics().map(textOf).filter(isUnknownName);
  return [...program.getSyntacticDiagnostics().map(textOf), ...unknownNames];
};

const isUnknownName = (error: string): boolean => {
  const name = /^Cannot find name '(\w+)'/.exec(error)?.[1];
  return name !== undefined && !(name in globalThis);
};
