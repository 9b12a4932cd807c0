// Remembers the blocks that have recently missed the page cache. The first miss of a block is read
// directly (direct-reads.ts), and a repeated miss through the page cache. So hot blocks, and data
// that fits, still get into the page cache, and blocks that would never be hit there do not.
//
// It is a table of one-byte fingerprints, in which a miss overwrites an older miss.

const PAGE_BYTES = 4096;
/**
 * The table has an entry for each page of this share of the memory. So at least that share of the
 * misses is repeated if the data fits, and few are if the data is many times larger.
 */
const MEMORY_SHARE = 1 / 4;
const ENTRIES_MAX = 4 * 1024 * 1024;

export class RecentMisses {
  readonly #fingerprints: Uint8Array;

  /** `memoryBytes` is the memory of the machine or container. */
  constructor(memoryBytes: number) {
    const entries = Math.ceil((memoryBytes * MEMORY_SHARE) / PAGE_BYTES);
    this.#fingerprints = new Uint8Array(Math.min(entries, ENTRIES_MAX));
  }

  /** Records a miss, and returns whether it repeats a miss. `file` is a hash of the file's name. */
  note(file: number, offset: number): boolean {
    const hash = mix(mix(file ^ Math.floor(offset / 2 ** 32)) ^ offset);
    const at = (hash >>> 0) % this.#fingerprints.length;
    const fingerprint = 1 + ((mix(hash ^ file) >>> 0) % 255);
    const isRepeated = this.#fingerprints[at] === fingerprint;
    this.#fingerprints[at] = fingerprint;
    return isRepeated;
  }
}

function mix(bits: number): number {
  const first = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
