// Finds the keys of a slot that are due, when the index of expiring keys has no room for them. It
// knows the earliest time in each subrange of the slot (slot-subranges.ts). After one pass over the
// slot, an expiry therefore costs one portion, however many keys the slot has.
//
// Invariant: the time of a subrange is no later than any time noted for its keys since it was read.

import type { MaybePromise } from '../../../../base/maybe-promise.ts';
import {
  type Entry,
  isCorruption,
  type ScanLimits,
  type ScanPortion,
} from '../../../../parts/storage/engine.ts';
import { scanClientKeys } from '../../../local-data/client-keys.ts';
import {
  replaceSubranges,
  type Subrange,
  subrangeLimits,
  subrangeOf,
} from '../../../local-data/slot-subranges.ts';
import type { SlotAt } from '../../../protocol/addressing.ts';
import type { BaseContext } from '../base-context.ts';

interface TimedSubrange extends Subrange {
  dueMs: number;
}

type WantedEntries = Pick<ScanLimits, 'marks' | 'isPrefixEnough'>;

const NEVER = Number.POSITIVE_INFINITY;

export class ExpirySchedule {
  readonly #context: BaseContext;
  readonly #at: SlotAt;
  readonly #wanted: WantedEntries;
  #subranges: TimedSubrange[] = [{ after: undefined, dueMs: 0 }];
  /** Subranges whose keys are gone are never due. At this number, a new pass removes them. */
  #subrangesMax = NEVER;
  /** The notes since the current portion was requested, which the portion may not reflect. */
  #concurrent: { readonly key: Buffer; readonly dueMs: number }[] | undefined;

  constructor(context: BaseContext, at: SlotAt, wanted: WantedEntries) {
    this.#context = context;
    this.#at = at;
    this.#wanted = wanted;
  }

  /** A lower bound for the times of all keys. */
  get nextMs(): number {
    return this.#subranges.reduce((ms, { dueMs }) => Math.min(ms, dueMs), NEVER);
  }

  note(key: Buffer, dueMs: number): void {
    const subrange = subrangeOf(this.#subranges, key);
    subrange.dueMs = Math.min(subrange.dueMs, dueMs);
    this.#concurrent?.push({ key: Buffer.from(key), dueMs });
  }

  /**
   * Reads the subranges that are due at `nowMs`, in the order of their keys. `visit` must note the
   * keys that it needs to see again. Only one call may be in progress. Rejects if Engine.scan does.
   */
  async readDue(
    nowMs: number,
    visit: (entries: readonly Entry[]) => MaybePromise<void>,
  ): Promise<void> {
    const { budget } = this.#context;
    if (this.#subranges.length > this.#subrangesMax)
      this.#subranges = [{ after: undefined, dueMs: 0 }];
    const subranges = this.#subranges;
    const isFullPass = subranges.length === 1;
    for (let index = 0; index < subranges.length; index++) {
      const { after, dueMs } = subranges[index] as TimedSubrange;
      if (dueMs > nowMs) continue;
      const concurrent = (this.#concurrent = []);
      let portion: ScanPortion;
      try {
        portion = await this.#readPortion(after);
      } finally {
        this.#concurrent = undefined;
      }
      replaceSubranges(subranges, index, {
        subrange: { after, dueMs: NEVER },
        last: portion.next?.after,
      });
      for (const { key, dueMs: notedMs } of concurrent) this.note(key, notedMs);
      await visit(portion.entries);
      await budget.turn('expiry');
    }
    if (isFullPass) this.#subrangesMax = 4 * subranges.length;
  }

  async #readPortion(after: Buffer | undefined): Promise<ScanPortion> {
    const { engine } = this.#context;
    const { keyspace, slot } = this.#at;
    const range = { keyspace, fromSlot: slot, toSlot: slot, after };
    const limits = { ...subrangeLimits(engine, this.#at), ...this.#wanted };
    try {
      return await scanClientKeys(engine, range, limits);
    } catch (error) {
      // The slot is scanned again after its repair.
      if (!isCorruption(error)) throw error;
      return await scanClientKeys(engine, range, { ...limits, skipsCorrupt: true });
    }
  }
}
