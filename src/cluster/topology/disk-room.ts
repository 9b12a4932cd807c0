// The one rule that says whether data fits on the disks. Every plan and load is checked by it.
//
//   free + dead  ≥  what the disk gains  +  a margin for the estimate  +  the reserve of moves
//
// Nodes on one file system share its free space, so their changes are added up. A disk that ends
// with less data is never refused, because it can give up slots before it takes any.

import { sumOf } from '../../base/lists/sums.ts';
import { machineOf } from '../../base/process-names.ts';
import { formatByteSize } from '../../base/size-text.ts';
import { moveReserveBytes } from '../../dynamo/protocol/move-reserve.ts';

/** The file system of a node, and the node's own data on it. */
export interface NodeDisk {
  /** The same for all nodes on one file system. */
  readonly id: string;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The free space below which the node refuses writes. Moves leave more (move-reserve.ts). */
  readonly reservedBytes: number;
  readonly liveBytes: number;
  /** Data that is deleted, replaced or given away, and whose space the node frees when needed. */
  readonly deadBytes: number;
}

export interface DataChange {
  readonly node: string;
  /** Undefined for a node that is down or has not started. Its room is not checked. */
  readonly disk: NodeDisk | undefined;
  readonly gainedBytes: number;
  readonly releasedBytes: number;
  /** What a running migration has yet to add, or to take away if it is negative. */
  readonly pendingBytes: number;
}

/** The data and the file system of one machine. Only the change is known for an unknown disk. */
export interface DiskForecast {
  readonly node: string;
  readonly changeBytes: number;
  readonly liveBytes?: number;
  /** The remaining figures are those of the whole file system. */
  readonly totalBytes?: number;
  readonly usedBytes?: number;
  readonly usedBytesAfter?: number;
  readonly missingBytes?: number;
}

export interface RoomForecast {
  readonly disks: readonly DiskForecast[];
  /** One clause for each file system without room. */
  readonly shortages: readonly string[];
}

/** The sizes of slots are estimates, so a disk needs this much more than it is expected to gain. */
const MARGIN_SHARE = 0.05;
/** Two of the sixteen tranches of a migration are stored on their old and their new nodes. */
const IN_TRANSIT_SHARE = 2 / 16;

type ChangeKind = 'move' | 'load';

export function forecastRoom(
  changes: readonly DataChange[],
  kind: ChangeKind = 'move',
): RoomForecast {
  const known = changes.filter(hasDisk);
  const fileSystems = new Map(
    [...Map.groupBy(known, ({ disk }) => disk.id)].map(([id, sharers]) => {
      return [id, forecastFileSystem(sharers, kind)];
    }),
  );
  const machines = Map.groupBy(changes, ({ node }) => machineOf(node));
  const disks = [...machines].map(([node, processes]): DiskForecast => {
    const changeBytes = sumOf(processes, computeNetBytes);
    const reporting = processes.filter(hasDisk);
    const fileSystem = reporting[0] && fileSystems.get(reporting[0].disk.id);
    if (fileSystem === undefined) return { node, changeBytes };
    const liveBytes = sumOf(reporting, ({ disk }) => disk.liveBytes);
    return { node, changeBytes, liveBytes, ...fileSystem.figures };
  });
  return { disks, shortages: [...fileSystems.values()].flatMap(({ shortage }) => shortage ?? []) };
}

type KnownChange = DataChange & { readonly disk: NodeDisk };

function hasDisk(change: DataChange): change is KnownChange {
  return change.disk !== undefined;
}

function forecastFileSystem(sharers: readonly KnownChange[], kind: ChangeKind) {
  const totalBytes = Math.max(...sharers.map(({ disk }) => disk.totalBytes));
  const freeBytes = Math.min(...sharers.map(({ disk }) => disk.freeBytes));
  const deadBytes = sumOf(sharers, ({ disk }) => disk.deadBytes);
  const dataBytes = sumOf(sharers, ({ disk, gainedBytes, pendingBytes }) => {
    return disk.liveBytes + disk.deadBytes + Math.max(0, pendingBytes) + gainedBytes;
  });
  const reservedBytes = Math.max(...sharers.map(({ disk }) => disk.reservedBytes));
  const reserveBytes = moveReserveBytes(reservedBytes, dataBytes);
  const availableBytes = freeBytes + deadBytes - sumOf(sharers, (each) => each.pendingBytes);
  const neededBytes = computeNeededBytes({
    gainedBytes: sumOf(sharers, (each) => each.gainedBytes),
    releasedBytes: sumOf(sharers, (each) => each.releasedBytes),
  });
  const missingBytes =
    neededBytes === 0 ? 0 : Math.max(0, Math.ceil(neededBytes + reserveBytes - availableBytes));
  const usedBytes = totalBytes - freeBytes;
  const usedBytesAfter = Math.max(0, usedBytes - deadBytes + sumOf(sharers, computeNetBytes));
  const figures = { totalBytes, usedBytes, usedBytesAfter, missingBytes };
  if (missingBytes === 0) return { figures };
  const names = [...new Set(sharers.map(({ node }) => machineOf(node)))].join(', ');
  const shortage =
    `the disk of ${names} lacks ${formatByteSize(missingBytes)} (the ${kind} needs ` +
    `${formatByteSize(neededBytes)} and a reserve of ${formatByteSize(reserveBytes)}, ` +
    `but finds ${formatByteSize(Math.max(0, availableBytes))})`;
  return { figures, shortage };
}

/** Returns the most space that the change takes at any time. */
function computeNeededBytes({
  gainedBytes,
  releasedBytes,
}: Pick<DataChange, 'gainedBytes' | 'releasedBytes'>): number {
  if (gainedBytes < releasedBytes) return 0;
  const inTransitBytes = IN_TRANSIT_SHARE * releasedBytes;
  return (1 + MARGIN_SHARE) * (gainedBytes - releasedBytes + inTransitBytes);
}

function computeNetBytes({ gainedBytes, pendingBytes, releasedBytes }: DataChange): number {
  return pendingBytes + gainedBytes - releasedBytes;
}
