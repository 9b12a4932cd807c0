import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import { ByteSpan } from '../../../base/bytes.ts';
import type { Meters } from '../../admission/request-meter.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { FastPathValue, type PreparedReplies } from '../../protocol/request.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { LeaseTable } from '../replica/leases/lease-table.ts';
import type { Replica } from '../replica/replica.ts';
import { FastPath } from './fast-path.ts';

test('a request that no batch accepts is counted only by the coordinator', () => {
  const view: Partial<ClusterView> = {
    self: 0,
    epoch: 1,
    dataCenterOf: () => 'dc1',
    keyspace: () => DEFAULT_KEYSPACE,
    isOverruled: () => true,
  };
  const base = testContext({ view });
  const replica = { tentative: {}, leases: new LeaseTable(base), createFastPath: () => ({}) };
  const context = { ...base, replica: replica as Replica };
  const batches = new FastPath(context, { forwarder: {} } as Coordinator, {} as Meters);
  const key = new ByteSpan();
  key.pointAt(Buffer.from('k'));
  const { number } = DEFAULT_KEYSPACE;
  equal(batches.get(number, key, {} as PreparedReplies), false);
  equal(batches.put(number, key, new FastPathValue(), {} as PreparedReplies), false);
  deepEqual(context.traffic.above(0), []);
});
