// Leads purges (purge.ts) for slots with deleted or expired keys. It collects the slots
// that are due, and starts one purge for each group with the same primaries. If a primary is down,
// or W fallbacks are, the slot waits indefinitely. The first primary of a slot leads the purge; the
// other primaries lead only if the first does not. Slots that wait are passed to the live index, so
// that scans skip their dead keys.

import { messageOf } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { findKeyspaceOf } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { SendRequest } from '../../protocol/peers.ts';
import type { DigestBaselines } from '../repair/digest-baselines.ts';
import type { LinkTurns } from '../repair/link-turns.ts';
import { SlotRepair } from '../repair/slot-repair.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { DeadSlot } from '../replica/expiry/dead-slots.ts';
import { findAwaitedFallbacks } from './fallback-survey.ts';
import { Purge, type PurgeDependencies, type PurgeTask } from './purge.ts';
import type { PurgeMember } from './purge-member.ts';
import { SWEEP_KEYS_MAX } from './purge-member.ts';

/** Number of checks for due slots per purge interval (`restMs`). */
const CHECKS_PER_INTERVAL = 10;
/**
 * Maximum number of concurrent purges. A purge mostly waits, and a slow purge must not delay the
 * others.
 */
const CONCURRENT_PURGES_MAX = 4;
/**
 * Maximum number of slots in a purge. At this size, each step keeps a node busy for one or two
 * milliseconds.
 */
const PURGE_SLOTS_MAX = 1_024;
/** Maximum number of slots in a purge while the disk is full and has little room for watermarks. */
const FULL_PURGE_SLOTS_MAX = 64;
/**
 * While the index of dead keys is nearly full, the purge interval is shortened to this fraction.
 */
const CROWDED_INTERVAL_SHARE = 1 / 5;
/**
 * Each purge that leaves only blocked keys behind doubles the slot's purge interval, up to a factor
 * of 16.
 */
const DOUBLINGS_MAX = 4;
/**
 * A slot keeps its flag for this many purge intervals after its last dead key, because a write that
 * needs a new flag is slower than other writes.
 */
const FLAG_INTERVALS = 12;
/** Maximum number of flags that one check removes. */
const FLAG_REMOVALS_MAX = 1_024;
/**
 * Number of purge intervals until the next check of a slot that cannot be purged yet, and the
 * maximum for any slot.
 */
const RETRY_INTERVALS = 1;
const CHECK_INTERVALS_MAX = 4;
/** A slot whose dead keys have waited for this many purge intervals gets a live index. */
const OVERDUE_INTERVALS = 2;
/**
 * Minimum number of dead or expiring keys per live key for a slot to get a live index. With fewer,
 * the index is not worth the scan that builds it.
 */
const DYING_RATIO_MIN = { blocked: 1 / 2, waiting: 4 };
/** Number of purge intervals between two updates of the live index. */
const INDEXING_INTERVALS = 1 / 2;
const LOG_INTERVAL_MS = 60_000;

interface CollectorOptions {
  readonly sendRequest: SendRequest;
  readonly member: PurgeMember;
  readonly baselines: DigestBaselines;
  readonly turns: LinkTurns;
  /**
   * The purge interval: milliseconds between the purges of a slot, so that one purge covers many
   * deletes.
   */
  readonly restMs: number;
}

/** The due slots that have the same primaries. */
interface DueSlotGroup extends PurgeTask {
  readonly slots: Slot[];
  readonly isSweep: boolean;
}

/** The clocks and the state of the disk at one check. */
interface CheckState {
  /** The monotonic time of the check. */
  readonly nowMs: number;
  readonly wallMs: number;
  readonly erasableMs: number;
  readonly isFull: boolean;
}

export class TombstoneCollector {
  readonly #context: ReplicationContext;
  readonly #options: CollectorOptions;
  readonly #window = new PacedWindow();
  readonly #dependencies: PurgeDependencies;
  /** The purges that are waiting to start. */
  #queue: DueSlotGroup[] = [];
  readonly #running = new Set<DueSlotGroup>();
  #timer: Timer | undefined;
  #isClosed = false;
  /** Whether some slots are due for a sweep that has not been scheduled yet. */
  #hasWaitingSweeps = false;
  #wasCrowded = false;
  /** When the next update of the live index is due; Infinity during an update. */
  #indexingDueMs = 0;
  #loggedAtMs = 0;
  #loggedErasedCount = 0;
  /** The members that have already been logged as blocking the purge. */
  #loggedMembers = new Set<MemberIndex>();

