// Runs many operations as a busy program would: it limits the promises in flight, and regularly
// yields to the event loop, so that stalls can be measured.

const YIELD_EVERY = 256;

export interface InFlightOptions {
  readonly count: number;
  /** Maximum number of promises in flight. */
  readonly inFlightMax: number;
  /** No operation starts after this value of performance.now(). */
  readonly untilMs?: number;
  /** Called regularly with the number of operations that have started. */
  readonly onProgress?: (done: number) => void;
}

/** Calls `operation` with 0, 1, 2 … and returns the number of calls when all are complete. */
export async function inFlight(
  { count, inFlightMax, untilMs = Number.POSITIVE_INFINITY, onProgress }: InFlightOptions,
  operation: (n: number) => Promise<unknown> | undefined,
): Promise<number> {
  let pending: Promise<unknown>[] = [];
  let n = 0;
  for (; n < count; n++) {
    if (n % YIELD_EVERY === 0) {
      onProgress?.(n);
      await new Promise<void>((resolve) => setImmediate(resolve));
      if (performance.now() > untilMs) break;
    }
    const promise = operation(n);
    if (promise !== undefined) pending.push(promise);
    if (pending.length < inFlightMax) continue;
    await Promise.all(pending);
    pending = [];
  }
  await Promise.all(pending);
  return n;
}
