// Recognizes the forwarded writes that the network has delivered twice.

/**
 * Minimum number of remembered ids. Duplicates arrive within milliseconds; this many writes take
 * longer.
 */
const REMEMBERED_MIN = 32_768;

/**
 * Remembers recent request ids, so that a write whose frame the network delivers twice is executed
 * once. Ids start at a random number each time a node starts, so a restarted node does not repeat
 * old ids.
 */
export class RequestDeduplicator {
  /**
   * Two generations of request ids; each entry encodes the sender and the id in one number. When
   * the later set is full, it replaces the earlier set, because repeatedly removing the first
   * element of a Set gets ever slower.
   */
  #later = new Set<number>();
  #earlier = new Set<number>();

  /** Whether request `id` (32 bits) from `sender` has arrived for the first time. */
  isFirst(sender: number, id: number): boolean {
    const name = sender * 2 ** 32 + id;
    if (this.#later.has(name) || this.#earlier.has(name)) return false;
    if (this.#later.size === REMEMBERED_MIN) {
      this.#earlier = this.#later;
      this.#later = new Set();
    }
    this.#later.add(name);
    return true;
  }
}
