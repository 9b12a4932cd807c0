// Measures the bytes that this node stores in the slots that it serves, gives away and receives.
//
// A measurement reads from the disk, so it runs only on request. The controller cannot wait for it,
// and neither can a status page if the disk is slow. They get the engine's total size instead,
// divided by numbers of keys.

import { KvorumError } from '../../../../base/errors.ts';
import { waitAtMost } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import { countStoredKeys } from '../../../../dynamo/local-data/local-keys.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { TransferState } from '../../../../dynamo/replication/repair/repair-scheduler.ts';
import type { ReplicationContext } from '../../../../dynamo/replication/replica/context.ts';
import type { EngineStats } from '../../../../parts/storage/engine.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { ARRIVED } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { listMoves } from './slot-moves.ts';

/** Some slots of one keyspace, and the bytes that a node stores in them. */
export interface StoredSlots {
  readonly slots: number;
  readonly bytes: number;
}

/** Only a measured report has the optional fields. */
export interface KeyspaceReport {
  /** The slots whose reads the node serves with all their data. */
  readonly complete: StoredSlots;
  /** The slots that a migration is bringing to the node. */
  readonly filling: StoredSlots;
  /** The slots whose data the node has lost. */
  readonly rebuilding: StoredSlots;
  /** The complete slots that move, by stage. Each counts once for each of its new replicas. */
  readonly moving?: readonly StoredSlots[];
  /** The filling and rebuilding slots whose missing data `bytesLeft` does not include. */
  readonly unsurveyed?: StoredSlots;
}

export interface SlotSizesReport {
  readonly epoch: number;
  /** By keyspace number. */
  readonly keyspaces: Readonly<Record<number, KeyspaceReport | undefined>>;
  /** What the senders have yet to send of the slots that the node is receiving. */
  readonly bytesLeft: number;
  /** What has arrived of the tables that the node does not store yet. */
  readonly bytesArrived?: number;
}

export interface SlotSizesDependencies {
  readonly map: ClusterMap;
  readonly context: Pick<ReplicationContext, 'budget' | 'clock' | 'engine' | 'rebuild'>;
  readonly readTransfer: () => TransferState;
}

/** Requests within this time share one measurement. */
const REUSE_MS = 250;
/** Measuring takes at most a tenth of the time, however often the node is asked. */
const REST_FACTOR = 9;
/** How long a request waits for a measurement. */
const WAIT_MS = 400;
/** A measurement is reported for this time after its rest. */
const VALID_MS = 5_000;
const NO_SLOTS: StoredSlots = { slots: 0, bytes: 0 };

export class SlotSizes {
  readonly #dependencies: SlotSizesDependencies;
  #measured: { readonly report: SlotSizesReport; readonly dueMs: number } | undefined;
  #measuring: Promise<void> | undefined;

  constructor(dependencies: SlotSizesDependencies) {
    this.#dependencies = dependencies;
  }

  get report(): SlotSizesReport {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    const { dueMs = Number.NEGATIVE_INFINITY, report } = this.#measured ?? {};
    return report !== undefined && nowMs < dueMs + VALID_MS ? report : this.#estimateByKeys();
  }

