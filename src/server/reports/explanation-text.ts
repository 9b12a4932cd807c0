// Formats the output of `kvorum explain` and KV.EXPLAIN: the state of a key on each replica, and
// the outcome of every write.

import type { Explanation } from '../../cluster/node/explanation.ts';
import type { Store } from '../../cluster/node/store.ts';
import type { Receipt } from '../../dynamo/protocol/request.ts';

type Write = Explanation['writes'][number];

const FATES: Readonly<Record<Write['fate'], string>> = {
  answered: 'returned by reads',
  deleted: 'a delete: reads return nothing',
  expired: 'expired: reads return nothing',
  replaced: 'superseded by a later write that had seen it',
  older: 'concurrent with the returned write, which has the later timestamp',
  merged: 'concurrent with the latest write, and merged with it',
};

type Merge = NonNullable<Explanation['merge']>;

const ENTRY_FATES: Readonly<Record<Merge['entries'][number]['fate'], string>> = {
  shown: 'counts',
  added: 'is added',
  older: 'loses to a concurrent write',
  hidden: 'is hidden by a concurrent write of another type',
};

const MERGED = 'reads merge it with the other siblings';

export function formatExplanation(explanation: Explanation): string {
  const { keyspace, conflictRule, slot, replicas, standIns, hintsFor, writes } = explanation;
  const lines = [`slot ${slot}, keyspace ${keyspace} (rule ${conflictRule})`];
  if (explanation.collection !== undefined) {
    const { type, elements, bytes } = explanation.collection;
    lines.push(`type ${type}, length ${elements}, about ${bytes} bytes; versions of its head:`);
  }
  if (explanation.transaction !== undefined) {
    const { decidedBy, id, openMs } = explanation.transaction;
    const nodes = decidedBy.join(', ');
    lines.push(`locked for ${openMs} ms by transaction ${id}; it is decided by ${nodes}`);
  }
  const isMultiDataCenter = new Set(replicas.map(({ dataCenter }) => dataCenter)).size > 1;
  for (const replica of replicas) {
    const where = isMultiDataCenter ? ` in ${replica.dataCenter}` : '';
    const name = `${replica.node}${where}${replica.isAlive ? '' : ' (down)'}`;
    lines.push(`${name}: ${formatState(replica)}`);
  }
  for (const fallback of standIns) {
    lines.push(`${fallback.node} (fallback): ${formatState(fallback)}`);
  }
  if (hintsFor.length > 0) {
    lines.push(
      `hints: the queried node will deliver the key to ${hintsFor.join(', ')} once reachable`,
    );
  }
  const isMerged = conflictRule === 'merge' && writes.filter(isAnswered).length > 1;
  for (const write of writes) lines.push(formatWrite(write, isMerged));
  if (writes.length === 0) lines.push('no responding replica knows of any write');
  const { isAgreed, lease, merge } = explanation;
  if (merge !== undefined && merge.entryCount > 0) lines.push(...formatMerge(merge));
  lines.push(formatLease(lease));
  lines.push(isAgreed ? 'all replicas agree' : 'the replicas differ: they are being repaired');
  return lines.join('\n');
}

function formatMerge({ entries, entryCount }: Merge): string[] {
  const lines = entries.map(({ amount, dot, element, fate, type, writtenMs }) => {
    const subject = type === 'string' ? 'value' : `${type} element "${element}"`;
    const change = amount === undefined ? 'write' : `increment by ${amount}`;
    const written = new Date(writtenMs).toISOString();
    return `  ${subject}: ${change} ${ENTRY_FATES[fate]} (${dot}, written ${written})`;
  });
  const omitted = entryCount - entries.length;
  return [
    `the value is merged from ${entryCount} ${entryCount === 1 ? 'entry' : 'entries'}:`,
    ...lines,
    ...(omitted > 0 ? [`  and ${omitted} more`] : []),
  ];
}

function formatLease(lease: Explanation['lease']): string {
  if (lease === undefined) return 'reads: by quorum; the queried node holds no lease';
  const how = lease.isReadLocal ? 'local' : 'by quorum';
  return `reads: ${how}; ${lease.holder} holds the lease`;
}

function formatState({ state, why, dots, context }: Explanation['replicas'][number]): string {
  switch (state) {
    case 'has':
      return `has ${dots.join(', ') || 'no value'}; knows writes up to ${context.join(', ')}`;
    case 'has-nothing':
      return 'knows of no write';
    case 'silent':
      return 'does not respond';
    case 'refuses':
      return `refuses: ${why}`;
  }
}

function isAnswered({ fate }: Write): boolean {
  return fate === 'answered';
}

function formatWrite({ dot, fate, writtenMs, expiresAt, nodes }: Write, isMerged: boolean): string {
  const written = new Date(writtenMs).toISOString();
  // An expiry may be later than the last date that JavaScript can represent.
  const expiry = expiresAt === 0 ? '' : `, expires ${new Date(expiresAt).toJSON() ?? expiresAt}`;
  const outcome = isMerged && fate === 'answered' ? MERGED : FATES[fate];
  return `${dot}: ${outcome} (written ${written}${expiry}; on ${nodes.join(', ')})`;
}

/** Counts the nodes of a receipt by data center: `{ east: 2, west: 1 }`. */
export function dataCenterCounts(
  store: Pick<Store, 'cluster'>,
  { nodes }: Pick<Receipt, 'nodes'>,
): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const id of nodes) {
    const name = store.cluster.nodeDataCenter(id);
    counts[name] = (counts[name] ?? 0) + 1;
  }
  return counts;
}
