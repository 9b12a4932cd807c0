// Increments a counter, one command at a time, and measures the gaps between the acknowledgements.

import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError } from '../../src/client/reply-parser.ts';
import type { RespConnection } from '../../src/client/resp-connection.ts';

const RETRY_MS = 5;

export interface Gaps {
  readonly errors: number;
  /** The longest time without an acknowledged INCR. */
  readonly longestMs: number;
}

/** Ends with the first acknowledgement after `ms`. Rejects if errors last for twice that time. */
export async function incrementFor(connection: RespConnection, ms: number): Promise<Gaps> {
  const gaps = { errors: 0, longestMs: 0 };
  const endMs = performance.now() + ms;
  for (let lastMs = performance.now(); lastMs < endMs; ) {
    const reply = await connection.send('INCR', 'counter');
    const nowMs = performance.now();
    if (reply instanceof ReplyError) {
      if (nowMs > endMs + ms) throw reply;
      gaps.errors += 1;
      await sleep(RETRY_MS);
    } else {
      gaps.longestMs = Math.max(gaps.longestMs, nowMs - lastMs);
      lastMs = nowMs;
    }
  }
  return gaps;
}
