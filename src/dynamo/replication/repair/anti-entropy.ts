// Anti-entropy: periodically compares this node with every other replica of its slots and repairs
// the differences. Members that are needed to rebuild lost slots (rebuild-state.ts) are compared
// without waiting for the next period. Such slots are first fetched as tables
// (transfer/slot-transfer.ts).
//
// A routine comparison across a link needs a turn if it finds a difference (link-turns.ts).
// Without a turn, it is repeated in the next pass.

import { messageOf } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Timer } from '../../../base/host/host.ts';
import { ALL_SLOTS } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { hasOtherDataCenters } from '../../protocol/cluster-view.ts';
import { isPlainDatabase, type Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { SlotTransfer, type TransferOptions } from '../transfer/slot-transfer.ts';
import type { Comparison } from './comparison.ts';
import { isAcrossLink } from './link-copies.ts';
import { LinkTurns, type Progress } from './link-turns.ts';

/** The sync status between another member's replicas and this node's replicas. */
export interface SyncState {
  /** The time at which all shared slots were last equal, in ms since 1970; 0 if they never were. */
  readonly inSyncMs: number;
  /** Number of slots that differed in the latest comparison, over all keyspaces. */
  readonly slotsDiffering: number;
  /**
   * The time at which the least recently compared slot was last in sync, in ms since 1970; 0 if
   * some slot has never been in sync.
   */
  readonly oldestSlotMs: number;
}

export interface AntiEntropyOptions extends TransferOptions {
  /** Milliseconds between two comparisons with all members. */
  readonly periodMs: number;
}

export interface WantedComparison {
  /** Whether it waits for a turn, because it may find many differences. */
  readonly takesTurn: boolean;
}

type TakeTurn = (keyspace: Keyspace) => Promise<boolean>;

/** Interval between checks for a due comparison. */
const CHECK_INTERVAL_MS = 1_000;

/**
 * A migration postpones a routine comparison by up to this many periods. It compares the moving
 * slots itself, and would wait for a routine comparison, in which every filling slot differs.
 */
const MIGRATION_DELAY_PERIODS = 5;

/**
 * First pause between attempts to rebuild slots. It doubles after each attempt without progress.
 */
const REBUILD_PAUSE_MS = 200;

/** Under writes a comparison mostly waits between its two passes, so several can overlap. */
const HANDOVER_CONCURRENCY = 8;
/** Each keyspace costs a handover two round trips even if it is empty, as most databases are. */
const KEYSPACE_CONCURRENCY = 16;

export class AntiEntropy implements Progress {
  readonly transfer: SlotTransfer;
  readonly turns: LinkTurns;
  readonly #context: ReplicationContext;
  readonly #comparison: Comparison;
  /** Milliseconds between two comparisons with all members. */
  readonly #periodMs: number;
  readonly #states = new Map<MemberIndex, SyncState>();
  /** The monotonic time at which the next comparison with all members is due. */
  #dueMs = 0;
  #rebuildPauseMs = REBUILD_PAUSE_MS;
  /** Number of slots rebuilt during this pass. */
  #slotsRecovered = 0;
  /** Undefined during a pass. */
  #timer: Timer | undefined;
  /** Whether the next pass follows the running pass without a pause. */
  #isWoken = false;
  #wasPaused = false;
  /** The members across a link whose routine comparisons are due, the earliest first. */
  readonly #dueAcrossLink = new Set<MemberIndex>();
  /** The members across a link that the next pass compares, although they are not due. */
  readonly #wanted = new Map<MemberIndex, WantedComparison>();
  #hasTurn = false;
  #wasTurnRefused = false;
  #slotsCompared = 0;
  #skipCount = 0;

  constructor(context: ReplicationContext, comparison: Comparison, pace: AntiEntropyOptions) {
    this.#context = context;
    this.#comparison = comparison;
    this.#periodMs = pace.periodMs;
    this.transfer = new SlotTransfer(context, pace);
    this.turns = new LinkTurns(context, this);
  }

  countSteps(): number {
    const { keysFetched, keysSent } = this.#comparison.counters;
    return keysFetched + keysSent + this.#slotsCompared;
  }

  /**
   * Maps a member to its sync state. Includes only members that share slots with this node and have
   * been compared.
   */
  get states(): ReadonlyMap<MemberIndex, SyncState> {
    return this.#states;
  }

  start(): void {
    this.#dueMs = this.#context.clock.monotonicMs() + this.#periodMs;
    this.#scheduleNextPass();
  }

  close(): void {
    this.#timer?.cancel();
    this.transfer.close();
    this.#comparison.close();
  }

  /** Ends the pause before the next pass. Returns false if a pass is in progress. */
  runPassEarly(): boolean {
    if (this.#timer === undefined || this.#comparison.isClosed) return false;
    this.#timer.cancel();
    this.#rebuildPauseMs = REBUILD_PAUSE_MS;
    this.#timer = this.#context.clock.after(0, () => this.#run());
    return true;
  }

  /** Begins a pass as soon as possible, because a migration waits for it. */
  wake(): void {
    this.#isWoken = !this.runPassEarly();
  }

  /** Compares with a member of another data center in the next pass, even if that is not due. */
  compareSoon(member: MemberIndex, wanted: WantedComparison): void {
    this.#wanted.set(member, wanted);
  }

  /** Whether a migration or a rebuild waits for disk space on this node. */
  get isPaused(): boolean {
    return this.#context.transferRoom.isPaused || this.#comparison.handOver.isHeldUpByDisk;
  }

  /** Resumes the work that has waited for disk space. Call it regularly. */
  checkRoom(): void {
    const { isPaused } = this;
    if (this.#wasPaused && !isPaused) this.wake();
    this.#wasPaused = isPaused;
  }

  #scheduleNextPass(): void {
    const { clock, rebuild } = this.#context;
    const isUrgent = rebuild.slotsWaiting > 0 || this.#comparison.handOver.isWaiting;
    const pauseMs = isUrgent ? this.#rebuildPauseMs : CHECK_INTERVAL_MS;
    this.#timer = clock.about(Math.min(pauseMs, this.#periodMs), () => this.#run());
    if (this.#isWoken) this.wake();
  }

  /**
   * Runs one pass: compares with all members if that is due, otherwise only with the members needed
   * for a rebuild or a handover.
   */
  async #run(): Promise<void> {
    this.#timer = undefined;
    const { clock, rebuild, view } = this.#context;
    const comparison = this.#comparison;
    if (this.#hasSkippedEntries()) this.#dueMs = clock.monotonicMs();
    const delayMs = view.isMigrating ? MIGRATION_DELAY_PERIODS * this.#periodMs : 0;
    const isDue = clock.monotonicMs() >= this.#dueMs + delayMs;
    if (isDue) this.#dueMs = clock.monotonicMs() + this.#periodMs;
    this.#slotsRecovered = 0;
    let wasIdle = true;
    let isWanted = false;
    await this.transfer.run();
    const running: Promise<void>[] = [];
    for (let member = 0; member < view.memberCount && !comparison.isClosed; member++) {
      if (member === view.self || !view.isAlive(member)) continue;
      const isHandover = comparison.handOver.needsMember(member);
      const wanted = this.#wanted.get(member);
      this.#wanted.delete(member);
      isWanted ||= wanted !== undefined;
      const isNeeded = isHandover || rebuild.needsMember(member) || wanted?.takesTurn === false;
      if (!isNeeded && isAcrossLink(view, member)) {
        if (isDue || wanted !== undefined) this.#dueAcrossLink.add(member);
        continue;
      }
      if (!isDue && !isNeeded && !this.turns.needsMember(member)) continue;
      wasIdle = false;
      // This node may have gained slots, and the comparison would fetch their keys one by one.
      await this.transfer.run();
      running.push(this.#tryToCompareWith(member));
      const limit = isHandover ? HANDOVER_CONCURRENCY : 1;
      while (running.length >= limit) await running.shift();
    }
    for (const comparing of running) await comparing;
    if (this.#dueAcrossLink.size > 0 && (isDue || isWanted || !view.isMigrating))
      await this.#compareAcrossLink();
    this.#context.syncPoints.save();
    const isWorthwhile = wasIdle || this.#slotsRecovered > 0;
    this.#rebuildPauseMs = isWorthwhile ? REBUILD_PAUSE_MS : 2 * this.#rebuildPauseMs;
    if (!comparison.isClosed) this.#scheduleNextPass();
  }

  /**
   * Whether this node has skipped log entries since the last call, in a cluster with several data
   * centers. There all replicas of a local quorum may have skipped them, so no read repairs them.
   */
  #hasSkippedEntries(): boolean {
    const { replica, view } = this.#context;
    const before = this.#skipCount;
    this.#skipCount = replica.marks.skipCount;
    return this.#skipCount > before && hasOtherDataCenters(view);
  }

  /** Runs the due comparisons until one of them gets no turn. */
  async #compareAcrossLink(): Promise<void> {
    const { view } = this.#context;
    this.#wasTurnRefused = false;
    for (const member of this.#dueAcrossLink) {
      // A migration waits for the next pass.
      if (this.#comparison.isClosed || this.#isWoken) return;
      if (view.isAlive(member)) {
        await this.transfer.run();
        await this.#tryToCompareWith(member, (keyspace) => this.#takeTurn(member, keyspace));
      }
      if (this.#hasTurn) this.turns.release();
      this.#hasTurn = false;
      if (this.#wasTurnRefused) return;
      this.#dueAcrossLink.delete(member);
    }
  }

  /** One turn serves all keyspaces, because the next attempt would begin with the first again. */
  async #takeTurn(member: MemberIndex, keyspace: Keyspace): Promise<boolean> {
    if (this.#wasTurnRefused) return false;
    if (this.#hasTurn) {
      this.#wasTurnRefused = !(await this.turns.confirm());
      return !this.#wasTurnRefused;
    }
    const { view } = this.#context;
    const { slots } = this.#comparison.sharing.with(member, keyspace);
    const replicas = Array.from({ length: view.memberCount }, (_, each) => each).filter((each) => {
      return each !== view.self && view.heldBy(keyspace, each).intersection(slots).size > 0;
    });
    this.#hasTurn = await this.turns.take(this, { repaired: [view.self, member], replicas });
    this.#wasTurnRefused = !this.#hasTurn;
    return this.#hasTurn;
  }

  async #tryToCompareWith(member: MemberIndex, takeTurn?: TakeTurn): Promise<void> {
    try {
      await this.#compareWith(member, takeTurn);
    } catch (error) {
      // The local disk failed. Client requests report the failure too, and the next pass retries.
      this.#context.log.warn('not compared', { member, why: messageOf(error) });
    }
    this.turns.noteCompared(member);
  }

  async #compareWith(member: MemberIndex, takeTurn?: TakeTurn): Promise<void> {
    const { clock, hints, view } = this.#context;
    const epoch = view.structureEpoch;
    const startedMs = clock.wallMs();
    const shared = this.#keyspacesFor(member);
    if (shared.length === 0) {
      // The two nodes may have shared slots before a migration.
      this.#states.delete(member);
      hints.recordRepaired(view.nodeNumber(member), startedMs);
      return;
    }
    let slotsDiffering = 0;
    let isComplete = true;
    const limit = this.#comparison.handOver.needsMember(member) ? KEYSPACE_CONCURRENCY : 1;
    await fanOut(shared, limit, async (keyspace) => {
      // Slots that this node has gained meanwhile are fetched as tables first.
      const isOutdated = view.structureEpoch !== epoch;
      if (!view.isAlive(member) || isOutdated || this.#awaitsLoad(keyspace, member)) {
        isComplete = false;
        return;
      }
      const differing = await this.#compareIn(keyspace, member, takeTurn);
      // A keyspace that the peer does not know or cannot read must not stop the comparison of the
      // other keyspaces. A peer that does not have a numbered database has no data in it.
      if (differing !== undefined) slotsDiffering += differing;
      else if (!isPlainDatabase(keyspace) || (takeTurn && this.#wasTurnRefused)) isComplete = false;
    });
    if (!isComplete) return;
    const inSyncMs = slotsDiffering === 0 ? startedMs : (this.#states.get(member)?.inSyncMs ?? 0);
    const oldestSlotMs = this.#comparison.syncTimes.oldestMs(shared, member);
    this.#states.set(member, { inSyncMs, slotsDiffering, oldestSlotMs });
    hints.recordRepaired(view.nodeNumber(member), oldestSlotMs);
  }

  /**
   * Returns the keyspaces to compare with the member. Databases without a configuration are skipped
   * while this node holds no data in them and is not rebuilding them: if the other member holds
   * data, it starts the comparison itself.
   */
  #keyspacesFor(member: MemberIndex): Keyspace[] {
    const { engine, rebuild, view } = this.#context;
    const used = view.keyspaces.filter((keyspace) => {
      if (!isPlainDatabase(keyspace) || rebuild.needsMemberIn(keyspace, member)) return true;
      if (this.#comparison.handOver.needsMemberIn(keyspace, member)) return true;
      return engine.digests(keyspace.number) !== undefined;
    });
    return used.filter(
      (keyspace) => this.#comparison.sharing.with(member, keyspace).slots.size > 0,
    );
  }

  /** A routine comparison waits for the end of a load; see RunningLoads. */
  #awaitsLoad(keyspace: Keyspace, member: MemberIndex): boolean {
    const { rebuild, replica } = this.#context;
    if (!replica.loads.isHeld(keyspace.number)) return false;
    const isHandover = this.#comparison.handOver.needsMemberIn(keyspace, member);
    return !isHandover && !rebuild.needsMemberIn(keyspace, member);
  }

  /** Returns the number of slots that differed, or undefined if the comparison was incomplete. */
  async #compareIn(keyspace: Keyspace, member: MemberIndex, takeTurn?: TakeTurn) {
    const result = await this.#comparison.run({
      member,
      keyspace,
      ...ALL_SLOTS,
      mayProceed: takeTurn && (() => takeTurn(keyspace)),
      onSlots: ({ slots }) => {
        this.#slotsCompared += slots;
      },
    });
    this.#slotsRecovered += result?.recovered ?? 0;
    return result?.isComplete ? result.differing : undefined;
  }
}
