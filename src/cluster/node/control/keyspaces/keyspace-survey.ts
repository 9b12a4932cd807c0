// Collects the load and size of the keyspaces and the use of the disks, for partition-policy.ts.

import type { Clock } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { machineOf } from '../../../../base/process-names.ts';
import type {
  KeyspaceCount,
  KeyspaceCounts,
} from '../../../../dynamo/admission/keyspace-counts.ts';
import type { NodeEngine } from '../../../../dynamo/local-data/node-engine.ts';
import { json, repeated } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import { KEYSPACE } from '../../../../dynamo/protocol/field-codec.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { DiskUse } from '../../../topology/partition-decision.ts';
import type { KeyspaceLoad } from '../../../topology/spreading-cost.ts';
import type { PartitionChoice } from '../../../topology/topology.ts';
import { contactOf } from '../../cluster-info.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';
import { estimateSize, type KeyspaceSizes, type LocalSize } from './keyspace-sizes.ts';

/** The request names the keyspaces whose size is wanted. */
export const SURVEY_KEYSPACES = new PeerCall('survey-keyspaces', {
  request: repeated(KEYSPACE),
  response: json<NodeReport>(),
});

interface SurveyDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly engine: NodeEngine;
  readonly servers: ServerLink;
  readonly counts: KeyspaceCounts;
  readonly sizes: KeyspaceSizes;
}

interface NodeReport {
  /** The time that the counts cover. */
  readonly periodMs: number;
  readonly counts: readonly KeyspaceCount[];
  /** By keyspace number. A size is missing until the node has measured it. */
  readonly sizes: Readonly<Record<number, LocalSize | undefined>>;
  readonly slotMapSentAtMs: number;
  readonly disk: DiskUse & { readonly node: string };
}

export class KeyspaceSurvey {
  readonly #dependencies: SurveyDependencies;
  #reportedMs: number;

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    this.#reportedMs = dependencies.clock.monotonicMs();
    dependencies.servers.handle(SURVEY_KEYSPACES, (measured) => this.#report(measured));
  }

  async run(measured: readonly KeyspaceNumber[]): Promise<SurveyResult> {
    const own = this.#report(measured);
    const request = SURVEY_KEYSPACES.encode(measured);
    const responses = (await this.#dependencies.servers.broadcast(request)) ?? [];
    return new SurveyResult([own, ...responses]);
  }

  #report(measured: readonly KeyspaceNumber[]): NodeReport {
    const { clock, counts, map, servers, sizes } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    const periodMs = Math.max(1, nowMs - this.#reportedMs);
    this.#reportedMs = nowMs;
    const known = measured.map((keyspace) => [keyspace, sizes.peek(keyspace)]);
    const first = map.topology.served[0] as Keyspace;
    const ownSlots = map.topology.slotsWhere((slot) => contactOf(map, first, slot) === map.self);
    return {
      periodMs,
      counts: counts.take(ownSlots),
      sizes: Object.fromEntries(known),
      slotMapSentAtMs: servers.slotMapSentAtMs,
      disk: { node: map.nameOf(map.self), ...this.#measureDisk() },
    };
  }

  /** A disk of unknown size has no room. */
  #measureDisk(): DiskUse {
    const stats = this.#dependencies.engine.stats();
    return {
      dataBytes: stats.tableBytes + stats.valueFileBytes + stats.memoryBytes,
      freeBytes: Math.max(0, (stats.disk?.freeBytes ?? 0) - stats.diskReservedBytes),
    };
  }
}

export class SurveyResult {
  /** The requests per second of all keyspaces. */
  readonly requests: number;
  /** By the name of the machine, whose processes share the disk. */
  readonly disks = new Map<string, DiskUse>();
  readonly #reports: readonly NodeReport[];

  constructor(reports: readonly NodeReport[]) {
    this.#reports = reports;
    this.requests = this.#rateOf(undefined, (count) => count.requests);
    for (const { disk } of reports) {
      const machine = machineOf(disk.node);
      const dataBytes = disk.dataBytes + (this.disks.get(machine)?.dataBytes ?? 0);
      this.disks.set(machine, { dataBytes, freeBytes: disk.freeBytes });
    }
  }

  get nodeCount(): number {
    return this.#reports.length;
  }

  loadOf(keyspace: KeyspaceNumber, choice: PartitionChoice | undefined): KeyspaceLoad {
    // With few keys or one owner, only a request for the slot map reveals a cluster client.
    const sinceMs = choice?.partition === 'none' ? choice.atMs : 0;
    const isMapInUse = this.#reports.some(({ slotMapSentAtMs }) => slotMapSentAtMs > sinceMs);
    const assumedShare = isMapInUse ? 0 : 1;
    return {
      requests: this.#rateOf(keyspace, (count) => count.requests),
      leaderCommands: this.#rateOf(keyspace, ({ commands }) => commands?.total),
      hottestCommands: this.#rateOf(keyspace, ({ commands }) => commands?.hottest),
      standaloneCommands: this.#rateOf(keyspace, ({ commands }) => {
        if (commands === undefined) return 0;
        const { hottest, standaloneShare = assumedShare, unidentified } = commands;
        return standaloneShare * (unidentified - hottest);
      }),
      transactions: this.#rateOf(keyspace, (count) => count.transactions),
      hottestTransactions: this.#rateOf(keyspace, (count) => count.hottestTransactions),
      slotChanges: this.#rateOf(keyspace, ({ commands, slotChanges }) => {
        if (commands === undefined) return slotChanges;
        const { standaloneShare = assumedShare, unidentified } = commands;
        return Math.min(slotChanges, standaloneShare * unidentified);
      }),
      coordinatedMs: this.#rateOf(keyspace, (count) => count.coordinatedMs),
    };
  }

  /** Returns the requests per second that have paid for order across keys. */
  orderedRateOf(keyspace: KeyspaceNumber): number {
    return this.#rateOf(keyspace, (count) => count.ordered);
  }

  /** Returns undefined unless all nodes have measured the keyspace. */
  sizeOf(keyspace: KeyspaceNumber): number | undefined {
    const known = this.#reports.flatMap(({ sizes }) => sizes[keyspace] ?? []);
    return known.length === this.#reports.length ? estimateSize(known) : undefined;
  }

  /** Returns an upper bound for one copy of any keyspace with this many copies on these nodes. */
  boundSize(nodes: readonly string[], copies: number): number {
    const sizes = new Map(this.#reports.map(({ disk }) => [disk.node, disk.dataBytes]));
    return sumOf(nodes, (node) => sizes.get(node) ?? Infinity) / copies;
  }

  #rateOf(
    keyspace: KeyspaceNumber | undefined,
    read: (count: KeyspaceCount) => number | undefined,
  ): number {
    let rate = 0;
    for (const { counts, periodMs } of this.#reports) {
      for (const count of counts) {
        if (keyspace !== undefined && count.keyspace !== keyspace) continue;
        rate += (1_000 * (read(count) ?? 0)) / periodMs;
      }
    }
    return rate;
  }
}
