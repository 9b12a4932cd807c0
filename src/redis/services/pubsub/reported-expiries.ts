// Recognizes the second report of an expiry. Two primaries report the same keys while a cut link
// makes one of them take the other for dead.

import type { Message, Publication } from './publication.ts';

/**
 * Expiries remembered per generation. A node reports far fewer in the roughly 100 ms between two
 * reports of the same expiry.
 */
const GENERATION_SIZE = 16_384;

export class ReportedExpiries {
  #recent = new Set<string>();
  #earlier = new Set<string>();

  /** Records the event of an expiry. Returns false if the same event has arrived before. */
  add({ message, ranks: [expired] }: Publication): boolean {
    if (message === undefined || expired === undefined) return true;
    const { originNode, originTime, time } = expired.rank;
    const name = `${expired.keyId} ${originTime} ${originNode} ${time} ${prefixOf(message)}`;
    if (this.#recent.has(name) || this.#earlier.has(name)) return false;
    if (this.#recent.size === GENERATION_SIZE) {
      this.#earlier = this.#recent;
      this.#recent = new Set();
    }
    this.#recent.add(name);
    return true;
  }
}

/** Returns `__keyspace` or `__keyevent`, because an expiry is published on both channels. */
function prefixOf({ channel }: Message): string {
  return channel.toString('latin1', 0, '__keyspace'.length);
}
