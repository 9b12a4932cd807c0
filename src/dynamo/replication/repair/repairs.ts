// Runs the repairs that an operator starts with "kvorum repair". Each repair immediately compares a
// range of slots with all other replicas and reports its progress. Repairs use the same comparison
// as periodic anti-entropy, so the two may safely overlap.
//
// A comparison ends without a result when the topology changes or a response is lost. Both are
// likely just after a restart, which is when operators run a repair, so failed comparisons are
// repeated in further passes.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { SlotSpan } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Comparison, SlotsDone } from './comparison.ts';

export interface RepairRequest {
  readonly keyspaces: readonly Keyspace[];
  readonly fromSlot: Slot;
  /** Last slot of the range (inclusive). */
  readonly toSlot: Slot;
}

export interface Repair {
  readonly id: number;
  readonly isRunning: boolean;
  readonly fromSlot: Slot;
  readonly toSlot: Slot;
  /** Total number of slots to compare. A slot is counted once for each other replica. */
  readonly slotsTotal: number;
  readonly slotsDone: number;
  /**
   * Number of keys that differed, and size of the objects exchanged for them in both directions.
   */
  readonly keys: number;
  readonly bytes: number;
  /** Duration of the repair so far, or in total if the repair has ended. */
  readonly tookMs: number;
  /** Estimated remaining time at the current rate, or undefined if there is no estimate yet. */
  readonly leftMs: number | undefined;
  /** Members that could not be compared, or only partially. Empty until the repair has ended. */
  readonly missed: readonly MemberIndex[];
}

/** The comparison of one keyspace with one member. The counts are those of its latest attempt. */
interface Task {
  readonly member: MemberIndex;
  readonly keyspace: KeyspaceNumber;
  isDone: boolean;
  slotsTotal: number;
  slotsDone: number;
}

interface Progress {
  readonly id: number;
  readonly keyspaces: readonly KeyspaceNumber[];
  readonly range: SlotSpan;
  readonly tasks: Task[];
  keys: number;
  bytes: number;
  readonly begunMs: number;
  endedMs: number | undefined;
}

/**
 * Maximum number of concurrent repairs. They share one window of work in flight, so more would not
 * be faster.
 */
const RUNNING_MAX = 4;
/** Maximum number of repairs remembered. The oldest finished repairs are discarded first. */
const REMEMBERED_REPAIRS_MAX = 32;
/** Maximum number of passes. A pass makes one attempt at each unfinished comparison. */
const PASSES_MAX = 5;
/** Pause between two passes, in which a new topology reaches all nodes. */
const PASS_PAUSE_MS = 1_000;

export class Repairs {
  readonly #context: ReplicationContext;
  readonly #comparison: Comparison;
  readonly #all = new Map<number, Progress>();
  #lastId = 0;

  constructor(context: ReplicationContext, comparison: Comparison) {
    this.#context = context;
    this.#comparison = comparison;
  }