  /** Resolves when the report is current, or if that takes too long. */
  async refresh(): Promise<void> {
    const { context, map } = this.#dependencies;
    const { dueMs = 0, report } = this.#measured ?? {};
    if (report?.epoch === map.epoch && context.clock.monotonicMs() < dueMs) return;
    this.#measuring ??= this.#measure().finally(() => {
      this.#measuring = undefined;
    });
    const measuring = this.#measuring;
    await waitAtMost(context.clock, WAIT_MS, () => measuring);
  }

  async #measure(): Promise<void> {
    const { context, map, readTransfer } = this.#dependencies;
    const { topology } = map;
    const fromMs = context.clock.monotonicMs();
    const { bytesArrived, bytesLeft, surveyed } = readTransfer();
    const keyspaces: Record<number, KeyspaceReport> = {};
    try {
      for (const keyspace of topology.configured) {
        const known = surveyed.get(keyspace.number) ?? SlotSet.NONE;
        keyspaces[keyspace.number] = await this.#measureKeyspace(topology, keyspace, known);
      }
    } catch (error) {
      // The engine reports a failing disk itself.
      if (error instanceof KvorumError) return;
      throw error;
    }
    const toMs = context.clock.monotonicMs();
    const report = { epoch: topology.epoch, keyspaces, bytesArrived, bytesLeft };
    this.#measured = { report, dueMs: toMs + Math.max(REUSE_MS, REST_FACTOR * (toMs - fromMs)) };
  }

  async #measureKeyspace(
    topology: PlacedTopology,
    keyspace: Keyspace,
    surveyed: SlotSet,
  ): Promise<KeyspaceReport> {
    const measure = (slots: SlotSet) => this.#measureSlots(keyspace.number, slots);
    const { complete, filling, incomplete, rebuilding } = this.#classifySlots(topology, keyspace);
    const moving = Array.from({ length: ARRIVED + 1 }, () => NO_SLOTS);
    for (const { newcomers, span, stage } of listMoves(topology, keyspace)) {
      if (newcomers.length === 0) continue;
      const { bytes, slots } = await measure(complete.within(span));
      const before = moving[stage] as StoredSlots;
      moving[stage] = {
        slots: before.slots + newcomers.length * slots,
        bytes: before.bytes + newcomers.length * bytes,
      };
    }
    const unsurveyed = filling.union(rebuilding).intersection(incomplete).without(surveyed);
    return {
      complete: await measure(complete),
      filling: await measure(filling),
      rebuilding: await measure(rebuilding),
      moving,
      unsurveyed: await measure(unsurveyed),
    };
  }

  async #measureSlots(keyspace: KeyspaceNumber, slots: SlotSet): Promise<StoredSlots> {
    const { budget, engine } = this.#dependencies.context;
    let bytes = 0;
    for (const span of engine.digests(keyspace) === undefined ? [] : slots.spans()) {
      await budget.turn('transfer');
      bytes += await engine.transfers.measureBytes({ keyspace, ...span });
    }
    return { slots: slots.size, bytes };
  }

  #classifySlots(topology: PlacedTopology, keyspace: Keyspace) {
    const { context, map } = this.#dependencies;
    const { self } = map;
    const served = topology.slotsWhere((slot) => topology.primaries(keyspace, slot).includes(self));
    const filling = topology.slotsWhere((slot) => topology.isFilling(keyspace, slot));
    const incomplete = context.rebuild.slotsIn(keyspace.number);
    return {
      complete: served.without(incomplete),
      filling: topology.heldBy(keyspace, self).intersection(filling).without(served),
      rebuilding: served.intersection(incomplete),
      incomplete,
    };
  }

  #estimateByKeys(): SlotSizesReport {
    const { context, map, readTransfer } = this.#dependencies;
    const { engine } = context;
    const { topology } = map;
    const keys = sumOf(topology.configured, ({ number }) => countStoredKeys(engine, number));
    const bytesPerKey = estimateBytesPerKey(engine.stats(), keys);
    const keyspaces: Record<number, KeyspaceReport> = {};
    for (const keyspace of topology.configured) {
      const estimate = (slots: SlotSet): StoredSlots => ({
        slots: slots.size,
        bytes: Math.round(bytesPerKey * countStoredKeys(engine, keyspace.number, slots.spans())),
      });
      const { complete, filling, rebuilding } = this.#classifySlots(topology, keyspace);
      keyspaces[keyspace.number] = {
        complete: estimate(complete),
        filling: estimate(filling),
        rebuilding: estimate(rebuilding),
      };
    }
    return { epoch: topology.epoch, keyspaces, bytesLeft: readTransfer().bytesLeft };
  }
}

function estimateBytesPerKey(stats: EngineStats, keys: number): number {
  const { entries, liveBytes, memoryBytes, tableBytes, valueLiveBytes } = stats;
  // The first figure misses the keys outside the largest level, and the second misses pages.
  const byLevel = (liveBytes + memoryBytes + valueLiveBytes) / Math.max(1, keys);
  const byEntries = (tableBytes + memoryBytes + valueLiveBytes) / Math.max(1, entries);
  return Math.max(byLevel, byEntries);
}
