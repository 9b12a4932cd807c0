// Repairs corruption on the disk of this node: a slot with unreadable data is dropped and rebuilt
// from the other replicas. The whole slot is dropped, because it is unknown which keys the
// unreadable part held, and because the digest of the slot still includes them.
//
// A slot is dropped only if no readable data is lost as a result. One of these conditions must
// hold (restorable-slot.ts):
//
//   1. Another primary can list exactly what was ever written to this copy. Its digest proves
//      this, because corruption does not change the digest that this node keeps in memory.
//   2. All other primaries that serve reads can list the slot, none of them is rebuilding it, and
//      they have received everything that is readable here. This covers slots whose digests never
//      match: the other primaries have newer versions, or this node holds only hinted copies. If
//      an acknowledged write is unreadable here, another of its W copies exists elsewhere. Pending
//      replicas of a migration are ignored, because they are themselves waiting for this copy.
//
// In both cases this node first switches to a new actor, because the slot that it is about to drop
// contains writes of the current actor (own-actor.ts). Then, in one event-loop tick:
//
//   - the purge watermark of the slot is withdrawn, since it covers data that is about to go, and
//     purges on the slot fail
//   - the slot is durably marked as rebuilding, so this copy has no vote until it has been in sync
//     with all other replicas (rebuild-state.ts)
//   - the slot is dropped; the damaged file is deleted with the last slot that it contains
//
// Anti-entropy then fetches the data. The node's metadata records (hints, watermarks) need no
// replica, because they are rewritten from memory.
//
// Intact entries are fetched again too: the whole keyspace for a newly flushed table. If a second
// replica loses its disk while the corrupt copy differs from the third, neither condition holds,
// the two repairs block each other, and both nodes keep reporting the fault.

