// Turns the nodes' reports of their disks into the figures from which the autoscaler decides. They
// replace those of gossip, which are rounded, and count dead data as data.

import { sumOf } from '../../../../base/lists/sums.ts';
import { countMachines } from '../../../../base/process-names.ts';
import type { Load } from '../../../../dynamo/membership/gossip-message.ts';
import { moveReserveBytes } from '../../../../dynamo/protocol/move-reserve.ts';
import type { ScaledMember } from '../../../topology/load-trend.ts';
import { BASE_DURATION_MS } from '../../../topology/partition-decision.ts';
import type { DiskReport } from '../members/disk-survey.ts';

type Reports = ReadonlyMap<string, DiskReport>;

const UNKNOWN_DISK: Partial<Load> = { dataPercent: 0, freePercent: 255 };

/** Returns the member with the figures of its file system, if it has reported them. */
export function withReportedDisk(member: ScaledMember, reports: Reports): ScaledMember {
  const { disk } = reports.get(member.name) ?? {};
  if (disk === undefined || disk.totalBytes === 0) return member;
  const sharers = [...reports.values()].filter((each) => each.disk?.id === disk.id);
  const machineCount = countMachines(sharers.map(({ node: name }) => ({ name })));
  // If all nodes share a file system, as under `kvorum dev`, a new node brings no space.
  if (machineCount > 1 && sharers.length === reports.size) {
    return { ...member, load: { ...member.load, ...UNKNOWN_DISK } };
  }
  const toPercent = (bytes: number) => Math.min(100, (100 * bytes) / disk.totalBytes);
  const dataBytes = sumOf(sharers, (each) => each.disk?.liveBytes ?? 0);
  const dataPercent = toPercent(dataBytes);
  const freePercent = toPercent(
    disk.freeBytes + sumOf(sharers, (each) => each.disk?.deadBytes ?? 0),
  );
  const load = { ...member.load, dataPercent, freePercent };
  const reservePercent = toPercent(moveReserveBytes(disk.reservedBytes, dataBytes));
  return { ...member, load, reservePercent };
}

/** Returns how long one more node would take to receive its share of the data. */
export function estimateMoveMs(reports: Reports): number {
  const all = [...reports.values()];
  const bytes = sumOf(all, ({ disk }) => disk?.liveBytes ?? 0) / (all.length + 1);
  const bytesPerSecond = Math.min(...all.map(({ moveBytesPerSecond }) => moveBytesPerSecond));
  return BASE_DURATION_MS + (1_000 * bytes) / bytesPerSecond;
}
