/** The result of `work`, or of `late` if it takes too long. It does not stop `work`. */
export function withinMs<T>(ms: number, work: Promise<T>, late: () => T): Promise<T> {
  // Not a timer with a signal: aborting it would build two errors for each request.
  let timer: NodeJS.Timeout;
  const timedOut = new Promise((resolve) => {
    timer = setTimeout(resolve, ms);
  });
  return Promise.race([work, timedOut.then(late)]).finally(() => clearTimeout(timer));
}
