// Finds the keys of a slot that are due, when the index of expiring keys has no room for them. It
// knows the earliest time in each segment of the slot (slot-segments.ts). After one pass over the
// slot, an expiry therefore costs one portion, however many keys the slot has.
//
// Invariant: the time of a segment is no later than any time noted for its keys since it was read.

import {
  type Entry,
  isCorruption,
  type ScanLimits,
  type ScanPortion,
} from '../../../../parts/storage/engine.ts';
import type { SlotAt } from '../../../protocol/addressing.ts';
import type { BaseContext } from '../base-context.ts';
import { scanClientKeys } from '../client-keys.ts';
import { replaceSegments, type Segment, segmentLimits, segmentOf } from '../slot-segments.ts';

interface TimedSegment extends Segment {
  dueMs: number;
}

type WantedEntries = Pick<ScanLimits, 'marks' | 'isPrefixEnough'>;

const NEVER = Number.POSITIVE_INFINITY;

export class ExpirySchedule {
  readonly #context: BaseContext;
  readonly #at: SlotAt;
  readonly #wanted: WantedEntries;
  #segments: TimedSegment[] = [{ after: undefined, dueMs: 0 }];
  /** Segments whose keys are gone are never due. At this number, a new pass removes them. */
  #segmentsMax = NEVER;
  /** The notes since the current portion was requested, which the portion may not reflect. */
  #concurrent: { readonly key: Buffer; readonly dueMs: number }[] | undefined;

  constructor(context: BaseContext, at: SlotAt, wanted: WantedEntries) {
    this.#context = context;
    this.#at = at;
    this.#wanted = wanted;
  }

  /** A lower bound for the times of all keys. */
  get nextMs(): number {
    return this.#segments.reduce((ms, { dueMs }) => Math.min(ms, dueMs), NEVER);
  }

  note(key: Buffer, dueMs: number): void {
    const segment = segmentOf(this.#segments, key);
    segment.dueMs = Math.min(segment.dueMs, dueMs);
    this.#concurrent?.push({ key: Buffer.from(key), dueMs });
  }

  /**
   * Reads the segments that are due at `nowMs`, in the order of their keys. `visit` must note the
   * keys that it needs to see again. Only one call may be in progress. Rejects if Engine.scan does.
   */
  async readDue(nowMs: number, visit: (entries: readonly Entry[]) => void): Promise<void> {
    const { budget } = this.#context;
    if (this.#segments.length > this.#segmentsMax)
      this.#segments = [{ after: undefined, dueMs: 0 }];
    const segments = this.#segments;
    const isFullPass = segments.length === 1;
    for (let index = 0; index < segments.length; index++) {
      const { after, dueMs } = segments[index] as TimedSegment;
      if (dueMs > nowMs) continue;
      const concurrent = (this.#concurrent = []);
      let portion: ScanPortion;
      try {
        portion = await this.#readPortion(after);
      } finally {
        this.#concurrent = undefined;
      }
      replaceSegments(segments, index, {
        segment: { after, dueMs: NEVER },
        last: portion.next?.after,
      });
      for (const { key, dueMs: notedMs } of concurrent) this.note(key, notedMs);
      visit(portion.entries);
      await budget.turn('expiry');
    }
    if (isFullPass) this.#segmentsMax = 4 * segments.length;
  }

  async #readPortion(after: Buffer | undefined): Promise<ScanPortion> {
    const { engine } = this.#context;
    const { keyspace, slot } = this.#at;
    const range = { keyspace, fromSlot: slot, toSlot: slot, after };
    const limits = { ...segmentLimits(engine, this.#at), ...this.#wanted };
    try {
      return await scanClientKeys(engine, range, limits);
    } catch (error) {
      // The keys of a corrupt file are noted again when a repair rewrites them.
      if (!isCorruption(error)) throw error;
      return await scanClientKeys(engine, range, { ...limits, skipsCorrupt: true });
    }
  }
}