  constructor(context: ReplicationContext, options: CollectorOptions) {
    this.#context = context;
    this.#options = options;
    this.#dependencies = { ...options, context, repair: new SlotRepair(context, this.#window) };
  }

  start(): void {
    this.#checkLater(this.#options.restMs / CHECKS_PER_INTERVAL);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#window.close();
    this.#context.liveIndex.close();
  }

  /** Returns the number of slots that are waiting for each member that is down. */
  waiting(): Map<MemberIndex, number> {
    const { dead, view } = this.#context;
    const waiting = new Map<MemberIndex, number>();
    if (!this.#isAnyMemberMissing()) return waiting;
    const erasableMs = view.erasableMs();
    for (const slot of dead.all()) {
      const keyspace = slot.deadFromMs <= erasableMs ? findKeyspaceOf(view, slot) : undefined;
      if (keyspace === undefined) continue;
      for (const member of this.#findMissingMembers(keyspace, slot.slot)) {
        waiting.set(member, (waiting.get(member) ?? 0) + 1);
      }
    }
    return waiting;
  }

  /** Returns the members that are down, and without which the slot cannot be purged. */
  #findMissingMembers(keyspace: Keyspace, slot: Slot): MemberIndex[] {
    const { view } = this.#context;
    const canParticipate = (member: MemberIndex) => this.#canParticipate(member);
    const primaries = view.primaries(keyspace, slot).filter((member) => !canParticipate(member));
    return [...primaries, ...findAwaitedFallbacks(view, keyspace, slot, canParticipate)];
  }

