// The collections that a backup is reading from this leader. A backup takes many batches, and must
// see a collection as it was at one position. So before a frozen page is first overwritten, it is
// copied to the same page number under the backup's token. The sweeper frees these copies
// afterwards.
//
// Freezes end with the term. The backup then begins that collection again.
//
// The change feed reads collections in the same way. A backup needs freezes only with
// --no-snapshot.

import type { Clock } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';

export interface Freeze {
  readonly token: number;
  readonly slot: Slot;
  readonly id: CollectionId;
  /** The position at which the collection had this value. */
  readonly position: number;
  readonly value: ChunkValue;
}

const NONE: readonly Freeze[] = [];

export class Freezes {
  readonly #clock: Clock;
  readonly #byToken = new Map<number, { readonly freeze: Freeze; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#byToken.size === 0;
  }

  /** Begins a freeze, or changes the time for which it lasts. */
  keep(freeze: Freeze, forMs: number): void {
    this.#byToken.set(freeze.token, { freeze, untilMs: this.#clock.monotonicMs() + forMs });
  }

  /** Ends the freezes of a collection. The backup then begins it again. */
  end(slot: Slot, id: CollectionId): void {
    for (const { token } of this.of(slot, id)) this.#byToken.delete(token);
  }

  withToken(token: number): Freeze | undefined {
    return this.#active().find((freeze) => freeze.token === token);
  }

  of(slot: Slot, id: CollectionId): readonly Freeze[] {
    if (this.#byToken.size === 0) return NONE;
    return this.#active().filter((freeze) => freeze.slot === slot && freeze.id === id);
  }

  /** An ended freeze is forgotten, so that it cannot be continued after it has missed a write. */
  #active(): Freeze[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [token, { untilMs }] of this.#byToken)
      if (untilMs <= nowMs) this.#byToken.delete(token);
    return Array.from(this.#byToken.values(), ({ freeze }) => freeze);
  }
}
