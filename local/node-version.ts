/** npm installs a package on an older Node, too, with a warning only. */

/** Why this Node can't run the service or open its files. Before 22.18, and in 23, `node:sqlite` lacks what they need. */
export const sqliteNodeProblem = (): string | undefined =>
  process.versions.node.startsWith("23.") ? tooOld("22.18, or 24") : nodeProblem(22, 18);

/** Undefined if this Node has at least that version. */
export function nodeProblem(major: number, minor: number): string | undefined {
  const [ownMajor = 0, ownMinor = 0] = process.versions.node.split(".").map(Number);
  return ownMajor > major || (ownMajor === major && ownMinor >= minor) ? undefined : tooOld(`${major}.${minor}`);
}

const tooOld = (needed: string): string =>
  `this needs Node ${needed} or later, not ${process.versions.node}: install the newest Node 24`;
