import { writeFileSync } from "node:fs";
import { page } from "./docs/markdown.ts";
import { undescribed } from "./reference/options.ts";
import { generatedParts } from "./reference/pages.ts";
import { readDocstrings } from "./reference/project.ts";

const marker = "<!-- scripts/reference.ts writes the rest of this page from the docstrings. -->";

// Writes the reference of the client and the constructs. With --check, only tests whether it is current.
const exported = await readDocstrings();
const mistakes = undescribed(exported);
for (const [name, generated] of generatedParts(exported)) {
  const path = `docs/reference/${name}`;
  const current = page(path);
  const fresh = `${current.split(marker)[0]}${marker}\n\n${generated}\n`;
  if (!process.argv.includes("--check")) writeFileSync(new URL(`../${path}`, import.meta.url), fresh);
  else if (fresh !== current) mistakes.push(`${path} is out of date. Run: node scripts/reference.ts`);
}
for (const mistake of mistakes) {
  console.error(mistake);
  process.exitCode = 1;
}
