// Keeps the table sources of the last few scans between their portions. The next portion then goes
// on with the blocks that were read ahead, so a long scan reads each block once. Tables never
// change, so the sources are valid for as long as their view (layered-view.ts) is. A scan whose
// sources are gone starts new sources, with the same result.

import type { ScanLimits, ScanRange } from './engine.ts';
import type { TableEntries } from './scan-merge.ts';

/** Enough for a backup, a repair and two listings. Each holds about READ_AHEAD_BYTES. */
const SCANS_MAX = 4;

export class PausedScans {
  /** In the order of their pauses. */
  readonly #sources = new Map<string, readonly TableEntries[]>();

  /** `next` is the range of the next portion, and the sources must stand at its start. */
  pause(next: ScanRange, limits: ScanLimits, sources: readonly TableEntries[]): void {
    this.#sources.set(nameScan(next, limits), sources);
    if (this.#sources.size <= SCANS_MAX) return;
    const [oldest] = this.#sources.keys();
    this.#sources.delete(oldest as string);
  }

  /** Hands over the sources of the scan that has paused before this range, if there is any. */
  resume(range: ScanRange, limits: ScanLimits): readonly TableEntries[] | undefined {
    if (range.after === undefined || this.#sources.size === 0) return undefined;
    const name = nameScan(range, limits);
    const sources = this.#sources.get(name);
    this.#sources.delete(name);
    return sources;
  }
}

/** The name has everything that decides which entries the sources yield, and how they read. */
function nameScan(
  { keyspace, fromSlot, toSlot, after }: ScanRange,
  { changedSince, isSinglePass, marks, prefix }: ScanLimits,
): string {
  const options = `${changedSince} ${isSinglePass} ${marks} ${prefix?.toString('hex')}`;
  return `${keyspace} ${fromSlot} ${toSlot} ${options} ${after?.toString('latin1')}`;
}
