// Repairs corruption on the disk of this node. Each slot that a damaged file spans takes the first
// of these ways that applies. It then abandons the file, which is deleted with its last slot.
//
//   1. An empty or unneeded slot is dropped.
//   2. If the damaged tables are readable in the slot, their entries are written again.
//   3. If the intact files add up to the slot's digest, the damaged files held nothing of it.
//   4. The slot keeps the entries that are certain or that another replica confirms
//      (slot-survey.ts), and is rebuilt. The result is that of a drop after which these entries
//      have already been fetched, so no older version or purged key shows through.
//   5. If nothing would stay, or step 4 cannot finish, the slot is dropped and rebuilt.
//
// Steps 2 and 3 lose nothing and need no other replica. Steps 4 and 5 are taken only if no readable
// data is lost as a result. One of these conditions must hold (restorable-slot.ts):
//
//   - Another primary can list exactly what was ever written to this copy. Its digest proves
//     this, because corruption does not change the digest that this node keeps in memory.
//   - All other primaries that serve reads can list the slot, none of them is rebuilding it, and
//     they have received everything that is readable here. This covers slots whose digests never
//     match: the other primaries have newer versions, or this node holds only hinted copies. If
//     an acknowledged write is unreadable here, another of its W copies exists elsewhere. Pending
//     replicas of a migration are ignored, because they are themselves waiting for this copy.
//
// In both cases this node first switches to a new actor, because it is about to forget writes of
// the current actor (own-actor.ts). Then, in one event-loop tick:
//
//   - the slot is durably marked as rebuilding, so this copy has no vote until it has been in sync
//     with all other replicas (rebuild-state.ts)
//   - the purge watermark of the slot is withdrawn, since it covers data that is about to go, and
//     purges on the slot fail
//   - the entries are removed, and the count and the digest of the slot are corrected
//
// Anti-entropy then fetches what is missing. The node's metadata records (hints, watermarks) need
// no replica, because they are rewritten from memory.
//
// After a restart, a table that has not been deleted is read again in all its slots, although their
// digests may exclude it. Steps 2 and 3 then count only if both succeed.
//
// If a second replica loses its disk while the corrupt copy differs from the third, neither
// condition holds, the two repairs block each other, and both nodes keep reporting the fault.

import { hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { sleep, type Timer } from '../../../base/host/host.ts';
import { ALL_SLOTS, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { ignoreCorruption, type KnownDamage } from '../../../parts/storage/engine.ts';
import type { Change, Digest } from '../../../parts/storage/engine-key.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { digestOfSlot, isEmptySlot, isSameDigest } from '../../protocol/key-digest.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { HINTS_KEYSPACE, PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { RemoteCopy, restorableDigest } from './restorable-slot.ts';
import { SlotSurvey } from './slot-survey.ts';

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
/** Maximum number of slots that are rebuilt together, after one switch to a new actor. */
const BATCH_SLOTS = 256;
/** The surveys of slots with this many keys end together, so that one record marks them all. */
const GROUP_KEYS = 4_096;
/** Maximum number of passes that reread the ranges written during the previous pass. */
const CATCH_UP_PASSES_MAX = 16;

export class CorruptionRepairer {
  /** Whether a consumer of changes needs the removals of the keyspace. */
  retainsRemovals: (keyspace: Keyspace) => boolean = () => false;
  /** Number of slots that were dropped, wholly or in part, in order to be rebuilt. */
  readonly counters = { slotsDropped: 0 };
  readonly #context: ReplicationContext;
  readonly #purges: OpenPurges;
  /** The slots that steps 2 and 3 could not repair. */
  readonly #incomplete = new Set<string>();
  /** The slots for which step 2 lacked disk space. */
  readonly #withoutRoom = new Set<string>();
  /** The slots that step 4 could not repair. */
  readonly #toDrop = new Set<string>();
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
    else for (const slots of [this.#incomplete, this.#withoutRoom, this.#toDrop]) slots.clear();
    if (!this.#isClosed) this.start();
  }

  async #repair(): Promise<void> {
    this.#retryIfRoom();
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

  /** Lets the slots that lacked disk space begin again, once there is enough. */
  #retryIfRoom(): void {
    const { engine } = this.#context;
    if (engine.condition().state !== 'open' || !engine.damage.hasRoomForValues) return;
    for (const name of this.#withoutRoom) this.#incomplete.delete(name);
    this.#withoutRoom.clear();
  }

  /** Repairs a keyspace. Returns whether it is free of corruption afterwards. */
  async #repairKeyspace(keyspace: Keyspace): Promise<boolean> {
    const { actor, engine, log } = this.#context;
    if (this.#unneededSlots(keyspace).length > 0) {
      const damage = await engine.damage.list();
      await actor.renewed();
      const unneeded = this.#unneededSlots(keyspace);
      this.#recordLostRemovals(keyspace, unneeded);
      dropSlots(this.#context, this.#purges, keyspace, unneeded, 'damage');
      this.#abandon(damage, keyspace, unneeded);
    }
    const unexamined = this.#corruptSlots(keyspace).filter((slot) => {
      return !this.#incomplete.has(nameOf(keyspace, slot));
    });
    for (const slots of this.#groupsOf(keyspace, unexamined)) {
      await this.#repairLocally(keyspace, slots);
    }
    const incomplete = this.#corruptSlots(keyspace).filter((slot) => {
      return this.#incomplete.has(nameOf(keyspace, slot));
    });
    const dropped = await this.#rebuildRestorable(keyspace, incomplete);
    if (dropped > 0) log.info('damaged slots dropped', { keyspace: keyspace.name, dropped });
    return this.#corruptSlots(keyspace).length === 0;
  }

  /** Repairs slots without other replicas (steps 2 and 3 in the file header). */
  async #repairLocally(keyspace: Keyspace, slots: readonly Slot[]): Promise<void> {
    const { clock, engine } = this.#context;
    await sleep(clock, 0);
    const damage = await engine.damage.list();
    const isSalvageEnough = !damage.hasValueFiles && !damage.mayBeHalfRepaired;
    const salvaged: Slot[] = [];
    const surveys: SlotSurvey[] = [];
    await fanOut(slots, CHECK_CONCURRENCY, async (slot) => {
      const at = { keyspace: keyspace.number, slot };
      const isSalvaged = await this.#salvage(keyspace, slot);
      if (isSalvaged && isSalvageEnough) salvaged.push(slot);
      else if (isSalvaged || !damage.mayBeHalfRepaired) {
        const survey = new SlotSurvey(this.#context, damage, at);
        if (await survey.read().catch(ignoreCorruption)) surveys.push(survey);
      }
    });
    await this.#whenCurrent(keyspace, surveys, (current) => {
      if (!engine.damage.isCurrent(damage)) return;
      const intact = current.filter(({ isIntact }) => isIntact).map(({ at }) => at.slot);
      this.#recordLostRemovals(keyspace, intact);
      for (const slot of slots) this.#incomplete.add(nameOf(keyspace, slot));
      this.#abandon(damage, keyspace, [...salvaged, ...intact]);
    });
  }

  /**
   * Rewrites the readable entries of the slot (step 2). Returns false if the disk is full; the
   * later steps still work then, because they write no values.
   */
  async #salvage(keyspace: Keyspace, slot: Slot): Promise<boolean> {
    const at = { keyspace: keyspace.number, slot };
    try {
      return !this.#isClosed && (await this.#context.engine.damage.salvage(at));
    } catch (error) {
      if (!hasCode(error, 'DISK_FULL')) throw error;
      this.#withoutRoom.add(nameOf(keyspace, slot));
      return false;
    }
  }

  /** Takes step 4 for slots that the other replicas can restore. Returns how many it repaired. */
  async #keepConfirmed(keyspace: Keyspace, slots: readonly Slot[], checked: KnownDamage) {
    const { engine, rebuild, syncPoints, view, watermarks } = this.#context;
    // Entries of a file that was found later may be newer than the renewal of the actor.
    const damage = await engine.damage.list();
    if (!damage.files.isSubsetOf(checked.files)) return 0;
    const surveys: SlotSurvey[] = [];
    await fanOut(slots, CHECK_CONCURRENCY, async (slot) => {
      const at = { keyspace: keyspace.number, slot };
      const witness = view.primaries(keyspace, slot).find((member) => {
        return member !== view.self && view.isAlive(member);
      });
      if (witness === undefined) return;
      const survey = new SlotSurvey(this.#context, damage, at);
      const copy = new RemoteCopy(this.#context, witness, at);
      if (await survey.read(copy).catch(ignoreCorruption)) surveys.push(survey);
    });
    let repaired = 0;
    await this.#whenCurrent(keyspace, surveys, (current) => {
      if (!engine.damage.isCurrent(damage)) return;
      const kept = current.filter(({ isWorthKeeping }) => isWorthKeeping);
      const keptSlots = kept.map(({ at }) => at.slot);
      for (const slot of slots) {
        if (!keptSlots.includes(slot)) this.#toDrop.add(nameOf(keyspace, slot));
      }
      if (kept.length === 0) return;
      rebuild.begin(keyspace, keptSlots);
      this.#recordLostRemovals(keyspace, keptSlots);
      for (const { at } of kept) {
        this.#purges.leave(at);
        watermarks.lower(at);
      }
      const corrections = kept.flatMap((survey) => survey.corrections());
      this.#abandon(damage, keyspace, keptSlots, corrections);
      syncPoints.forget(keyspace.number, SlotSet.of(keptSlots));
      repaired = kept.length;
      this.counters.slotsDropped += repaired;
    });
    return repaired;
  }

  /** Calls `act` with the surveys that are current, and in whose slots no write is running. */
  async #whenCurrent(
    { number }: Keyspace,
    surveys: readonly SlotSurvey[],
    act: (current: readonly SlotSurvey[]) => void,
  ): Promise<void> {
    const { clock, replica } = this.#context;
    const readable = new Set(surveys);
    for (let pass = 0; !this.#isClosed; pass++) {
      const locked = replica.writtenSlots.lockedSlots(number);
      const current = [...readable].filter((each) => each.isCurrent() && !locked.has(each.at.slot));
      if (current.length === readable.size || pass === CATCH_UP_PASSES_MAX) return act(current);
      await sleep(clock, 1);
      for (const survey of readable) {
        if (survey.isCurrent()) continue;
        const caughtUp = survey.catchUp().then(() => true);
        if (!(await caughtUp.catch(ignoreCorruption))) readable.delete(survey);
      }
    }
  }

  /** Divides the slots into groups of one slot, or of about GROUP_KEYS keys. */
  *#groupsOf({ number }: Keyspace, slots: readonly Slot[]): Generator<Slot[], void> {
    let group: Slot[] = [];
    let keys = 0;
    for (const [index, slot] of slots.entries()) {
      group.push(slot);
      keys += this.#context.engine.countOf(number, slot);
      if (keys < GROUP_KEYS && group.length < BATCH_SLOTS && index < slots.length - 1) continue;
      if (this.#isClosed) return;
      yield group;
      group = [];
      keys = 0;
    }
  }

  #abandon(
    damage: KnownDamage,
    keyspace: Keyspace,
    slots: readonly Slot[],
    corrections: readonly Change[] = [],
  ): void {
    if (slots.length === 0 || this.#isClosed) return;
    this.#context.replica.slots.abandon(keyspace.number, slots, { damage, corrections });
    for (const slot of slots) {
      this.#incomplete.delete(nameOf(keyspace, slot));
      this.#toDrop.delete(nameOf(keyspace, slot));
    }
  }

  /** The removals that a damaged table has retained do not come back from other replicas. */
  #recordLostRemovals(keyspace: Keyspace, slots: readonly Slot[]): void {
    const { rollback, view } = this.#context;
    const isHeld = (slot: Slot) => view.replicas(keyspace, slot).includes(view.self);
    if (this.retainsRemovals(keyspace) && slots.some(isHeld)) rollback.invalidatePositions();
  }

  #corruptSlots({ number }: Keyspace): Slot[] {
    return [...this.#context.engine.damagedSlots(number)];
  }

  /** Takes steps 4 and 5 for the slots that other replicas can restore. Returns their number. */
  async #rebuildRestorable(keyspace: Keyspace, all: readonly Slot[]): Promise<number> {
    const { actor, engine, view } = this.#context;
    let rebuilt = 0;
    for (let i = 0; i < all.length && !this.#isClosed; i += BATCH_SLOTS) {
      const some = all.slice(i, i + BATCH_SLOTS);
      const damage = await engine.damage.list();
      const restorable = await fanOut(some, CHECK_CONCURRENCY, (slot) => {
        return restorableDigest(this.#context, { keyspace: keyspace.number, slot });
      });
      if (restorable.every((digest) => digest === undefined)) continue;
      await actor.renewed();
      const mustDrop = (slot: Slot) => {
        const isHeld = view.replicas(keyspace, slot).includes(view.self);
        return !isHeld || this.#toDrop.has(nameOf(keyspace, slot));
      };
      const toKeep = some.filter((slot, index) => restorable[index] && !mustDrop(slot));
      for (const slots of this.#groupsOf(keyspace, toKeep)) {
        rebuilt += await this.#keepConfirmed(keyspace, slots, damage);
      }
      const slots = some.filter((slot, index) => {
        return mustDrop(slot) && this.#isUnchanged(keyspace, slot, restorable[index]);
      });
      this.#dropToRebuild(keyspace, slots);
      this.#abandon(damage, keyspace, slots);
      rebuilt += slots.length;
    }
    return rebuilt;
  }

  /**
   * Returns the corrupt slots that are empty, or that this node neither replicates nor keeps for
   * hints.
   */
  #unneededSlots(keyspace: Keyspace): Slot[] {
    const { engine, hints, replica, view } = this.#context;
    const lockedSlots = replica.writtenSlots.lockedSlots(keyspace.number);
    return this.#corruptSlots(keyspace).filter((slot) => {
      if (lockedSlots.has(slot)) return false;
      if (isEmptySlot(engine, { keyspace: keyspace.number, slot })) return true;
      return hints.isEmpty && !view.replicas(keyspace, slot).includes(view.self);
    });
  }

  /**
   * Whether the copy still has the digest that was checked, and no write to the slot is running.
   */
  #isUnchanged({ number: keyspace }: Keyspace, slot: Slot, copy: Digest | undefined): boolean {
    const { engine, replica } = this.#context;
    const digest = digestOfSlot(engine, { keyspace, slot });
    if (copy === undefined || !isSameDigest(copy, digest)) return false;
    return !replica.writtenSlots.lockedSlots(keyspace).has(slot);
  }

  #dropToRebuild(keyspace: Keyspace, slots: readonly Slot[]): void {
    if (slots.length === 0 || this.#isClosed) return;
    this.#context.rebuild.begin(keyspace, slots);
    dropSlots(this.#context, this.#purges, keyspace, slots, 'damage');
    this.counters.slotsDropped += slots.length;
  }

  /** Rewrites the node's metadata records (watermarks, dead slots, rebuild state) from memory. */
  #rewriteMetadata(): void {
    const { dead, engine, fieldExpirer, watermarks, log, logs, rebuild, rollback } = this.#context;
    if (engine.damagedSlots(PURGE_KEYSPACE).size === 0) return;
    const owners = [
      watermarks,
      dead,
      fieldExpirer,
      rebuild,
      logs,
      rollback,
      this.#context.syncPoints,
    ];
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
      await this.#rebuildRestorable(each, this.#slotsHeldForOtherNodes(each));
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
    const { engine, replica, view } = this.#context;
    const lockedSlots = replica.writtenSlots.lockedSlots(keyspace.number);
    const slots: Slot[] = [];
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      if (view.replicas(keyspace, slot).includes(view.self)) continue;
      const isEmpty = isEmptySlot(engine, { keyspace: keyspace.number, slot });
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
  { engine, replica, syncPoints, watermarks }: ReplicationContext,
  purges: OpenPurges,
  { number: keyspace }: Keyspace,
  slots: readonly Slot[],
  source: 'damage' | 'release',
): void {
  for (const slot of slots) {
    purges.leave({ keyspace, slot });
    // Dropping an empty copy loses nothing, and the copy is not rebuilt. Keep its watermark, which
    // may be the only trace of a delete that this node acknowledged.
    const isEmpty = isEmptySlot(engine, { keyspace, slot });
    if (source === 'release' || !isEmpty) watermarks.lower({ keyspace, slot });
  }
  if (slots.length === 0) return;
  const dropped = SlotSet.of(slots);
  replica.slots.drop(keyspace, dropped, source);
  syncPoints.forget(keyspace, dropped);
}

function nameOf({ number }: Keyspace, slot: Slot): string {
  return `${number} ${slot}`;
}
