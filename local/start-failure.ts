/** An error whose message is printed as one line. Other errors are bugs. */
export class StartFailure extends Error {}

/** Name and message of an error, without its stack. */
export function oneLine(error: unknown): string {
  try {
    const text =
      error instanceof Error ? `${error.name === "Error" ? "" : `${error.name}: `}${error.message}` : String(error);
    return text.replace(/\s*\n\s*/g, " ");
  } catch {
    // The application's callbacks can throw anything, such as an object without a prototype.
    return `a thrown ${typeof error}`;
  }
}
