export interface Bars {
  readonly title: string;
  readonly bars: readonly (readonly [name: string, value: number])[];
}

const LINE = 22;
const LEFT = 250;
const LONGEST = 400;

/** An SVG with groups of bars. Each group has its own scale. */
export const chartOf = (groups: readonly Bars[]): string => {
  const lines = groups.flatMap(({ title, bars }) => [
    `<text x="16" font-weight="600">${title}</text>`,
    ...bars.map(([name, value]) => {
      const width = Math.round((LONGEST * value) / Math.max(...bars.map(([, other]) => other)));
      const fill = name.startsWith("Cairn") ? "#0f766e" : "#94a3b8";
      return `<text x="${LEFT - 8}" text-anchor="end">${name}</text><rect x="${LEFT}" y="-13" width="${width}" height="16" rx="2" fill="${fill}"/><text x="${LEFT + width + 6}">${Math.round(value).toLocaleString("en")}</text>`;
    }),
    "",
  ]);
  return `<svg xmlns="http://www.w3.org/2000/svg" width="720" height="${(lines.length + 1) * LINE}" font-family="sans-serif" font-size="13" fill="#1e293b">
<title>Messages a second: Cairn and its peers</title><rect width="100%" height="100%" rx="6" fill="#fff"/>
${lines.flatMap((line, i) => (line === "" ? [] : `<g transform="translate(0 ${(i + 1.5) * LINE})">${line}</g>`)).join("\n")}
</svg>
`;
};
