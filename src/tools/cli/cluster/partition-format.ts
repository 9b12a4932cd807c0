// Formats which keyspaces are unpartitioned and why, for `kvorum status`, `plan` and `keyspace`.

import type { MovePreview } from '../../../cluster/node/control/members/move-progress.ts';
import type { PartitionReport } from '../../../cluster/node/control/members/partition-report.ts';

const REASONS = {
  contention: 'many of its transactions shared a key',
  size: 'it had outgrown one replica group',
  load: 'it overloaded its nodes',
  disk: 'the disks of its nodes were filling up',
  standalone: 'its standalone clients were faster with one leader',
  scalable: 'its clients could use more nodes',
} as const;

/** Returns one line for each keyspace that is not partitioned, or that the cluster has spread. */
export function formatPartitions(reports: readonly PartitionReport[]): string[] {
  return reports
    .filter(({ by, state }) => state !== 'partitioned' || by === 'request')
    .map(formatPartition);
}

export function formatPartition(report: PartitionReport): string {
  const { keyspace, nodes, state } = report;
  const where = nodes.length === 0 ? '' : ` on ${nodes.join(', ')}`;
  const what = {
    partitioned: 'is partitioned',
    spreading: 'is being spread over all nodes',
    gathering: `is being gathered${where}`,
    unpartitioned: `is not partitioned and stays${where}`,
  }[state];
  return `Keyspace ${keyspace} ${what}, because ${formatReason(report)}`;
}

/** Returns one line for each keyspace that is unpartitioned after a plan. */
export function formatPlannedPartitions(reports: readonly PartitionReport[]): string[] {
  return reports
    .filter(({ nodes }) => nodes.length > 0)
    .map((report) => {
      const where = `${report.keyspace} is on ${report.nodes.join(', ')} alone`;
      const why = report.by === 'operator' ? '' : `, because ${formatReason(report)}`;
      return `afterwards keyspace ${where}${why}`;
    });
}

/** Says which keyspaces would use a new node. */
export function formatUseOfNewNode(node: string, preview: MovePreview): string[] {
  const { keyspacesOnNewNode: used, partitions } = preview;
  if (used === undefined) return [];
  const gathered = partitions.filter(({ nodes }) => nodes.length > 0);
  const spread = used.filter((name) => !gathered.some(({ keyspace }) => keyspace === name));
  const lines = gathered.map(({ by, keyspace, reason }) => {
    const maySpread = by === 'request' && reason === undefined;
    const caveat = maySpread ? '; if it is large, it may spread after the join' : '';
    return used.includes(keyspace)
      ? `Keyspace ${keyspace} would have a whole copy on ${node}, but still one leader${caveat}`
      : `Keyspace ${keyspace} would not use ${node}, because it is not partitioned${caveat}`;
  });
  return [`Keyspaces that would spread to ${node}: ${spread.join(', ') || 'none'}`, ...lines];
}

function formatReason({ atMs, by, reason, state }: PartitionReport): string {
  const time = `${new Date(atMs).toISOString().slice(0, 16)}Z`;
  const isTogether = state === 'gathering' || state === 'unpartitioned';
  if (by === 'configuration') return `of partition = "${isTogether ? 'none' : 'slots'}"`;
  if (by === 'operator') return `an operator asked for that at ${time}`;
  if (reason !== undefined) return `${REASONS[reason]} at ${time}`;
  return `a transaction or script spanned slots at ${time}`;
}
