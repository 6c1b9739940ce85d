/** An interactive zsh on a terminal, as on macOS. `script` provides the terminal. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { stripVTControlCharacters } from "node:util";
import { expect } from "vitest";
import { eventually } from "../../support/poll.ts";

export interface Zsh {
  /** Pastes the lines at once, and presses Enter. Returns what they have printed. Fails if one of their commands does. */
  paste(lines: readonly string[]): Promise<string>;
  end(): Promise<void>;
}

/** A terminal puts these around pasted text, so that the shell reads all of it before it runs any. */
const PASTE = { start: "\x1b[200~", end: "\x1b[201~" };
/** The line editor asks for them whenever it waits for a command. */
const AWAITS_COMMAND = "\x1b[?2004h";
/** The quotes keep the echo of this line from looking like its marks. */
const HOOKS = `preexec() { print '<'begin'>' }; precmd() { print '<'end $?'>' }; TRAPZERR() { print failed with $? }; unsetopt prompt_sp`;

export async function startZsh(cwd: string, env: NodeJS.ProcessEnv): Promise<Zsh> {
  const child = spawn("script", ["--quiet", "--command", "zsh -f -i", "/dev/null"], {
    cwd,
    env: { ...process.env, TERM: "xterm", ...env },
  });
  const closed = once(child, "close");
  let screen = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    screen += text;
  });
  const untilPrompt = (after: string): Promise<void> =>
    eventually(async () => expect(screen.split(after)[1] ?? "", screen).toContain(AWAITS_COMMAND), {
      withinMs: 600_000,
    });
  const enter = async (text: string): Promise<void> => {
    screen = "";
    child.stdin.write(`${PASTE.start}${text}${PASTE.end}\r`);
    await untilPrompt("<end ");
  };
  await eventually(async () => expect(screen).toContain(AWAITS_COMMAND), { withinMs: 120_000 });
  await enter(HOOKS);
  return {
    async paste(lines) {
      await enter(lines.join("\n"));
      const shown = stripVTControlCharacters(screen).replaceAll("\r", "");
      const [, printed = "", code] = /<begin>\n(.*)<end (\d+)>/s.exec(shown) ?? [];
      expect(code, shown).toBe("0");
      expect(printed).not.toMatch(/failed with \d+|^zsh: /m);
      return printed;
    },
    async end() {
      // The end of the terminal also ends the shell and its commands.
      child.kill("SIGKILL");
      await closed;
    },
  };
}
