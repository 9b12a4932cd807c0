// Polls for a condition in real processes, and names the condition in the timeout error.

import { setTimeout as sleep } from 'node:timers/promises';

export interface UntilOptions {
  /** Milliseconds between two attempts; 50 by default. */
  readonly everyMs?: number;
  /** Time limit in milliseconds; one minute by default. */
  readonly msMax?: number;
}

/**
 * Calls `poll` until it returns neither false nor undefined, and returns that result. After the
 * time limit it rejects with an error that names `what`.
 */
export async function until<T>(
  what: string,
  poll: () => T | false | undefined | Promise<T | false | undefined>,
  { everyMs = 50, msMax = 60_000 }: UntilOptions = {},
): Promise<T> {
  const endMs = performance.now() + msMax;
  for (;;) {
    const result = await poll();
    if (result !== false && result !== undefined) return result;
    if (performance.now() >= endMs)
      throw new Error(`timed out after ${msMax} ms waiting for: ${what}`);
    await sleep(everyMs);
  }
}
