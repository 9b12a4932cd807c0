// Keeps this node's replicas in sync with those of other nodes: periodic anti-entropy, repairs that
// an operator starts, and the record of when replicas were last in sync.

import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../base/ids.ts';
import { isPlainDatabase } from '../../dynamo/protocol/keyspace.ts';
import {
  AntiEntropy,
  type AntiEntropyOptions,
  type SyncState,
} from '../../dynamo/replication/repair/anti-entropy.ts';
import { Comparison, type ComparisonCounters } from '../../dynamo/replication/repair/comparison.ts';
import { type Repair, Repairs } from '../../dynamo/replication/repair/repairs.ts';
import type { SyncedSlots } from '../../dynamo/replication/repair/shared-slots.ts';
import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import type { TableProgress } from '../../dynamo/replication/transfer/slot-transfer.ts';
import { TableSender } from '../../dynamo/replication/transfer/table-sender.ts';
import type { ClusterMap } from './cluster-map.ts';

export type { Repair, SyncedSlots };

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

export class RepairScheduler {
  readonly comparison: Comparison;
  readonly tableSender: TableSender;
  readonly #context: ReplicationContext;
  readonly #map: ClusterMap;
  readonly #repairs: Repairs;
  readonly #antiEntropy: AntiEntropy;

  constructor(context: ReplicationContext, map: ClusterMap, pace: AntiEntropyOptions) {
    this.#context = context;
    this.#map = map;
    this.comparison = new Comparison(context);
    this.tableSender = new TableSender(context);
    this.#repairs = new Repairs(context, this.comparison);
    this.#antiEntropy = new AntiEntropy(context, this.comparison, pace);
  }

  start(): void {
    this.#antiEntropy.start();
  }

  /** See AntiEntropy.runPassEarly(). */
  runPassEarly(): boolean {
    return this.#antiEntropy.runPassEarly();
  }

  /** Call this when all nodes that hold slots have adopted the topology. */
  settle(): void {
    this.comparison.handOver.settle();
    this.#context.rebuild.settle();
    if (this.#map.isMigrating) this.#antiEntropy.wake();
  }

  tick(): void {
    this.#antiEntropy.checkRoom();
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
    const states = [...this.#antiEntropy.states].filter(([member]) => this.#map.isPresent(member));
    return new Map(states.map(([member, state]) => [this.#map.nameOf(member), state]));
  }

  /** Starts comparing slots with all other replicas. Throws OVERLOADED or NO_SUCH_KEYSPACE. */
  beginRepair({ keyspace, fromSlot, toSlot }: RepairRequest): NamedRepair {
    const numbers = keyspace === undefined ? this.#usedKeyspaces() : [keyspace];
    const request = {
      keyspaces: numbers.map((number) => this.#map.keyspace(number)),
      fromSlot: fromSlot ?? ALL_SLOTS.fromSlot,
      toSlot: toSlot ?? ALL_SLOTS.toSlot,
    };
    return this.#withMemberNames(this.#repairs.begin(request));
  }

  /** Returns all keyspaces, except unconfigured databases that are empty on this node. */
  #usedKeyspaces(): KeyspaceNumber[] {
    const { engine } = this.#context;
    return this.#map.topology.served.flatMap((keyspace) => {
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
    return this.comparison.syncTimes.slotsOf(this.#map.keyspace(keyspace));
  }

  #withMemberNames(repair: Repair): NamedRepair {
    return {
      ...repair,
      missed: repair.missed.map((member) => this.#map.nameOf(member)),
    };
  }
}
