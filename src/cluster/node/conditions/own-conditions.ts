// Finds the conditions of this node itself, and condenses them into the report of its heartbeats.
// The node is judged by its work: whether its writes reach the disk, and whether its connections
// carry full frames. Its heartbeats prove neither.

import type { NodeEngine } from '../../../dynamo/local-data/node-engine.ts';
import type { SelfReport } from '../../../dynamo/membership/gossip-message.ts';
import type { DiskFault } from '../../../parts/storage/engine.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { DataCenterLink } from '../data-center-lag.ts';
import { reportLags } from '../data-centers/reported-lags.ts';
import { listBrokenLinks } from './broken-links.ts';
import {
  computeIndexChecksum,
  findIndexConditions,
  findIndexFault,
  type IndexSource,
} from './index-conditions.ts';
import {
  describeReported,
  encodeKinds,
  type OwnCondition,
  type ReportedKind,
} from './reported-conditions.ts';

const DISK_KINDS: Readonly<Record<DiskFault, ReportedKind>> = {
  full: 'disk-full',
  'read-only': 'disk-read-only',
  failing: 'disk-failing',
  frozen: 'disk-frozen',
  'no-descriptors': 'no-descriptors',
};

/** A disk is nearly full with less free space than this multiple of its reserve. */
const LOW_SPACE_FACTOR = 2;
/** A flush and a compaction create about this many files before they remove any. */
const LOW_INODES = 32;
/** A repair may take less than a second, so the finding stays in the list for a day. */
const DAMAGE_SHOWN_MS = 86_400_000;
/** The other sources check certificates and directories, which is too costly for every round. */
const OTHER_SOURCES_INTERVAL_MS = 2_000;

export interface OwnConditionSources {
  readonly map: ClusterMap;
  readonly engine: Pick<NodeEngine, 'condition'>;
  readonly search: IndexSource;
  readonly isMovePaused: () => boolean;
  readonly listLinks: () => readonly DataCenterLink[];
  /** Returns the conditions of the node's identity, and of the process around the node. */
  readonly listOthers: () => readonly OwnCondition[];
}

export class OwnConditions {
  readonly #sources: OwnConditionSources;
  #lastDamage = { count: 0, atMs: Number.NEGATIVE_INFINITY };
  #others = { bits: 0, indexChecksum: 0, atMs: Number.NEGATIVE_INFINITY };

  constructor(sources: OwnConditionSources) {
    this.#sources = sources;
  }

  list(): OwnCondition[] {
    const { map, listOthers, search } = this.#sources;
    const name = map.nameOf(map.self);
    return [
      ...this.#listStorageKinds().map((kind) => describeReported(kind, name)),
      ...findIndexConditions(name, search),
      ...listOthers(),
    ];
  }

  report(): SelfReport {
    const { listLinks, map } = this.#sources;
    if (map.clock.monotonicMs() - this.#others.atMs >= OTHER_SOURCES_INTERVAL_MS) this.refresh();
    const lags = reportLags(map, listLinks());
    const { bits, indexChecksum } = this.#others;
    return {
      conditions: encodeKinds(this.#listStorageKinds()) | bits,
      brokenLinks: listBrokenLinks(map),
      ...(indexChecksum !== 0 && { indexChecksum }),
      ...(lags.length > 0 && { lags }),
    };
  }

  /** Reads the other sources for the next report. */
  refresh(): void {
    const { map, listOthers, search } = this.#sources;
    const fault = findIndexFault(search);
    const bits = encodeKinds([...listOthers(), ...(fault ? [fault] : [])].map(({ kind }) => kind));
    const record = fault?.records[0];
    const indexChecksum = record === undefined ? 0 : computeIndexChecksum(record);
    this.#others = { bits, indexChecksum, atMs: map.clock.monotonicMs() };
  }

  #listStorageKinds(): ReportedKind[] {
    const { engine, map } = this.#sources;
    const { damageFound, disk, diskFault, diskReservedBytes, isDamaged } = engine.condition();
    const nowMs = map.clock.monotonicMs();
    if (damageFound > this.#lastDamage.count)
      this.#lastDamage = { count: damageFound, atMs: nowMs };
    const kinds: ReportedKind[] = [];
    const isLow = disk !== undefined && disk.freeBytes < LOW_SPACE_FACTOR * diskReservedBytes;
    if (diskFault !== undefined) kinds.push(DISK_KINDS[diskFault]);
    else if (isLow || (disk?.freeInodes ?? LOW_INODES) < LOW_INODES) kinds.push('disk-low');
    if (this.#sources.isMovePaused()) kinds.push('move-paused');
    if (isDamaged) kinds.push('damage');
    else if (nowMs - this.#lastDamage.atMs < DAMAGE_SHOWN_MS) kinds.push('repaired-damage');
    return kinds;
  }
}