  #isAnyMemberMissing(): boolean {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isPresent(member) && !this.#canParticipate(member)) return true;
    }
    return false;
  }

  #canParticipate(member: MemberIndex): boolean {
    const { view } = this.#context;
    return member === view.self || view.isAlive(member);
  }

  #checkLater(ms: number): void {
    this.#timer?.cancel();
    if (!this.#isClosed) this.#timer = this.#context.clock.about(ms, () => this.#check());
  }

  #check(): void {
    const { clock, dead } = this.#context;
    const nowMs = clock.monotonicMs();
    this.#logProgress(nowMs);
    dead.tick();
    if (nowMs >= this.#indexingDueMs) void this.#updateLiveIndex();
    try {
      if (this.#queue.length === 0) this.#queue = this.#duePurges();
    } catch (error) {
      this.#warn(error);
    }
    this.#startPurges();
    this.start();
  }

  async #updateLiveIndex(): Promise<void> {
    const { clock, dead, liveIndex } = this.#context;
    this.#indexingDueMs = Number.POSITIVE_INFINITY;
    try {
      // The index reads all keys of a slot, so it must not rely on the assumption of a start.
      for (const slot of this.#listUnpurgedSlots()) {
        if (slot.index.assumedCount > 0 && !this.#isClosed) await dead.checkAssumptions(slot);
      }
      const checked = this.#listUnpurgedSlots().filter(({ index }) => index.assumedCount === 0);
      await liveIndex.update(checked);
    } catch (error) {
      this.#warn(error);
    }
    this.#indexingDueMs = clock.monotonicMs() + INDEXING_INTERVALS * this.#options.restMs;
  }

  /**
   * Returns the slots whose purge is overdue, if their dead keys may be worth a scan. A slot that
   * only waits for its sweep, as in a large cache, needs far more dead keys than a blocked slot.
   */
  #listUnpurgedSlots(): DeadSlot[] {
    const { clock, dead, engine, liveIndex, view } = this.#context;
    const { restMs } = this.#options;
    const isOutage = this.#isAnyMemberMissing();
    const waitMs = restMs * (isOutage ? 1 : OVERDUE_INTERVALS);
    const nowMs = clock.monotonicMs();
    const wallMs = view.wallMs();
    return dead.all().filter(({ deadFromMs, index, keyspace, purgedMs, slot, triedMs }) => {
      if (Math.min(nowMs - purgedMs, wallMs - deadFromMs) < waitMs) return false;
      const hasFailedPurge = triedMs > purgedMs && nowMs - triedMs > restMs / 2;
      const isBlocked =
        isOutage || hasFailedPurge || liveIndex.spansOf(keyspace, slot) !== undefined;
      const ratio = isBlocked ? DYING_RATIO_MIN.blocked : DYING_RATIO_MIN.waiting;
      return index.count >= ratio * engine.countOf(keyspace, slot);
    });
  }

  #startPurges(): void {
    while (this.#running.size < CONCURRENT_PURGES_MAX && !this.#isClosed) {
      const group = this.#queue.shift();
      if (group === undefined) return;
      void this.#lead(group);
    }
  }

  async #lead(group: DueSlotGroup): Promise<void> {
    this.#running.add(group);
    try {
      if (group.isSweep) await this.#leadSweep(group);
      else await new Purge(this.#dependencies, group).run();
    } catch (error) {
      this.#warn(error);
    }
    this.#running.delete(group);
    this.#startPurges();
    if (group.isSweep && this.#hasWaitingSweeps && this.#maySweep) this.#checkLater(0);
  }

  /**
   * Leaves out the slots whose dead keys were only assumed at the start. Their raised watermarks
   * would tell restores and conditional writes that any absent key may have been deleted.
   */
  async #leadSweep(group: DueSlotGroup): Promise<void> {
    const { budget, clock, dead, view } = this.#context;
    const slots: Slot[] = [];
    let fruitlessMs = 0;
    for (const slot of group.slots) {
      const state = dead.at({ keyspace: group.keyspace.number, slot });
      if (state === undefined) continue;
      const fromMs = clock.monotonicMs();
      // After a failure the assumption stays, and the other slots are still purged.
      if (state.index.assumedCount > 0) {
        await dead.checkAssumptions(state).catch((error) => this.#warn(error));
      }
      if (this.#isClosed) return;
      if (state.deadFromMs <= view.wallMs()) slots.push(slot);
      else fruitlessMs += clock.monotonicMs() - fromMs;
    }
    if (slots.length > 0) await new Purge(this.#dependencies, { ...group, slots }).run();
    // A purge that began during the rest would sweep nothing.
    budget.restAfter('key-search', fruitlessMs);
  }

  /**
   * Logs a purge failure as a warning. That is enough, because a failing disk also fails writes,
   * which report the problem.
   */
  #warn(error: unknown): void {
    if (this.#isClosed) return;
    this.#context.log.warn('deleted keys not forgotten', { why: messageOf(error) });
  }

  get #maySweep(): boolean {
    if (this.#context.budget.restMs('key-search') > 0) return false;
    return ![...this.#running].some(({ isSweep }) => isSweep);
  }

  /**
   * Groups the due slots into purges and records them as tried. Throws the errors of Engine.write.
   */
  #duePurges(): DueSlotGroup[] {
    const { clock, engine, view } = this.#context;
    const isFull = engine.condition().state === 'disk-full';
    const nowMs = clock.monotonicMs();
    const wallMs = view.wallMs();
    const erasableMs = view.erasableMs();
    const due = this.#dueSlots({ nowMs, wallMs, erasableMs, isFull });
    const needsSweep = (slot: DeadSlot) => slot.index.unindexedFromMs <= erasableMs;
    const unindexed = due.filter(needsSweep);
    const maySweep = this.#maySweep;
    const swept = maySweep ? this.#nextToSweep(unindexed) : [];
    if (maySweep) this.#hasWaitingSweeps = false;
    if (swept.length < unindexed.length) this.#hasWaitingSweeps = true;
    const purges: DueSlotGroup[] = [];
    const filling = new Map<string, DueSlotGroup>();
    for (const slot of [...due.filter((each) => !needsSweep(each)), ...swept]) {
      const keyspace = view.keyspace(slot.keyspace, slot.slot);
      const primaries = view.primaries(keyspace, slot.slot);
      const isSweep = needsSweep(slot);
      const name = `${slot.keyspace} ${isSweep} ${primaries}`;
      let group = filling.get(name);
      if (
        group === undefined ||
        group.slots.length >= (isFull ? FULL_PURGE_SLOTS_MAX : PURGE_SLOTS_MAX)
      ) {
        group = { keyspace, primaries, epoch: view.epoch, isSweep, slots: [] };
        filling.set(name, group);
        purges.push(group);
      }
      group.slots.push(slot.slot);
      slot.triedMs = nowMs;
    }
    return purges;
  }

  /** Returns the slots that have waited longest, as many as fit into one sweep. */
  #nextToSweep(unindexed: readonly DeadSlot[]): DeadSlot[] {
    const { engine } = this.#context;
    const chosen: DeadSlot[] = [];
    let keys = 0;
    for (const slot of unindexed.toSorted((one, other) => one.triedMs - other.triedMs)) {
      if (keys >= SWEEP_KEYS_MAX) break;
      chosen.push(slot);
      keys += engine.countOf(slot.keyspace, slot.slot);
    }
    return chosen;
  }

  /**
   * Returns the slots that are due, and removes flags that are no longer needed. Throws the errors
   * of Engine.write.
   */
  #dueSlots(state: CheckState): DeadSlot[] {
    const { dead } = this.#context;
    const { nowMs } = state;
    const { isCrowded } = dead;
    const restMs = this.#options.restMs * (isCrowded ? CROWDED_INTERVAL_SHARE : 1);
    const checksAll =
      (isCrowded && !this.#wasCrowded) || (this.#hasWaitingSweeps && this.#maySweep);
    this.#wasCrowded = isCrowded;
    const due: DeadSlot[] = [];
    let removals = 0;
    for (const slot of checksAll ? dead.all() : dead.toCheck(nowMs)) {
      if (slot.deadFromMs !== Number.POSITIVE_INFINITY) {
        const intervals = this.#intervalsLeft(slot, state, restMs);
        if (intervals <= 0) due.push(slot);
        // The delay is capped because the clocks may jump and the topology may change.
        dead.checkAt(
          slot,
          nowMs + restMs * (intervals <= 0 ? 1 : Math.min(intervals, CHECK_INTERVALS_MAX)),
        );
        continue;
      }
      const unusedMs = slot.triedMs + FLAG_INTERVALS * this.#options.restMs;
      if (nowMs < unusedMs) dead.checkAt(slot, unusedMs);
      else if (removals++ < FLAG_REMOVALS_MAX) dead.clear(slot);
    }
    return due;
  }

  /**
   * Returns the number of purge intervals before this node may lead a purge for the slot. Throws
   * the errors of Engine.write.
   */
  #intervalsLeft(
    slot: DeadSlot,
    { erasableMs, isFull, nowMs, wallMs }: CheckState,
    restMs: number,
  ): number {
    const { dead, view } = this.#context;
    const { deadFromMs } = slot;
    // Expired keys may have been written long ago, so their interval starts when they expire.
    // Otherwise all primaries would lead a purge at the same time.
    const intervals = Math.min(nowMs - slot.triedMs, wallMs - deadFromMs) / restMs;
    if (intervals < 1) return 1 - intervals;
    const keyspace = deadFromMs <= erasableMs ? findKeyspaceOf(view, slot) : undefined;
    if (keyspace === undefined || this.#options.member.isBusy(slot)) return RETRY_INTERVALS;
    if (this.#options.member.isInPurge(slot, nowMs)) return RETRY_INTERVALS;
    if (this.#context.replica.loads.isHeld(slot.keyspace)) return RETRY_INTERVALS;
    // A fallback removes its copies when their owners have them, so it purges nothing.
    if (!view.replicas(keyspace, slot.slot).includes(view.self)) dead.clear(slot);
    const primaries = view.primaries(keyspace, slot.slot);
    const rank = primaries.indexOf(view.self);
    if (rank < 0 || view.otherSide(keyspace, slot.slot) !== undefined) return RETRY_INTERVALS;
    if (this.#findMissingMembers(keyspace, slot.slot).length > 0) return RETRY_INTERVALS;
    const doublings = isFull ? 0 : Math.min(Math.max(0, slot.tries - 1), DOUBLINGS_MAX);
    return (1 + 2 * rank) * 2 ** doublings - intervals;
  }

  /** Logs the number of erased keys, and warns once about each member that blocks the purge. */
  #logProgress(nowMs: number): void {
    if (nowMs - this.#loggedAtMs < LOG_INTERVAL_MS) return;
    this.#loggedAtMs = nowMs;
    const { view, log } = this.#context;
    const { counters } = this.#options.member;
    const count = counters.erased - this.#loggedErasedCount;
    if (count > 0) log.info('deleted keys forgotten', { count });
    this.#loggedErasedCount = counters.erased;
    const waiting = this.waiting();
    for (const [member, slots] of waiting) {
      if (this.#loggedMembers.has(member)) continue;
      log.warn('deleted keys cannot be forgotten', { slots, 'waiting for': view.nodeId(member) });
    }
    this.#loggedMembers = new Set(waiting.keys());
  }
}
