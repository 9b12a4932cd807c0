// Erases the dead keys of slots whose watermarks have been raised. It reads the keys that the index
// lists as dead (dead-slots.ts), or sweeps the slot. Either way, each key is checked again when it
// is erased, and a key that stays returns to the index.

import { ByteReader } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { ScanRange } from '../../../parts/storage/engine.ts';
import { nodeNumberOf } from '../../causality/dot.ts';
import { readVersion } from '../../causality/object-format.ts';
import { LOG } from '../../causality/position.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import { deadFrom } from '../../causality/siblings.ts';
import { CUT_ACTOR, descends, EMPTY_VECTOR, mergeVectors } from '../../causality/version-vector.ts';
import { DYING_SCAN_LIMITS } from '../../local-data/entry-marks.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { DeadSlot, SlotIndex } from '../replica/expiry/dead-slots.ts';

export interface PurgeCounters {
  /** Number of watermarks raised, counted once per slot and purge. */
  watermarksRaised: number;
  /** Number of tombstones and expired values erased. */
  erased: number;
  /** Number of keys read while searching for dead data. */
  keysRead: number;
}

const NEVER = Number.POSITIVE_INFINITY;
/** Number of keys to process (about two milliseconds of work) in one turn of the budget. */
const STEP_KEYS = 500;
const DISK_READ_CONCURRENCY = 32;
/**
 * A sweep that reads at most this many keys for each dead key is followed by no rest. So sweeps
 * speed up as dead keys accumulate, and keep up with any rate of deletes and expiries.
 */
const KEYS_PER_DEAD_KEY = 4;

/** The state of erasing dead keys for one purge. */
interface ErasePass {
  /** Values that expire by this wall-clock time count as dead. */
  readonly nowMs: number;
  /** Number of keys processed since the last pause. */
  keys: number;
  /** Keys that are being read from disk. These promises never reject. */
  pending: Promise<void>[];
  /** The slots in which keys were erased, and the slots in which dead keys were left. */
  readonly progressed: Set<DeadSlot>;
  readonly blocked: Set<DeadSlot>;
  failure: unknown;
}

export class Eraser {
  readonly #context: ReplicationContext;
  readonly #counters: PurgeCounters;

  constructor(context: ReplicationContext, counters: PurgeCounters) {
    this.#context = context;
    this.#counters = counters;
  }

  /**
   * Erases the dead keys of the slots. Dead data written since the purge began is left to the next
   * purge. Never rejects.
   */
  async erase(slots: readonly SlotAt[], swept: ReadonlySet<Slot>, nowMs: number): Promise<void> {
    const { clock, dead, log } = this.#context;
    const sets = { progressed: new Set<DeadSlot>(), blocked: new Set<DeadSlot>() };
    const pass: ErasePass = { nowMs, keys: 0, pending: [], ...sets, failure: undefined };
    const flagged = slots.flatMap((at) => dead.at(at) ?? []).sort((a, b) => a.slot - b.slot);
    for (const slot of flagged) {
      slot.isErasing = true;
      slot.outsiders = EMPTY_VECTOR;
    }
    for (const slot of flagged) {
      if (swept.has(slot.slot)) continue;
      for (const key of slot.index.keys.takeDead(nowMs)) {
        this.#counters.keysRead += 1;
        if (this.#eraseKey(pass, slot, key)) await this.#pause(pass);
      }
    }
    await this.#sweepAll(
      pass,
      flagged.filter(({ slot }) => swept.has(slot)),
    );
    await Promise.all(pass.pending);
    for (const slot of flagged) {
      slot.isErasing = false;
      if (!pass.blocked.has(slot)) slot.purgedMs = clock.monotonicMs();
      dead.checkAt(slot, 0);
      slot.tries = pass.blocked.has(slot) && !pass.progressed.has(slot) ? slot.tries + 1 : 0;
    }
    // A warning is enough, because a disk that rejects these writes also rejects client writes,
    // which reports the problem.
    if (pass.failure !== undefined) {
      log.warn('deleted keys not erased', { why: messageOf(pass.failure) });
    }
  }

