// An unconditional put uses the batched fast path, regardless of the key's history.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Change } from '../../../../../src/dynamo/protocol/request.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { PlainPipeline } from '../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const EXPIRING = 2 as KeyspaceNumber;
const TTL_MS = 3_600_000;
const KEYSPACES = [
  DEFAULT_KEYSPACE,
  { ...DEFAULT_KEYSPACE, number: EXPIRING, name: 'expiring', ttlMs: TTL_MS },
];

test('puts of purged, counted, expired and renewed keys are confirmed in a batch', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, { storage: {}, keyspaces: KEYSPACES });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.names.every((name) => !cluster.slotsRebuilding(name)));
  await world.runFor(1_000);
  const n1 = () => cluster.node('n1')!;
  const write = async (name: string, change: Change) => {
    const request = { keyspace: LATEST, key: Buffer.from(name), change };
    assert.equal((await world.settle(Promise.resolve(n1().write(request)))).kind, 'ok');
  };
  const read = async (keyspace: KeyspaceNumber, name: string) => {
    const reading = cluster.node('n2')!.get({ keyspace, key: Buffer.from(name), r: 3 });
    const outcome = await world.settle(Promise.resolve(reading));
    assert.ok(outcome.kind !== 'no-answer');
    return { ...outcome, live: outcome.kind === 'found' ? outcome.values[0] : undefined };
  };
  const putInBatch = async (keyspace: KeyspaceNumber, name: string) => {
    const pipeline = new PlainPipeline(n1());
    assert.ok(pipeline.put(keyspace, name, 'new'), name);
    await world.settle(pipeline.done());
    assert.equal(pipeline.replies[0]?.kind, 'written', name);
    const { live } = await read(keyspace, name);
    assert.equal(String(live?.value), 'new');
    return live;
  };
  const value = Buffer.from('1');
  const names = ['purged', 'counted', 'expired', 'renewed'];
  for (const name of names) await write(name, { kind: 'put', value, expiresAt: 0 });
  await write('purged', { kind: 'delete' });
  await write('counted', { kind: 'edit', name: 'add', words: [value] });
  await write('expired', { kind: 'expire', expiresAt: n1().wallMs() + 500 });
  await write('renewed', { kind: 'expire', expiresAt: n1().wallMs() + TTL_MS });
  // The context of an absent key is the purge watermark of its slot.
  while ((await read(LATEST, '{purged}unwritten')).context.length === 0) await world.runFor(1_000);
  await world.runFor(1_000);
  for (const name of [...names, '{purged}unwritten']) await putInBatch(LATEST, name);
  const { expiresAt = 0 } = (await putInBatch(EXPIRING, 'default')) ?? {};
  assert.ok(Math.abs(expiresAt - n1().wallMs() - TTL_MS) < 1_000, `expires at ${expiresAt}`);

  await putInBatch(LATEST, 'restarted');
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  await world.runFor(3_000);
  await putInBatch(LATEST, 'restarted');
  await world.runFor(100);
  const { context } = await read(LATEST, 'restarted');
  assert.deepEqual(
    context.map(({ isClosed }) => isClosed),
    [true],
    'the earlier incarnation must be pruned from the context',
  );
  await world.settle(cluster.closeAll());
});
