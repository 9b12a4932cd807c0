// Keeps this node's replicas in sync with those of other nodes: periodic anti-entropy, repairs that
// an operator starts, and the record of when replicas were last in sync.

import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { isPlainDatabase } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { TableProgress } from '../transfer/slot-transfer.ts';
import { TableSender } from '../transfer/table-sender.ts';
import {
  AntiEntropy,
  type AntiEntropyOptions,
  type SyncState,
  type WantedComparison,
} from './anti-entropy.ts';
import { Comparison, type ComparisonCounters } from './comparison.ts';
import type { LinkTurns } from './link-turns.ts';
import { type Repair, Repairs } from './repairs.ts';
import type { SyncedSlots } from './shared-slots.ts';

export interface RepairRequest {
  /** The keyspace to repair; all keyspaces if undefined. */
  readonly keyspace?: KeyspaceNumber | undefined;
  /** The inclusive slot range to repair; all slots if undefined. */
  readonly fromSlot?: Slot | undefined;
  readonly toSlot?: Slot | undefined;
}

export interface TransferState extends TableProgress {
  /** The tables and single keys with which this node has filled slots since its start. */
  readonly bytesReceived: number;
  readonly isPaused: boolean;
}

/** A repair that refers to members by name. */
export type NamedRepair = Omit<Repair, 'missed'> & { readonly missed: readonly string[] };

export interface RepairSchedulerOptions extends AntiEntropyOptions {
  /** Lists the keyspaces that clients can use. */
  listServed(): readonly Keyspace[];
}

export class RepairScheduler {
  readonly comparison: Comparison;
  readonly tableSender: TableSender;
  readonly #context: ReplicationContext;
  readonly #options: RepairSchedulerOptions;
  readonly #repairs: Repairs;
  readonly #antiEntropy: AntiEntropy;

  constructor(context: ReplicationContext, options: RepairSchedulerOptions) {
    this.#context = context;
    this.#options = options;
    this.comparison = new Comparison(context);
    this.tableSender = new TableSender(context, (keyspace, slots) => {
      return this.#antiEntropy.transfer.isAwaitingFirstCopy(keyspace, slots);
    });
    this.#repairs = new Repairs(context, this.comparison);
    this.#antiEntropy = new AntiEntropy(context, this.comparison, options);
  }

  get turns(): LinkTurns {
    return this.#antiEntropy.turns;
  }

  start(): void {
    this.#antiEntropy.start();
  }

  /** See AntiEntropy.runPassEarly(). */
  runPassEarly(): boolean {
    return this.#antiEntropy.runPassEarly();
  }

  /** See AntiEntropy.compareSoon(). */
  compareSoon(member: MemberIndex, wanted: WantedComparison): void {
    this.#antiEntropy.compareSoon(member, wanted);
  }

  /** Call this when all nodes that hold slots have adopted the topology. */
  settle(): void {
    this.comparison.handOver.settle();
    this.#context.rebuild.settle();
    this.#antiEntropy.transfer.settle();
    if (this.#context.view.isMigrating) this.#antiEntropy.wake();
  }

  /** Returns the slots that were handed over to this node, as in TopologyReply. */
  handedOver(): Buffer {
    return this.comparison.handOver.handedOver();
  }

  tick(): void {
    this.#antiEntropy.checkRoom();
    this.turns.tick();
  }

  /** See AntiEntropy.isPaused. */
  get isPaused(): boolean {
    return this.#antiEntropy.isPaused;
  }

  close(): void {
    this.#antiEntropy.close();
    this.tableSender.close();
  }

  /** Counters for everything that this node has compared, fetched and sent. */
  get counters(): ComparisonCounters {
    const { keysFetched, slotsRepaired, ...others } = this.comparison.counters;
    const { keys, slots } = this.#antiEntropy.transfer.counters;
    return { ...others, keysFetched: keysFetched + keys, slotsRepaired: slotsRepaired + slots };
  }

  get transfer(): TransferState {
    const { counters, progress } = this.#antiEntropy.transfer;
    const bytesReceived = counters.bytes + this.comparison.counters.bytesFilled;
    return { ...progress, bytesReceived, isPaused: this.isPaused };
  }

  /** Maps the name of each other member to its synchronization state with this node. */
  get states(): Map<string, SyncState> {
    const { view } = this.#context;
    const states = [...this.#antiEntropy.states].filter(([member]) => view.isPresent(member));
    return new Map(states.map(([member, state]) => [view.nameOf(member), state]));
  }

  /** Starts comparing slots with all other replicas. Throws OVERLOADED or NO_SUCH_KEYSPACE. */
  beginRepair({ keyspace, fromSlot, toSlot }: RepairRequest): NamedRepair {
    const numbers = keyspace === undefined ? this.#usedKeyspaces() : [keyspace];
    const request = {
      keyspaces: numbers.map((number) => this.#context.view.keyspace(number)),
      fromSlot: fromSlot ?? ALL_SLOTS.fromSlot,
      toSlot: toSlot ?? ALL_SLOTS.toSlot,
    };
    return this.#withMemberNames(this.#repairs.begin(request));
  }

  /** Returns all keyspaces, except unconfigured databases that are empty on this node. */
  #usedKeyspaces(): KeyspaceNumber[] {
    const { engine } = this.#context;
    return this.#options.listServed().flatMap((keyspace) => {
      const { number } = keyspace;
      const isUsed = !isPlainDatabase(keyspace) || engine.digests(number) !== undefined;
      return isUsed ? [number] : [];
    });
  }

  /**
   * Returns a repair by its id; undefined if it has not run since startup or has been forgotten.
   */
  findRepair(id: number): NamedRepair | undefined {
    const repair = this.#repairs.find(id);
    return repair === undefined ? undefined : this.#withMemberNames(repair);
  }

  /** Returns when each slot of this node was last known to be in sync with all other primaries. */
  syncedSlots(keyspace: KeyspaceNumber): SyncedSlots[] {
    return this.comparison.syncTimes.slotsOf(this.#context.view.keyspace(keyspace));
  }

  #withMemberNames(repair: Repair): NamedRepair {
    return {
      ...repair,
      missed: repair.missed.map((member) => this.#context.view.nameOf(member)),
    };
  }
}
