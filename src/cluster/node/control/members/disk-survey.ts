// Asks the nodes how full their disks are, and how much data they have in the slots of a plan, for
// room-guard.ts and the autoscaler.

import { KvorumError } from '../../../../base/errors.ts';
import type { DiskSpace } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import { sum } from '../../../../base/lists/sums.ts';
import { machineOf } from '../../../../base/process-names.ts';
import type { SlotSpan } from '../../../../base/slot-set.ts';
import { countStoredKeys } from '../../../../dynamo/local-data/local-keys.ts';
import type { NodeEngine } from '../../../../dynamo/local-data/node-engine.ts';
import { json } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import type { NodeDisk } from '../../../topology/disk-room.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';
import type { TransferSurvey } from './transfer-survey.ts';

export const SURVEY_DISKS = new PeerCall('survey-disks', {
  request: json<readonly SlotSpan[]>(),
  response: json<DiskReport>(),
});

/** Each measurement reads a few blocks, so more spans than this are measured in groups. */
const MEASUREMENTS_MAX = 64;
/** How long the measurements of a node may take. */
const MEASURING_MS_MAX = 4_000;

export interface DiskReport {
  readonly node: string;
  /** Undefined if the operating system does not tell the size of the disk. */
  readonly disk?: NodeDisk | undefined;
  /** The rate at which the node expects to receive slots. */
  readonly moveBytesPerSecond: number;
  /** By keyspace number, the bytes in each span of the request. Empty keyspaces are left out. */
  readonly spanBytes: Readonly<Record<number, readonly number[] | undefined>>;
}

interface SurveyDependencies {
  readonly map: ClusterMap;
  readonly engine: NodeEngine;
  readonly servers: ServerLink;
  readonly transfers: Pick<TransferSurvey, 'expectedBytesPerSecond'>;
}

export class DiskSurvey {
  readonly #dependencies: SurveyDependencies;

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.handle(SURVEY_DISKS, (spans) => this.#report(spans));
  }

  /** Resolves with the reports of the nodes that respond, by name. `spans` are consecutive. */
  async run(spans: readonly SlotSpan[] = []): Promise<Map<string, DiskReport>> {
    const options = spans.length === 0 ? {} : { budgetMs: MEASURING_MS_MAX };
    const responses = this.#dependencies.servers.broadcast(SURVEY_DISKS.encode(spans), options);
    const reports = [await this.#report(spans), ...((await responses) ?? [])];
    return new Map(reports.map((report) => [report.node, report]));
  }

  async #report(spans: readonly SlotSpan[]): Promise<DiskReport> {
    const { engine, map, transfers } = this.#dependencies;
    const node = map.nameOf(map.self);
    const stats = engine.stats();
    const deadBytes = Math.round(stats.freeableBytes);
    const fileBytes = stats.tableBytes + stats.valueFileBytes;
    const liveBytes = Math.max(0, fileBytes - deadBytes) + stats.memoryBytes;
    const disk = stats.disk && {
      ...describeFileSystem(node, stats.disk, stats.diskReservedBytes),
      liveBytes,
      deadBytes,
    };
    const spanBytes = spans.length === 0 ? {} : await this.#measure(spans);
    return { node, disk, moveBytesPerSecond: transfers.expectedBytesPerSecond, spanBytes };
  }

  async #measure(spans: readonly SlotSpan[]): Promise<DiskReport['spanBytes']> {
    const { engine, map } = this.#dependencies;
    const spanBytes: Record<number, number[]> = {};
    for (const { number: keyspace } of map.topology.configured) {
      if (countStoredKeys(engine, keyspace) === 0) continue;
      try {
        spanBytes[keyspace] = await this.#measureKeyspace(keyspace, spans);
      } catch (error) {
        // The engine reports a damaged table, and the other replicas tell the sizes.
        if (!(error instanceof KvorumError)) throw error;
      }
    }
    return spanBytes;
  }

  /** The bytes of a group of spans are divided by their numbers of keys. */
  async #measureKeyspace(keyspace: KeyspaceNumber, spans: readonly SlotSpan[]): Promise<number[]> {
    const { engine } = this.#dependencies;
    const groupSize = Math.ceil(spans.length / MEASUREMENTS_MAX);
    const sizes: number[] = [];
    for (let first = 0; first < spans.length; first += groupSize) {
      const group = spans.slice(first, first + groupSize);
      const { fromSlot } = group[0] as SlotSpan;
      const { toSlot } = group.at(-1) as SlotSpan;
      const range = { keyspace, fromSlot, toSlot };
      const counts = group.map((span) => countStoredKeys(engine, keyspace, [span]));
      const keys = sum(counts);
      const bytes = keys === 0 ? 0 : await engine.transfers.measureBytes(range);
      sizes.push(...counts.map((count) => Math.round((bytes * count) / Math.max(1, keys))));
    }
    return sizes;
  }
}

/** Returns the figures of a node's disk that do not depend on its data. */
export function describeFileSystem(node: string, space: DiskSpace, diskReservedBytes: number) {
  const { fileSystemId: id = machineOf(node), freeBytes, totalBytes } = space;
  const reservedBytes = Math.round(diskReservedBytes);
  return { id, freeBytes, totalBytes, reservedBytes };
}
