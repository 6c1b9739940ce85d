/** A target that may not or can't be called. Its message is shown to callers, unlike that of any other error. */
export class UnusableTarget extends Error {
  override readonly name = "UnusableTarget";
}

/** Of other errors only the code or name: their texts may quote a URL, a message or a secret. */
export const reasonOf = (error: unknown): string => {
  if (error instanceof UnusableTarget) return error.message;
  const { code, name, cause } = (error ?? {}) as { code?: unknown; name?: unknown; cause?: { code?: unknown } };
  const isWord = (value: unknown): value is string => typeof value === "string" && /^[\w.]{1,80}$/.test(value);
  return [cause?.code, code, name].find(isWord) ?? "an error";
};