  async #sweepAll(pass: ErasePass, slots: readonly DeadSlot[]): Promise<void> {
    if (slots.length === 0) return;
    const { budget, clock, dead } = this.#context;
    const fromMs = clock.monotonicMs();
    const cost = { keys: 0, deadKeys: 0 };
    for (const slot of slots) {
      const found = dead.beginSweep(slot);
      try {
        await this.#sweep(pass, slot, found, cost);
      } catch (error) {
        pass.failure = error;
        pass.blocked.add(slot);
        found.unindexedFromMs = 0;
      }
      dead.endSweep(slot, found);
    }
    this.#counters.keysRead += cost.keys;
    const fruitless = Math.max(0, 1 - (KEYS_PER_DEAD_KEY * cost.deadKeys) / Math.max(1, cost.keys));
    budget.restAfter('key-search', fruitless * (clock.monotonicMs() - fromMs));
  }

  async #sweep(
    pass: ErasePass,
    slot: DeadSlot,
    found: SlotIndex,
    cost: { keys: number; deadKeys: number },
  ): Promise<void> {
    const { dead, engine } = this.#context;
    const { keyspace } = slot;
    let range: ScanRange | undefined = { keyspace, fromSlot: slot.slot, toSlot: slot.slot };
    while (range !== undefined) {
      const portion = await engine.scan(range, DYING_SCAN_LIMITS);
      for (const { key, value } of portion.entries) {
        const fromMs = deadFrom(readVersion(new ByteReader(value)));
        if (fromMs <= pass.nowMs) {
          cost.deadKeys += 1;
          if (this.#eraseKey(pass, slot, key)) await this.#pause(pass);
        } else if (fromMs !== NEVER) dead.addTo(found, key, fromMs);
      }
      cost.keys += portion.entries.length;
      pass.keys += portion.entries.length + 1;
      if (pass.keys >= STEP_KEYS) await this.#pause(pass);
      range = portion.next;
    }
  }

  /** Begins to erase the key. Returns whether the caller must pause. */
  #eraseKey(pass: ErasePass, slot: DeadSlot, key: Buffer): boolean {
    const { dead, replica } = this.#context;
    const at = { keyspace: slot.keyspace, slot: slot.slot, key };
    // If the slot was dropped meanwhile, its flag and the key are both gone.
    const keep = (fromMs: number) => dead.at(slot) === slot && dead.note(at, fromMs);
    const count = (isErased: boolean) => {
      if (!isErased) return;
      this.#counters.erased += 1;
      pass.progressed.add(slot);
    };
    const fail = (error: unknown) => {
      pass.failure = error;
      pass.blocked.add(slot);
      keep(0);
    };
    try {
      const erasing = replica.erase(at, pass.nowMs, (object) => {
        const fromMs = deadFrom(object);
        if (fromMs !== NEVER) keep(fromMs);
        if (fromMs <= pass.nowMs) this.#noteBlocked(pass, slot, object);
      });
      if (erasing instanceof Promise) pass.pending.push(erasing.then(count, fail));
      else count(erasing);
    } catch (error) {
      fail(error);
    }
    pass.keys += 1;
    return pass.keys >= STEP_KEYS || pass.pending.length >= DISK_READ_CONCURRENCY;
  }

  /**
   * Records the dots in a dead object that the watermark does not cover and that come from
   * outsiders (nodes that are not primaries of the slot).
   */
  #noteBlocked(pass: ErasePass, slot: DeadSlot, { context }: ObjectVersion): void {
    const { view, watermarks } = this.#context;
    const watermark = watermarks.watermarkOf(slot);
    const primaries = view.primaries(view.keyspace(slot.keyspace, slot.slot), slot.slot);
    const outsiders = context.filter((entry) => {
      if (entry.actor === CUT_ACTOR || entry.actor === LOG || descends(watermark, [entry]))
        return false;
      return !primaries.some((member) => view.nodeNumber(member) === nodeNumberOf(entry.actor));
    });
    // The next purge can cover dots of primaries, so only outsiders are a reason to back off.
    if (outsiders.length === 0) return;
    slot.outsiders = mergeVectors(slot.outsiders, outsiders);
    pass.blocked.add(slot);
  }

  async #pause(pass: ErasePass): Promise<void> {
    await Promise.all(pass.pending.splice(0));
    if (pass.keys < STEP_KEYS) return;
    pass.keys = 0;
    await this.#context.budget.turn('sweep');
  }
}
