// Sends one write at a time, and measures the gaps between the acknowledgements.

import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError, type RespValue } from '../../src/tools/client/reply-parser.ts';

const RETRY_MS = 5;
const GAP_MS_MAX = 30_000;

export interface Gaps {
  readonly errors: number;
  /** The longest time without an acknowledged write. */
  readonly longestMs: number;
}

/** Ends with the first acknowledgement after `ms`. Rejects if the errors do not end. */
export async function measureGaps(send: () => Promise<RespValue>, ms: number): Promise<Gaps> {
  const gaps = { errors: 0, longestMs: 0 };
  const endMs = performance.now() + ms;
  for (let lastMs = performance.now(); lastMs < endMs;) {
    const reply = await send();
    const nowMs = performance.now();
    if (reply instanceof ReplyError) {
      if (nowMs - lastMs > GAP_MS_MAX) throw new Error(`writes did not resume: ${reply.text}`);
      gaps.errors += 1;
      await sleep(RETRY_MS);
    } else {
      gaps.longestMs = Math.max(gaps.longestMs, nowMs - lastMs);
      lastMs = nowMs;
    }
  }
  return gaps;
}
