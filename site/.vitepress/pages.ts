/** Says which files of the repository are pages of the site. All paths are relative to the repository. */
import { cpSync, globSync, readFileSync, rmSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import type { DefaultTheme } from "vitepress";

export const root = fileURLToPath(new URL("../..", import.meta.url));

const files = globSync(["*.md", "{docs,examples}/**/*.{md,png,svg}", "{bench,cli}/*.md"], {
  cwd: root,
  exclude: ["**/node_modules"],
});

export const isPage = (path: string): boolean => path.endsWith(".md") && files.includes(path);

/** As on GitHub, a folder's address shows its README. */
export const pathOnSite = (path: string): string => path.replace(/(^|\/)README\.md$/, "$1index.md");

/** Pages outside `site/` would be built with the repository's packages, so the build takes a copy. */
export function copyPages(folder: string): void {
  rmSync(folder, { recursive: true, force: true });
  for (const file of files) cpSync(join(root, file), join(folder, pathOnSite(file)));
}

/**
 * `docs/README.md` is the only table of contents: each of its sections is a section of the sidebar. Only the introduction and the four
 * paths are open at first.
 */
export const sidebar = (): DefaultTheme.SidebarItem[] =>
  readFileSync(join(root, "docs/README.md"), "utf8")
    .split(/^#+ /m)
    .map((section) => ({ text: section.replace(/\n.*/s, ""), items: pagesLinkedIn(section) }))
    .filter(({ items }) => items.length > 0)
    .map((section, i) => ({ ...section, collapsed: i > 4 }));

const pagesLinkedIn = (section: string): DefaultTheme.SidebarItem[] =>
  [...section.matchAll(/\[([^\]]+)\]\(([^)#]+)(#[^)]+)?\)/g)].flatMap(([, text = "", file = "", anchor = ""]) => {
    const path = posix.join("docs", file);
    if (!isPage(path)) return [];
    // The sidebar takes HTML.
    const title = text.replaceAll("`", "").replaceAll("<", "&lt;");
    return { text: title.charAt(0).toUpperCase() + title.slice(1), link: `/${pathOnSite(path)}${anchor}` };
  });
