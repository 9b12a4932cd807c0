// Collects what the nodes know about moving data, for move-progress.ts: the sizes of their slots,
// and what they are receiving. The nodes are asked only while an operator is looking.
//
// The engine knows only its total size, which is divided by numbers of keys. Progress is derived
// from what a node stores, so it survives restarts, and includes keys that repairs have brought.

import type { KeyspaceNumber } from '../../../../base/ids.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import { EMPTY, json } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../../dynamo/replication/replica/context.ts';
import type { EngineStats } from '../../../../parts/storage/engine.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';

export const REPORT_TRANSFER = new PeerCall('report-transfer', {
  request: EMPTY,
  response: json<TransferReport>(),
});

/** Some slots of one keyspace, and the bytes that a node stores in them. */
export interface StoredSlots {
  readonly slots: number;
  readonly bytes: number;
}

export interface KeyspaceReport {
  /** The slots whose reads the node serves with all their data. */
  readonly complete: StoredSlots;
  /** The slots that a migration is bringing to the node. */
  readonly filling: StoredSlots;
  /** The slots whose data the node has lost. */
  readonly rebuilding: StoredSlots;
}

export interface TransferReport {
  readonly node: string;
  readonly epoch: number;
  /** By keyspace number. */
  readonly keyspaces: Readonly<Record<number, KeyspaceReport | undefined>>;
  /** What the senders have yet to send of the slots that the node is receiving. */
  readonly bytesLeft: number;
  /** The rate at which the node has lately received data. */
  readonly bytesPerSecond: number;
  /** The rate of the node's last large transfer, if it has had one since its start. */
  readonly measuredBytesPerSecond?: number | undefined;
  /** The operator's limit for the rate. */
  readonly bytesPerSecondMax?: number | undefined;
}

interface SurveyDependencies {
  readonly map: ClusterMap;
  readonly context: Pick<ReplicationContext, 'clock' | 'engine' | 'rebuild'>;
  readonly servers: ServerLink;
  readonly readTransfer: () => { readonly bytesReceived: number; readonly bytesLeft: number };
  readonly bytesPerSecondMax: number | undefined;
}

/** Requests within this time share one survey. */
const REUSE_MS = 500;
/** How long a status page waits for a node that hangs. */
const RESPONSE_TIMEOUT_MS = 750;
const REPORT_AGE_MS_MAX = 5_000;
const SAMPLE_INTERVAL_MS = 1_000;
/** The rate is an average over this time, because data arrives in large parts. */
const RATE_WINDOW_MS = 30_000;
/** Minimum size of a transfer whose rate is recorded. Fixed costs dominate smaller transfers. */
const MEASURED_BYTES_MIN = 128 * 1024 * 1024;

interface Sample {
  readonly atMs: number;
  readonly bytes: number;
}

export class TransferSurvey {
  readonly #dependencies: SurveyDependencies;
  /** Readings of the received bytes within the window, from the start of the transfer. */
  readonly #samples: Sample[];
  #measuredBytesPerSecond: number | undefined;
  /** The latest report of each other node, by its name. */
  readonly #reports = new Map<string, { readonly report: TransferReport; readonly atMs: number }>();
  #survey = { startedMs: Number.NEGATIVE_INFINITY, finished: Promise.resolve() };

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    this.#samples = [this.#takeSample()];
    dependencies.servers.handle(REPORT_TRANSFER, () => this.#describeSelf());
  }

  /** Measures the rate. Call it regularly. */
  tick(nowMs: number): void {
    const samples = this.#samples;
    const previous = samples.at(-1) as Sample;
    if (nowMs - previous.atMs < SAMPLE_INTERVAL_MS) return;
    const latest = this.#takeSample();
    samples.push(latest);
    const isObsolete = (first: Sample, second: Sample | undefined) =>
      second !== undefined && (first.bytes === second.bytes || nowMs - first.atMs > RATE_WINDOW_MS);
    while (isObsolete(samples[0] as Sample, samples[1])) samples.shift();
    const first = samples[0] as Sample;
    if (latest.bytes > previous.bytes && latest.bytes - first.bytes >= MEASURED_BYTES_MIN) {
      this.#measuredBytesPerSecond = computeRate(first, latest);
    }
  }