import { KvorumError, messageOf } from '../../base/errors.ts';
import { fanOut } from '../../base/fan-out.ts';
import { ALL_SLOTS, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { Timer } from '../../host/host.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { Digest } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { HINTS_KEYSPACE } from '../replica/hint-store.ts';
import { digestOfCopy, EMPTY_DIGEST, isSame, restorableDigest } from './restorable-slot.ts';

/** This node's part in the purges (tombstone-gc/purge-member.ts). */
export interface OpenPurges {
  /** Leaves the purge of a slot whose data has been dropped. */
  leave(at: SlotAt): void;
}

/** Interval between checks for corruption. */
const CHECK_INTERVAL_MS = 1_000;
/**
 * Number of slots checked concurrently. Each check makes another node read its copy of the slot.
 */
const CHECK_CONCURRENCY = 8;
/** Number of slots dropped together, so that one record marks them all as rebuilding. */
const DROP_BATCH_SLOTS = 256;
const NO_FILES: ReadonlySet<string> = new Set();

export class CorruptionRepairer {
  /** Whether a consumer of changes needs the removals of the keyspace. */
  retainsRemovals: (keyspace: Keyspace) => boolean = () => false;
  /** Number of slots dropped in order to be rebuilt. */
  readonly counters = { slotsDropped: 0 };
  readonly #context: ReplicationContext;
  readonly #purges: OpenPurges;
  /**
   * Maps each dropped slot to the files that were corrupt when it was dropped. New data of the slot
   * is never written to these files, but a table with new data may still refer to them because of
   * another slot. Without this record such a slot would be dropped repeatedly.
   */
  readonly #dropped = new Map<string, ReadonlySet<string>>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(context: ReplicationContext, purges: OpenPurges) {
    this.#context = context;
    this.#purges = purges;
  }

  start(): void {
    this.#timer = this.#context.clock.about(CHECK_INTERVAL_MS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    if (this.#context.engine.condition().isDamaged) await this.#repair();
    else this.#dropped.clear();
    if (!this.#isClosed) this.start();
  }

  async #repair(): Promise<void> {
    try {
      let isRepaired = true;
      for (const keyspace of this.#context.view.keyspaces) {
        if (!(await this.#repairKeyspace(keyspace))) isRepaired = false;
      }
      if (isRepaired && !this.#isClosed) this.#rewriteMetadata();
      if (isRepaired && !this.#isClosed) await this.#repairHints();
    } catch (error) {
      // If the repair cannot write, the disk also rejects other writes, which report the failure.
      if (!(error instanceof KvorumError)) throw error;
      this.#context.log.warn('damage not healed', { why: messageOf(error) });
    }
  }

  /** Repairs a keyspace. Returns whether it is free of corruption afterwards. */
  async #repairKeyspace(keyspace: Keyspace): Promise<boolean> {
    const { actor, engine, log } = this.#context;
    const files = new Set(engine.stats().damaged.map(({ file }) => file));
    if (this.#unneededSlots(keyspace, files).length > 0) {
      await actor.renewed();
      const unneeded = this.#unneededSlots(keyspace, files);
      this.#recordLostRemovals(keyspace, unneeded);
      dropSlots(this.#context, this.#purges, keyspace, unneeded);
      this.#recordDropped(keyspace, unneeded, files);
    }
    const damaged = this.#corruptSlots(keyspace, files);
    const dropped = await this.#dropRestorable(keyspace, damaged, files);
    if (dropped > 0) log.info('damaged slots dropped', { keyspace: keyspace.name, dropped });
    return damaged.length === dropped;
  }

  /** An empty slot is not rebuilt, so its retained removals do not come back after its drop. */
  #recordLostRemovals(keyspace: Keyspace, slots: readonly Slot[]): void {
    const { rollback, view } = this.#context;
    const isHeld = (slot: Slot) => view.holders(keyspace, slot).includes(view.self);
    if (this.retainsRemovals(keyspace) && slots.some(isHeld)) rollback.invalidatePositions();
  }

  /** Returns the corrupt slots, except for slots already dropped since `files` became corrupt. */
  #corruptSlots(keyspace: Keyspace, files: ReadonlySet<string>): Slot[] {
    return [...this.#context.engine.damagedSlots(keyspace.number)].filter((slot) => {
      return !this.#dropped.get(nameOf(keyspace, slot))?.isSupersetOf(files);
    });
  }

  #recordDropped(keyspace: Keyspace, slots: readonly Slot[], files: ReadonlySet<string>): void {
    for (const slot of slots) this.#dropped.set(nameOf(keyspace, slot), files);
  }

  /** Drops the slots that the other replicas can restore, and returns their number. */
  async #dropRestorable(
    keyspace: Keyspace,
    all: readonly Slot[],
    files: ReadonlySet<string>,
  ): Promise<number> {
    let dropped = 0;
    for (let i = 0; i < all.length && !this.#isClosed; i += DROP_BATCH_SLOTS) {
      const some = all.slice(i, i + DROP_BATCH_SLOTS);
      const restorable = await fanOut(some, CHECK_CONCURRENCY, (slot) => {
        return restorableDigest(this.#context, { keyspace: keyspace.number, slot });
      });
      if (restorable.every((digest) => digest === undefined)) continue;
      await this.#context.actor.renewed();
      const slots = some.filter((slot, index) =>
        this.#isUnchanged(keyspace, slot, restorable[index]),
      );
      this.#dropToRebuild(keyspace, slots);
      this.#recordDropped(keyspace, slots, files);
      dropped += slots.length;
    }
    return dropped;
  }

  /**
   * Returns the corrupt slots that are empty, or that this node neither replicates nor keeps for
   * hints.
   */
  #unneededSlots(keyspace: Keyspace, files: ReadonlySet<string>): Slot[] {
    const { hints, replica, view } = this.#context;
    const lockedSlots = replica.writtenSlots.lockedSlots(keyspace.number);
    return this.#corruptSlots(keyspace, files).filter((slot) => {
      if (lockedSlots.has(slot)) return false;
      if (isSame(this.#digestOf({ keyspace: keyspace.number, slot }), EMPTY_DIGEST)) return true;
      return hints.isEmpty && !view.holders(keyspace, slot).includes(view.self);
    });
  }

  /**
   * Whether the copy still has the digest that was checked, and no write to the slot is running.
   */
  #isUnchanged({ number: keyspace }: Keyspace, slot: Slot, copy: Digest | undefined): boolean {
    if (copy === undefined || !isSame(copy, this.#digestOf({ keyspace, slot }))) return false;
    return !this.#context.replica.writtenSlots.lockedSlots(keyspace).has(slot);
  }

  #dropToRebuild(keyspace: Keyspace, slots: readonly Slot[]): void {
    if (slots.length === 0 || this.#isClosed) return;
    this.#context.rebuild.begin(keyspace, slots);
    dropSlots(this.#context, this.#purges, keyspace, slots);
    this.counters.slotsDropped += slots.length;
  }

  #digestOf(at: SlotAt): Digest {
    return digestOfCopy(this.#context.engine, at);
  }

  /** Rewrites the node's metadata records (watermarks, dead slots, rebuild state) from memory. */
  #rewriteMetadata(): void {
    const { dead, engine, fieldExpirer, watermarks, log, logs, rebuild, rollback } = this.#context;
    if (engine.damagedSlots(PURGE_KEYSPACE).size === 0) return;
    const owners = [watermarks, dead, fieldExpirer, rebuild, logs, rollback];
    const records = owners.flatMap((each) => each.records());
    engine.replace({ keyspace: PURGE_KEYSPACE, ...ALL_SLOTS }, records);
    log.info('watermarks written anew');
  }

  /**
   * Repairs corrupt hints. Without readable hints it is unknown which copy is kept for which node.
   * Every slot that this node keeps only for other nodes is therefore handed back to its primaries,
   * and then all hints are dropped. Anti-entropy delivers whatever else the hint targets are
   * missing, so all targets must be alive.
   */
  async #repairHints(): Promise<void> {
    const { engine, hints, log, view } = this.#context;
    const { keyspaces } = view;
    if (engine.damagedSlots(HINTS_KEYSPACE).size === 0) return;
    for (const each of keyspaces) {
      await this.#dropRestorable(each, this.#slotsHeldForOtherNodes(each), NO_FILES);
    }
    const isKept = keyspaces.some((keyspace) => this.#slotsHeldForOtherNodes(keyspace).length > 0);
    const targets = [...hints.pending.keys()].map((number) => view.memberNumbered(number));
    const areAllAlive = targets.every((member) => member === undefined || view.isAlive(member));
    if (isKept || !areAllAlive || this.#isClosed) return;
    engine.drop({ keyspace: HINTS_KEYSPACE, ...ALL_SLOTS });
    hints.forget();
    log.info('damaged hints dropped');
  }

  /**
   * Returns the slots that this node does not replicate but has data for, or is about to write to.
   */
  #slotsHeldForOtherNodes(keyspace: Keyspace): Slot[] {
    const { replica, view } = this.#context;
    const lockedSlots = replica.writtenSlots.lockedSlots(keyspace.number);
    const slots: Slot[] = [];
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      if (view.holders(keyspace, slot).includes(view.self)) continue;
      const isEmpty = isSame(this.#digestOf({ keyspace: keyspace.number, slot }), EMPTY_DIGEST);
      if (!isEmpty || lockedSlots.has(slot)) slots.push(slot);
    }
    return slots;
  }
}

/**
 * Drops slots from this node. The node must have switched to a new actor since the last write to
 * these slots.
 */
export function dropSlots(
  { dead, engine, expiring, watermarks }: ReplicationContext,
  purges: OpenPurges,
  { number: keyspace }: Keyspace,
  slots: readonly Slot[],
  how: 'drop' | 'giveUp' = 'drop',
): void {
  for (const slot of slots) {
    purges.leave({ keyspace, slot });
    // Dropping an empty copy loses nothing, and the copy is not rebuilt. Keep its watermark, which
    // may be the only trace of a delete that this node acknowledged.
    const isEmpty = isSame(digestOfCopy(engine, { keyspace, slot }), EMPTY_DIGEST);
    if (how === 'giveUp' || !isEmpty) watermarks.lower({ keyspace, slot });
    dead.clear({ keyspace, slot });
  }
  if (slots.length === 0) return;
  const spans = SlotSet.of(slots).spans();
  engine[how](...spans.map((span) => ({ keyspace, ...span })));
  expiring.recount(keyspace);
}

function nameOf({ number }: Keyspace, slot: Slot): string {
  return `${number} ${slot}`;
}
