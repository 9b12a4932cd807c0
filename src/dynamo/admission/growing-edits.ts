// A small SETBIT, SETRANGE or BITFIELD command with a large offset creates a value of several
// megabytes, so such edits in flight are limited by the size of their results. Excess edits wait in
// arrival order, and their deadlines begin when they start. They are queued instead of rejected
// because a waiting edit uses almost no memory, and a Bloom filter receives hundreds at once.

import { ByteLimitedQueue } from '../../base/lists/byte-limited-queue.ts';

/** No further edit starts while the edits in flight create this many bytes. */
export const CREATED_BYTES_MAX = 32 * 1024 * 1024;
/**
 * Values below this size are exempt from queueing, because admission control already limits the
 * number of requests.
 */
const LARGE_BYTES = 16 * 1024;

export function createEditQueue(): ByteLimitedQueue {
  return new ByteLimitedQueue({ bytesMax: CREATED_BYTES_MAX, exemptBytes: LARGE_BYTES });
}
