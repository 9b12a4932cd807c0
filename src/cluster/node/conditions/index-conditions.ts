// The conditions of the search indexes of a node. A heartbeat has no room for a name, so it carries
// the checksum of one index, which the other nodes look up among their definitions.

import { printable } from '../../../base/byte-text.ts';
import { crc32 } from '../../../base/checksum.ts';
import type { KvorumError } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { type IndexRecord, nameOfIndex } from '../../topology/index-records.ts';
import { formatNames } from './condition.ts';
import { describeReported, type OwnCondition } from './reported-conditions.ts';

/** The indexes of a node are nearly full when they take this fraction of their limit. */
const NEARLY_FULL_SHARE = 0.8;
const NAME_BYTES_MAX = 100;
const HEAP_ADVICE = 'raise --max-old-space-size in NODE_OPTIONS, or index fewer keys or fields';

/** The part of SearchIndexes that the conditions read. */
export interface IndexSource {
  readonly figures: { readonly memoryBytes: number; readonly memoryBytesMax: number };
  readonly usedShare: number;
  listStates(): readonly {
    readonly record: IndexRecord;
    readonly state: 'building' | 'ready' | 'overflowed';
    readonly memoryBytes: number;
    readonly overflow: KvorumError | undefined;
  }[];
}

interface IndexFault {
  readonly kind: 'index-full' | 'index-nearly-full';
  /** The indexes that do not fit, or else the largest index. */
  readonly records: readonly IndexRecord[];
}

export function findIndexFault(search: IndexSource): IndexFault | undefined {
  const states = search.listStates();
  const overflowed = states.filter(({ state }) => state === 'overflowed');
  if (overflowed.length > 0) {
    return { kind: 'index-full', records: overflowed.map(({ record }) => record) };
  }
  // The memory of dropped indexes does not count, because it is freed when it is needed.
  const definedBytes = sumOf(states, ({ memoryBytes }) => memoryBytes);
  if (definedBytes === 0) return undefined;
  const share = search.usedShare * (definedBytes / search.figures.memoryBytes);
  if (share < NEARLY_FULL_SHARE) return undefined;
  const [largest] = states.toSorted((one, other) => other.memoryBytes - one.memoryBytes);
  return largest && { kind: 'index-nearly-full', records: [largest.record] };
}

/** Returns the condition of this node, which is called `name`, with all its details. */
export function findIndexConditions(name: string, search: IndexSource): OwnCondition[] {
  const fault = findIndexFault(search);
  if (fault === undefined) return [];
  const condition = { ...describeReported(fault.kind, name), problem: describeFault(name, fault) };
  const fix = search.listStates().find(({ overflow }) => overflow !== undefined)?.overflow?.fix;
  if (fix !== undefined) {
    return [
      { ...condition, advice: fix.charAt(0).toLowerCase() + fix.slice(1).replace(/\.$/, '') },
    ];
  }
  const { memoryBytes, memoryBytesMax } = search.figures;
  const isHeapTighter = search.usedShare > memoryBytes / memoryBytesMax;
  return [isHeapTighter ? { ...condition, advice: HEAP_ADVICE } : condition];
}

/** Adds the name of the index to a condition that another member has reported. */
export function withIndexName(
  condition: OwnCondition,
  checksum: number | undefined,
  defined: readonly IndexRecord[] = [],
): OwnCondition {
  const { kind, name } = condition;
  if (kind !== 'index-full' && kind !== 'index-nearly-full') return condition;
  const record = defined.find((each) => computeIndexChecksum(each) === checksum);
  if (record === undefined) return condition;
  const problem = describeFault(name, { kind, records: [record] });
  return { ...condition, problem };
}

/** The result is never 0, which stands for no index. */
export function computeIndexChecksum(record: IndexRecord): number {
  return crc32(Buffer.from(`${record.database} ${nameOfIndex(record)}`, 'latin1')) >>> 0 || 1;
}

function describeFault(node: string, { kind, records }: IndexFault): string {
  const names = formatNames(records.map(formatIndexName));
  if (kind === 'index-nearly-full') {
    return `the search indexes of ${node} are nearly full, and the largest is ${names}`;
  }
  return records.length === 1
    ? `the index ${names} does not fit into ${node}, so its queries fail there`
    : `the indexes ${names} do not fit into ${node}, so their queries fail there`;
}

function formatIndexName(record: IndexRecord): string {
  const name = printable(nameOfIndex(record).slice(0, NAME_BYTES_MAX));
  return record.database === 0 ? name : `${name} of database ${record.database}`;
}
