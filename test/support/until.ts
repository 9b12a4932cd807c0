// Waits for events in real processes, with an error that says what did not happen.

import { setTimeout as sleep } from 'node:timers/promises';

export interface UntilOptions {
  /** Milliseconds between two attempts; 50 by default. */
  readonly everyMs?: number;
  /** Time limit in milliseconds; one minute by default. */
  readonly msMax?: number;
}

/**
 * Calls `ask` until it returns neither false nor undefined, and returns that result. After the time
 * limit it rejects, and says that `what` did not happen.
 */
export async function until<T>(
  what: string,
  ask: () => T | false | undefined | Promise<T | false | undefined>,
  { everyMs = 50, msMax = 60_000 }: UntilOptions = {},
): Promise<T> {
  const endMs = performance.now() + msMax;
  for (;;) {
    const answer = await ask();
    if (answer !== false && answer !== undefined) return answer;
    if (performance.now() >= endMs) throw new Error(`in ${msMax} ms not: ${what}`);
    await sleep(everyMs);
  }
}
