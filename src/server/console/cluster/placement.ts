// Says whether a keyspace is spread over all nodes or gathered on a few, and why.

import type { StatusResponse } from '../../api/status.ts';
import { formatList } from '../text/formatting.ts';

type Partition = StatusResponse['partitions'][number];

const REASONS = {
  configuration: 'Its setting "partition" requires that.',
  operator: 'An operator has chosen that.',
  request: 'A transaction or script spanned slots.',
  contention: 'Many of its transactions shared a key.',
  size: 'It had outgrown one replica group.',
  load: 'It overloaded its nodes.',
  disk: 'The disks of its nodes were filling up.',
  standalone: 'Its standalone clients are faster with one leader.',
  scalable: 'Its clients could use more nodes.',
} as const;

/** `partition` is undefined for a keyspace whose mode was never chosen. */
export function describePlacement(partition: Partition | undefined): string {
  if (partition === undefined) return 'spread';
  const nodes = formatList(partition.nodes);
  const where = nodes === '' ? '' : ` on ${nodes}`;
  return {
    partitioned: 'spread',
    spreading: 'being spread',
    gathering: `being gathered${where}`,
    unpartitioned: `gathered${where}`,
  }[partition.state];
}

export function explainPlacement({ by, reason }: Partition): string {
  return REASONS[by === 'request' ? (reason ?? by) : by];
}

/** Explains why some nodes hold no keys of a keyspace. Returns undefined if none is gathered. */
export function describeGathered({ partitions }: StatusResponse): string | undefined {
  const sentences = partitions
    .filter(({ state }) => state !== 'partitioned')
    .map((each) => `The keyspace ${each.keyspace} is ${describePlacement(each)}.`);
  return sentences.length === 0 ? undefined : sentences.join(' ');
}
