/** People paste blocks of commands into their shell. On macOS that is an interactive zsh, which reads some lines differently from bash. */

const SHELL_BLOCK = /^ *```(?:console|sh|shell|bash|zsh)\n(.*?)^ *```$/gms;
const ESCAPED_OR_QUOTED = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs;

/** These apply outside of quotes. */
const bare: readonly (readonly [RegExp, string])[] = [
  [/(^|[\s;])#/, "zsh passes a comment to the command as arguments: say it in the text around the block"],
  [/(?<!\$)\?|\[\S/, "zsh refuses a pattern that matches no file: put ? and [ in quotes"],
  [/…/, "a command with … can't run as pasted: use a variable, and name it in the text"],
];

/** These also apply within double quotes. */
const expanded: readonly (readonly [RegExp, string])[] = [
  [/(?<!\$)![^\s=(]/, "the shell expands ! from its history: put it in single quotes"],
  [/\$\w+:[a-zA-Z&]/, "zsh takes a letter after $NAME: for a modifier: put the name in braces"],
  [/REGION="?[a-z]{2}(-[a-z]+)+-\d/, "a new account may use only its own region: keep that of the sign-in"],
];

export function* unfitForPasting(text: string): Iterable<readonly [at: string, mistake: string]> {
  for (const [, block = ""] of text.matchAll(SHELL_BLOCK)) {
    for (const line of block.split("\n")) {
      const unquoted = line.replaceAll(ESCAPED_OR_QUOTED, "_");
      const expanding = line.replaceAll(ESCAPED_OR_QUOTED, (part) => (part.startsWith('"') ? part : "_"));
      for (const [pattern, mistake] of bare) if (pattern.test(unquoted)) yield [line, mistake];
      for (const [pattern, mistake] of expanded) if (pattern.test(expanding)) yield [line, mistake];
    }
  }
}
