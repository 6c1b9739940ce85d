import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";

/** Writes a file that other test processes may be reading, or writing with the same text. */
export function replaceFile(file: string, text: string): void {
  const draft = `${file}.${process.pid}`;
  writeFileSync(draft, text);
  try {
    renameSync(draft, file);
  } catch (error) {
    rmSync(draft);
    // Windows can't replace a file while another process has it open.
    if (readFileSync(file, "utf8") !== text) throw error;
  }
}
