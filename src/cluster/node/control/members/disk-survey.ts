// Asks the nodes how full their disks are, and how much data they have in the slots of a plan, for
// room-guard.ts.

import type { DiskSpace } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import { machineOf } from '../../../../base/process-names.ts';
import { DISK_SURVEY_RELEASE } from '../../../../base/release.ts';
import { SlotSet, type SlotSpan } from '../../../../base/slot-set.ts';
import { json } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import { moveReserveBytes } from '../../../../dynamo/replication/replica/recovery/move-reserve.ts';
import type { Engine } from '../../../../parts/storage/engine.ts';
import type { NodeDisk } from '../../../topology/disk-room.ts';
import { sumOf } from '../../../topology/load-trend.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';

export const SURVEY_DISKS = new PeerCall('survey-disks', {
  request: json<readonly SlotSpan[]>(),
  response: json<DiskReport>(),
});

export interface DiskReport {
  readonly node: string;
  /** Undefined if the operating system does not tell the size of the disk. */
  readonly disk?: NodeDisk | undefined;
  /** By keyspace number, the bytes in each span of the request. Empty keyspaces are left out. */
  readonly spanBytes: Readonly<Record<number, readonly number[] | undefined>>;
}

interface SurveyDependencies {
  readonly map: ClusterMap;
  readonly engine: Engine;
  readonly servers: ServerLink;
}

export class DiskSurvey {
  readonly #dependencies: SurveyDependencies;

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.handle(SURVEY_DISKS, (spans) => this.#report(spans));
  }

  /** Whether all members have a release that answers. */
  get isSupported(): boolean {
    return this.#dependencies.map.hasRelease(DISK_SURVEY_RELEASE);
  }

  /** Resolves with the reports of the nodes that respond, by their names. */
  async run(spans: readonly SlotSpan[] = []): Promise<Map<string, DiskReport>> {
    if (!this.isSupported) return new Map();
    const responses = this.#dependencies.servers.broadcast(SURVEY_DISKS.encode(spans));
    const reports = [this.#report(spans), ...((await responses) ?? [])];
    return new Map(reports.map((report) => [report.node, report]));
  }

  #report(spans: readonly SlotSpan[]): DiskReport {
    const { engine, map } = this.#dependencies;
    const node = map.nameOf(map.self);
    const stats = engine.stats();
    const deadBytes = Math.round(stats.deadBytes);
    const fileBytes = stats.tableBytes + stats.valueFileBytes;
    const liveBytes = Math.max(0, fileBytes - deadBytes) + stats.memoryBytes;
    const disk = stats.disk && {
      ...describeFileSystem(node, stats.disk, stats.diskReservedBytes),
      liveBytes,
      deadBytes,
    };
    return { node, disk, spanBytes: spans.length === 0 ? {} : this.#measure(spans, liveBytes) };
  }

  #measure(spans: readonly SlotSpan[], liveBytes: number): DiskReport['spanBytes'] {
    const { engine, map } = this.#dependencies;
    const countKeys = (keyspace: KeyspaceNumber, within: readonly SlotSpan[]) => {
      if (engine.digests(keyspace) === undefined) return 0;
      return sumOf(within, (span) => engine.countIn({ keyspace, ...span }));
    };
    const all = SlotSet.ALL.spans();
    const used = map.topology.configured.filter(({ number }) => countKeys(number, all) > 0);
    const bytesPerKey = liveBytes / sumOf(used, ({ number }) => countKeys(number, all));
    const sizes = used.map(({ number }) => {
      return [number, spans.map((span) => Math.round(bytesPerKey * countKeys(number, [span])))];
    });
    return Object.fromEntries(sizes);
  }
}

/** Returns the figures of a node's disk that do not depend on its data. */
export function describeFileSystem(node: string, space: DiskSpace, diskReservedBytes: number) {
  const { fileSystemId: id = machineOf(node), freeBytes, totalBytes } = space;
  const reservedBytes = Math.round(moveReserveBytes(diskReservedBytes));
  return { id, freeBytes, totalBytes, reservedBytes };
}
