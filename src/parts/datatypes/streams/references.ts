// Removes entries from a stream with regard to the consumer groups that refer to them. A group
// refers to an entry that is pending in it, or that it has not read yet.

import type { Steps } from '../steps.ts';
import { type ConsumerGroup, groupsOf } from './consumer-groups.ts';
import { MAX_ID, type StreamId } from './stream-id.ts';
import type { Stream, Trim } from './streams.ts';

/**
 * `keepref`: a removed entry stays pending. `delref`: it is acknowledged in all groups. `acked`: an
 * entry is removed only if no group refers to it.
 */
export type ReferencePolicy = 'keepref' | 'delref' | 'acked';

export function isReferencePolicy(option: string): option is ReferencePolicy {
  return option === 'keepref' || option === 'delref' || option === 'acked';
}

export class References {
  readonly #stream: Stream;
  readonly #policy: ReferencePolicy;
  readonly #groups: readonly ConsumerGroup[];
  /** The policy protects all entries above this id. */
  readonly #lastId: StreamId;

  constructor(stream: Stream, policy: ReferencePolicy) {
    this.#stream = stream;
    this.#policy = policy;
    this.#groups = policy === 'keepref' ? [] : groupsOf(stream);
    const readIds = policy === 'acked' ? this.#groups.map(({ position }) => position.lastId) : [];
    this.#lastId = readIds.toSorted((a, b) => Number(a - b))[0] ?? MAX_ID;
  }

  /** Returns whether an entry may be removed, and drops its references if the policy says so. */
  release(id: StreamId): boolean {
    if (this.#policy === 'acked') {
      return id <= this.#lastId && !this.#groups.some((group) => group.findPending(id));
    }
    for (const group of this.#groups) group.acknowledge(id);
    return true;
  }

  /** Returns the number of removed entries. Only `keepref` takes no time for each entry. */
  *trim(trim: Trim): Steps<number> {
    if (this.#policy === 'keepref') return this.#stream.trim(trim);
    const release = (id: StreamId) => this.release(id);
    return yield* this.#stream.trimEach(trim, { lastId: this.#lastId, release });
  }
}
