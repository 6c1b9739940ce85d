/** PostgreSQL's message CommandComplete, with the tag of a COMMIT or a ROLLBACK. */
const ENDED = /C\0\0\0.(COMMIT|ROLLBACK)\0/s;

/** Replaces the success of a COMMIT or ROLLBACK, in the bytes of PostgreSQL's answer, with an error. Undefined if there is none. */
export const withErrorForCommit = (answer: Buffer, code: string): Buffer | undefined => {
  const text = answer.toString("latin1");
  if (!ENDED.test(text)) return undefined;
  const fields = `SERROR\0VERROR\0C${code}\0Mthe COMMIT has failed with ${code}\0\0`;
  const error = `E\0\0\0${String.fromCharCode(fields.length + 4)}${fields}`;
  return Buffer.from(text.replace(ENDED, error), "latin1");
};
