// The buffers through which jobs read and write tables. A buffer lives as long as its file, so only
// a full garbage collection would free it, and with small memtables these collections would cost
// as much as the merges themselves. So each thread keeps a few buffers for the next files.

/** The blocks of an index usually take two reads of this size. */
export const JOB_BUFFER_BYTES = 320 * 1024;
/** Enough for a flush beside a compaction of six runs. */
const KEPT_BUFFERS_MAX = 8;

const kept: Buffer[] = [];

/** Returns JOB_BUFFER_BYTES of arbitrary content. */
export function takeJobBuffer(): Buffer {
  return kept.pop() ?? Buffer.allocUnsafeSlow(JOB_BUFFER_BYTES);
}

/** No read or write may still use the buffer. A buffer that is never returned is just garbage. */
export function returnJobBuffer(buffer: Buffer): void {
  if (kept.length < KEPT_BUFFERS_MAX) kept.push(buffer);
}
