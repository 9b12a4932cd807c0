// Repeats the reads of the change feed that fail for a moment, as when a leader changes.

import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import { CUT_EXPIRED } from '../feed/cut-finder.ts';
import type { SearchContext } from './search-context.ts';

const RETRY_PAUSE_MS = 20;
/** These errors would only be repeated. */
const FINAL_CODES = ['CLOSED', 'NO_SUCH_KEYSPACE', 'OUT_OF_MEMORY'] as const;

/**
 * Repeats a read until it has failed for the time of a request, and then rejects with NO_ANSWER.
 * Every new topology interrupts the feed, so that time begins again with each topology.
 */
export async function retryRead<Result>(
  { clock, requestMs, view }: SearchContext,
  read: () => Promise<Result>,
  checkActive: () => void,
): Promise<Result> {
  let failing: { readonly epoch: number; readonly endMs: number } | undefined;
  for (; ; await sleep(clock, RETRY_PAUSE_MS)) {
    checkActive();
    try {
      return await read();
    } catch (error) {
      const isTransient =
        error instanceof KvorumError && !FINAL_CODES.some((code) => code === error.code);
      if (!isTransient || error === CUT_EXPIRED) throw error;
      const nowMs = clock.monotonicMs();
      if (failing?.epoch !== view.epoch) failing = { epoch: view.epoch, endMs: nowMs + requestMs };
      if (nowMs < failing.endMs) continue;
      const why = `the index cannot be brought up to date: ${error.message}`;
      const fix = 'Try again; "kvorum status" shows which nodes are down.';
      throw new KvorumError('NO_ANSWER', why, fix);
    }
  }
}
