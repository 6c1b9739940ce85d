/** Why this Node can't run Cairn, if it is too old. npm installs a package on an older Node, too, with a warning only. */
export const nodeProblem = (): string | undefined =>
  Number.parseInt(process.versions.node, 10) >= 26
    ? undefined
    : `this can't run on Node ${process.versions.node}: install Node 26 or later from https://nodejs.org`;