  /** Starts a repair. Throws OVERLOADED if too many repairs are running. */
  begin(request: RepairRequest): Repair {
    const running = [...this.#all.values()].filter(({ endedMs }) => endedMs === undefined);
    if (running.length >= RUNNING_MAX) throw tooManyRepairsError(running.length);
    const progress = this.#newProgress(request);
    this.#run(progress);
    return this.#toStatus(progress);
  }

  /** Returns the repair with this id, or undefined if it never existed or has been discarded. */
  find(id: number): Repair | undefined {
    const progress = this.#all.get(id);
    return progress === undefined ? undefined : this.#toStatus(progress);
  }

  #newProgress({ fromSlot, toSlot, keyspaces }: RepairRequest): Progress {
    this.#lastId += 1;
    const progress: Progress = {
      id: this.#lastId,
      keyspaces: keyspaces.map(({ number }) => number),
      range: { fromSlot, toSlot },
      tasks: [],
      keys: 0,
      bytes: 0,
      begunMs: this.#context.clock.monotonicMs(),
      endedMs: undefined,
    };
    this.#addMissingTasks(progress);
    this.#all.set(progress.id, progress);
    for (const [id, { endedMs }] of this.#all) {
      if (this.#all.size > REMEMBERED_REPAIRS_MAX && endedMs !== undefined) this.#all.delete(id);
    }
    return progress;
  }

  /** Adds a task for each member and keyspace that shares slots of the range and has no task. */
  #addMissingTasks({ keyspaces, range, tasks }: Progress): void {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (member === view.self) continue;
      const listed = new Set(
        tasks.flatMap((task) => (task.member === member ? task.keyspace : [])),
      );
      for (const keyspace of keyspaces.filter((number) => !listed.has(number))) {
        const slotsTotal = this.#countSlots(member, view.keyspace(keyspace), range);
        if (slotsTotal === 0) continue;
        tasks.push({ member, keyspace, isDone: false, slotsTotal, slotsDone: 0 });
      }
    }
  }

  /** Runs all comparisons of a repair. Never rejects. */
  async #run(progress: Progress): Promise<void> {
    const { clock, log, syncPoints } = this.#context;
    for (let pass = 1; pass <= PASSES_MAX && !this.#comparison.isClosed; pass++) {
      const unfinished = progress.tasks.filter(({ isDone }) => !isDone);
      if (unfinished.length === 0) break;
      if (pass > 1) await sleep(clock, PASS_PAUSE_MS);
      for (const task of unfinished) task.isDone = await this.#compare(task, progress);
      // Slots may have moved to further members during this pass.
      this.#addMissingTasks(progress);
    }
    syncPoints.save();
    progress.endedMs = clock.monotonicMs();
    const { id, keys, bytes, slotsDone, slotsTotal } = this.#toStatus(progress);
    log.info('repaired', { id, keys, bytes, slotsDone, slotsTotal });
  }

  /**
   * Compares the slots that this node shares with the member in the current topology. Resolves with
   * whether they are in sync.
   */
  async #compare(task: Task, progress: Progress): Promise<boolean> {
    const { view, log } = this.#context;
    const { member } = task;
    const { range } = progress;
    if (this.#comparison.isClosed) return false;
    const onSlots = ({ slots, keys, bytes }: SlotsDone) => {
      task.slotsDone += slots;
      progress.keys += keys;
      progress.bytes += bytes;
    };
    try {
      const keyspace = view.keyspace(task.keyspace);
      task.slotsTotal = this.#countSlots(member, keyspace, range);
      task.slotsDone = 0;
      if (task.slotsTotal === 0) return true;
      if (!view.isAlive(member)) return false;
      const result = await this.#comparison.run({ member, keyspace, ...range, onSlots });
      if (result === undefined) task.slotsDone = 0;
      return result?.isComplete === true && result.outOfSync.size === 0;
    } catch (error) {
      log.warn('not repaired', { member, why: messageOf(error) });
      return false;
    }
  }

  #countSlots(member: MemberIndex, keyspace: Keyspace, range: SlotSpan): number {
    return this.#comparison.sharing.with(member, keyspace).slots.within(range).size;
  }

  #toStatus({ id, range, tasks, keys, bytes, begunMs, endedMs }: Progress): Repair {
    const slotsTotal = sumOf(tasks, (task) => task.slotsTotal);
    const slotsDone = sumOf(tasks, (task) => task.slotsDone);
    const isRunning = endedMs === undefined;
    const failed = isRunning ? [] : tasks.filter(({ isDone }) => !isDone);
    const missed = [...new Set(failed.map(({ member }) => member))];
    const tookMs = Math.round((endedMs ?? this.#context.clock.monotonicMs()) - begunMs);
    const share = slotsTotal === 0 ? 1 : slotsDone / slotsTotal;
    const leftMs = isRunning && share > 0 ? Math.round((tookMs * (1 - share)) / share) : undefined;
    return { id, ...range, slotsTotal, slotsDone, keys, bytes, missed, isRunning, tookMs, leftMs };
  }
}

function tooManyRepairsError(running: number): KvorumError {
  const fix =
    'Wait for one of them to finish. "kvorum repair --wait" waits for a repair to finish.';
  return new KvorumError('OVERLOADED', `${running} repairs are already running`, fix);
}
