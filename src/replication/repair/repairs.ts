// Runs the repairs that an operator starts with "kvorum repair". Each repair immediately compares a
// range of slots with all other replicas and reports its progress. Repairs use the same comparison
// as periodic anti-entropy, so the two may safely overlap.

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Comparison, ComparisonScope } from './comparison.ts';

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
  /** Members that could not be compared, or only partially. */
  readonly missed: readonly MemberIndex[];
}

interface Progress extends Omit<Repair, 'tookMs' | 'leftMs' | 'isRunning'> {
  slotsTotal: number;
  slotsDone: number;
  keys: number;
  bytes: number;
  readonly missed: MemberIndex[];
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
    this.#run(request, progress);
    return this.#toStatus(progress);
  }

  /** Returns the repair with this id, or undefined if it never existed or has been discarded. */
  find(id: number): Repair | undefined {
    const progress = this.#all.get(id);
    return progress === undefined ? undefined : this.#toStatus(progress);
  }

  #newProgress({ fromSlot, toSlot, keyspaces }: RepairRequest): Progress {
    const { clock } = this.#context;
    this.#lastId += 1;
    const progress: Progress = {
      id: this.#lastId,
      fromSlot,
      toSlot,
      slotsTotal: 0,
      slotsDone: 0,
      keys: 0,
      bytes: 0,
      missed: [],
      begunMs: clock.monotonicMs(),
      endedMs: undefined,
    };
    for (const compared of this.#tasks({ fromSlot, toSlot, keyspaces })) {
      progress.slotsTotal += this.#countSlots(compared);
    }
    this.#all.set(progress.id, progress);
    for (const [id, { endedMs }] of this.#all) {
      if (this.#all.size > REMEMBERED_REPAIRS_MAX && endedMs !== undefined) this.#all.delete(id);
    }
    return progress;
  }

  /** Runs all comparisons of a repair. Never rejects. */
  async #run(request: RepairRequest, progress: Progress): Promise<void> {
    const { clock, log } = this.#context;
    for (const compared of this.#tasks(request)) {
      const { member } = compared;
      const isDone = await this.#compare(compared, progress);
      if (!isDone && !progress.missed.includes(member)) progress.missed.push(member);
    }
    progress.endedMs = clock.monotonicMs();
    const { keys, bytes, slotsDone, slotsTotal } = progress;
    log.info('repaired', { id: progress.id, keys, bytes, slotsDone, slotsTotal });
  }

  async #compare(compared: ComparisonScope, progress: Progress): Promise<boolean> {
    const { view, log } = this.#context;
    const { member } = compared;
    if (!view.isAlive(member)) return false;
    const onSlots: ComparisonScope['onSlots'] = ({ slots, keys, bytes }) => {
      progress.slotsDone += slots;
      progress.keys += keys;
      progress.bytes += bytes;
    };
    try {
      const result = await this.#comparison.run({ ...compared, onSlots });
      return result?.isComplete === true && result.outOfSync.size === 0;
    } catch (error) {
      log.warn('not repaired', { member, why: messageOf(error) });
      return false;
    }
  }

  /**
   * Yields one comparison for each member and keyspace that shares slots of the range with this
   * node.
   */
  *#tasks({ keyspaces, fromSlot, toSlot }: RepairRequest): Generator<ComparisonScope> {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      for (const keyspace of keyspaces) {
        const compared = { member, keyspace, fromSlot, toSlot };
        if (member !== view.self && this.#countSlots(compared) > 0) yield compared;
      }
    }
  }

  #countSlots({ member, keyspace, fromSlot, toSlot }: ComparisonScope): number {
    return this.#comparison.sharing.with(member, keyspace).slots.within({ fromSlot, toSlot }).size;
  }

  #toStatus({ begunMs, endedMs, ...progress }: Progress): Repair {
    const { slotsDone, slotsTotal } = progress;
    const tookMs = Math.round((endedMs ?? this.#context.clock.monotonicMs()) - begunMs);
    const share = slotsTotal === 0 ? 1 : slotsDone / slotsTotal;
    const leftMs = share === 0 ? undefined : Math.round((tookMs * (1 - share)) / share);
    const isRunning = endedMs === undefined;
    return { ...progress, isRunning, tookMs, leftMs: isRunning ? leftMs : undefined };
  }
}

function tooManyRepairsError(running: number): KvorumError {
  const fix =
    'Wait for one of them to finish. "kvorum repair --wait" waits for a repair to finish.';
  return new KvorumError('OVERLOADED', `${running} repairs are already running`, fix);
}
