// The condition of `maxmemory`. All nodes exchange their usage, so each of them can tell it.

import { formatByteSize } from '../../../base/size-text.ts';
import { sharesSizeLimit } from '../../../dynamo/protocol/keyspace.ts';
import type { Limits } from '../../keyspace/eviction/size-limits.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import type { HealthCondition } from './condition.ts';

/** Finds the size limits under which writes are refused, because no key may be evicted. */
export function findFullKeyspaces(
  { served }: Pick<PlacedTopology, 'served'>,
  limits: Pick<Limits, 'isFull' | 'limitOf'>,
): HealthCondition[] {
  const full = served.filter(({ number }) => limits.isFull(number));
  const firstShared = full.find(sharesSizeLimit);
  return full.flatMap((keyspace): HealthCondition[] => {
    const isShared = sharesSizeLimit(keyspace);
    if (isShared && keyspace !== firstShared) return [];
    const { bytes, policy } = limits.limitOf(keyspace.number);
    const keys = isShared ? 'the keys of the databases' : `the keys of ${keyspace.name}`;
    const cause = `${keys} have reached maxmemory (${formatByteSize(bytes)})`;
    const problem = `${cause}, and ${policy} evicts none, so writes that add data are rejected`;
    const advice = 'delete keys, raise maxmemory, or choose another maxmemory-policy';
    return [{ kind: 'maxmemory', name: isShared ? 'databases' : keyspace.name, problem, advice }];
  });
}
