// The table of each node's data and disk before and after a plan.

import { formatByteSize } from '../../../base/size-text.ts';
import type { PlanResponse } from '../../../server/api/members.ts';
import { type Column, textTable } from '../terminal/output.ts';
import { formatSize, UNKNOWN } from './member-table.ts';

type Room = Pick<PlanResponse, 'disks' | 'shortages'>;
type Row = NonNullable<Room['disks']>[number];

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Node', text: ({ node }) => node },
  { title: 'Data', align: 'right', text: ({ liveBytes }) => formatSize(liveBytes) },
  { title: 'Change', align: 'right', text: formatChange },
  { title: 'Disk', align: 'right', text: ({ totalBytes }) => formatSize(totalBytes) },
  { title: 'Used before', align: 'right', text: (row) => formatUse(row.usedBytes, row) },
  { title: 'Used after', align: 'right', text: (row) => formatUse(row.usedBytesAfter, row) },
];

/** Returns the lines that describe the disks; none if no data moves. */
export function formatDisks({ disks = [], shortages = [] }: Room, isApplied: boolean): string[] {
  if (disks.every(({ changeBytes }) => changeBytes === 0) && shortages.length === 0) return [];
  const consequence = isApplied ? 'the move will pause' : 'this requires --force';
  return [textTable(COLUMNS, disks), ...shortages.map((text) => `${text}: ${consequence}`)];
}

function formatChange({ changeBytes }: Row): string {
  return `${changeBytes < 0 ? '-' : '+'}${formatByteSize(Math.abs(changeBytes))}`;
}

function formatUse(bytes: number | undefined, { totalBytes }: Row): string {
  if (bytes === undefined || !totalBytes) return UNKNOWN;
  return `${formatByteSize(bytes)} (${Math.round((100 * bytes) / totalBytes)} %)`;
}