  /** Asks the other nodes for their reports. Never rejects. */
  refresh(): Promise<void> {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    if (nowMs - this.#survey.startedMs >= REUSE_MS) {
      this.#survey = { startedMs: nowMs, finished: this.#askOthers() };
    }
    return this.#survey.finished;
  }

  /** Returns the current report of this node, followed by the recent reports of the others. */
  listReports(): TransferReport[] {
    const sinceMs = this.#dependencies.context.clock.monotonicMs() - REPORT_AGE_MS_MAX;
    const recent = [...this.#reports.values()].filter(({ atMs }) => atMs >= sinceMs);
    return [this.#describeSelf(), ...recent.map(({ report }) => report)];
  }

  async #askOthers(): Promise<void> {
    const { context, servers } = this.#dependencies;
    const options = { budgetMs: RESPONSE_TIMEOUT_MS };
    for (const report of (await servers.broadcast(REPORT_TRANSFER.encode(null), options)) ?? []) {
      this.#reports.set(report.node, { report, atMs: context.clock.monotonicMs() });
    }
  }

  #takeSample(): Sample {
    const { context, readTransfer } = this.#dependencies;
    return { atMs: context.clock.monotonicMs(), bytes: readTransfer().bytesReceived };
  }

  #describeSelf(): TransferReport {
    const { bytesPerSecondMax, context, map, readTransfer } = this.#dependencies;
    const { configured } = map.topology;
    const keys = configured.reduce((sum, { number }) => sum + this.#countKeys(number), 0);
    const bytesPerKey = estimateBytesPerKey(context.engine.stats(), keys);
    const keyspaces = configured.map((keyspace) => {
      return [keyspace.number, this.#describeKeyspace(keyspace, bytesPerKey)];
    });
    return {
      node: map.nameOf(map.self),
      epoch: map.epoch,
      keyspaces: Object.fromEntries(keyspaces),
      bytesLeft: readTransfer().bytesLeft,
      bytesPerSecond: computeRate(this.#samples[0] as Sample, this.#takeSample()),
      measuredBytesPerSecond: this.#measuredBytesPerSecond,
      bytesPerSecondMax,
    };
  }

  #describeKeyspace(keyspace: Keyspace, bytesPerKey: number): KeyspaceReport {
    const { context, map } = this.#dependencies;
    const { self, topology } = map;
    const measure = (slots: SlotSet): StoredSlots => ({
      slots: slots.size,
      bytes: Math.round(bytesPerKey * this.#countKeys(keyspace.number, slots)),
    });
    const served = topology.slotsWhere((slot) => topology.primaries(keyspace, slot).includes(self));
    const filling = topology.slotsWhere((slot) => topology.isFilling(keyspace, slot));
    const incomplete = context.rebuild.slotsIn(keyspace.number);
    return {
      complete: measure(served.without(incomplete)),
      filling: measure(topology.heldBy(keyspace, self).intersection(filling).without(served)),
      rebuilding: measure(served.intersection(incomplete)),
    };
  }

  #countKeys(keyspace: KeyspaceNumber, slots = SlotSet.ALL): number {
    const { engine } = this.#dependencies.context;
    if (engine.digests(keyspace) === undefined) return 0;
    return slots.spans().reduce((sum, span) => sum + engine.countIn({ keyspace, ...span }), 0);
  }
}

function estimateBytesPerKey(stats: EngineStats, keys: number): number {
  const { entries, liveBytes, memoryBytes, tableBytes, valueLiveBytes } = stats;
  // The first figure misses the keys outside the largest level, and the second misses pages.
  const byLevel = (liveBytes + memoryBytes + valueLiveBytes) / Math.max(1, keys);
  const byEntries = (tableBytes + memoryBytes + valueLiveBytes) / Math.max(1, entries);
  return Math.max(byLevel, byEntries);
}

function computeRate(from: Sample, to: Sample): number {
  return Math.round((1_000 * (to.bytes - from.bytes)) / Math.max(1, to.atMs - from.atMs));
}
