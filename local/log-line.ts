export const logLine = (line: string): void => {
  process.stderr.write(`${line}\n`);
};
