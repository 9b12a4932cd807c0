// Tests that nodes mark the overwrite of a counter (causality/counter.ts), unless a member
// could not read the mark.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { Change, WriteRequest } from '../../../../src/dynamo/protocol/request.ts';
import { LATEST as keyspace } from '../../../cluster/cluster.ts';
import { KEY as key, startLedGroup } from '../../../cluster/led-group.ts';

const putOf = (text: string): Change => ({ kind: 'put', value: Buffer.from(text), expiresAt: 0 });

async function start(definition = DEFAULT_KEYSPACE) {
  const fixture = await startLedGroup(3, definition);
  const write = async (name: string, change: Change, options: Partial<WriteRequest> = {}) => {
    const writing = fixture.node(name).write({ keyspace, key, change, ...options });
    equal((await fixture.world.settle(writing)).kind, 'ok');
  };
  const editOf = (name: 'add' | 'append' | 'expiry', word: string): Change => {
    return { kind: 'edit', name, words: [Buffer.from(word)] };
  };
  return { ...fixture, write, editOf };
}

test('a text, a counter and an overwrite on three isolated nodes leave a value', async () => {
  const { world, cluster, node, editOf, whenDown, write } = await start({
    ...DEFAULT_KEYSPACE,
    r: 1,
  });
  await write('n1', putOf('100'), { w: 'all' });
  world.network.isolate('n1');
  await whenDown('n2', 'n1');
  await write('n2', editOf('add', '1'));
  await world.runFor(100);
  world.network.isolate('n2');
  for (const a of cluster.names) for (const b of cluster.names) if (a !== b) await whenDown(a, b);
  await write('n3', putOf('300'), { w: 1, returnPrevious: true });
  await world.runFor(100);
  await write('n1', editOf('append', 'x'), { w: 1 });
  await world.runFor(100);
  await write('n2', editOf('expiry', `${node('n2').wallMs() + 3_600_000}`), { w: 1 });
  for (const name of ['n1', 'n2']) world.network.rejoin(name);
  await world.runUntil(() => cluster.running().every((each) => each.membersAlive === 3));
  for (const name of cluster.names) {
    const found = await world.settle(node(name).get({ keyspace, key, r: 'all' }));
    equal(found.kind === 'found' ? String(found.values[0]?.value) : found.kind, '300');
  }
});

test('a node that has restarted while a member is down still marks an overwrite', async () => {
  const { world, cluster, editOf, restart, write } = await start();
  for (const name of cluster.names) cluster.crash(name);
  for (const name of ['n1', 'n2']) await restart(name);
  await write('n1', editOf('add', '1'));
  await write('n1', putOf('300'), { returnPrevious: true });
  await world.runFor(100);
  const { objects } = await world.settle(cluster.durableContents('n1'));
  equal(objects.get(`${keyspace}/${key}`)?.siblings[0]?.counter?.order?.isOverwrite, true);
});
