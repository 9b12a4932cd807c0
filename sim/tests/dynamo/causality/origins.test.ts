// Tests writes that must not inherit the origin (causality/origin.ts) of their coordinator's copy.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { Change } from '../../../../src/dynamo/protocol/request.ts';
import { KEY, started } from '../../../cluster/led-slot.ts';
import { PlainPipeline } from '../../../workloads/plain-pipeline.ts';

const AT = { keyspace: DEFAULT_KEYSPACE.number, key: KEY };
const NEVER = 3_600_000;

function put(text: string): Change {
  return { kind: 'put', value: Buffer.from(text), expiresAt: 0 };
}

async function textOf(node: Node): Promise<string> {
  const found = await node.get(AT);
  return found.kind === 'found' ? String(found.values[0]?.value) : found.kind;
}

for (const [what, write, expected] of [
  ['conditional put', { change: put('third'), condition: 'unchanged' }, 'third'],
  ['delete', { change: { kind: 'delete' } }, 'missing'],
] as const) {
  test(`a ${what} replaces what its client read on a node that is cut off`, async () => {
    const { cluster, node, world } = await started({ purgePauseMs: NEVER });
    await world.settle(node('n1').write({ ...AT, change: put('first'), condition: 'absent' }));
    await world.runFor(1_000);
    world.network.isolate('n3');
    await world.runFor(4_000);
    const second = await world.settle(node('n3').write({ ...AT, change: put('second'), w: 1 }));
    ok(second.kind === 'ok');
    await world.runFor(100);
    const third = await world.settle(
      node('n1').write({ ...AT, ...write, context: second.context }),
    );
    equal(third.kind, 'ok');
    world.network.rejoin('n3');
    await world.runFor(4_000);
    equal(await world.settle(textOf(node('n1'))), expected);
    await world.settle(cluster.closeAll());
  });
}

test('terms order the writes of a keyspace that has been made linearizable', async () => {
  const strayKeyspaces: Record<string, readonly Keyspace[]> = {};
  const { cluster, node, world } = await started({ strayKeyspaces });
  const first = await world.settle(
    node('n1').write({ ...AT, change: put('first'), condition: 'absent' }),
  );
  ok(first.kind === 'ok');
  const [absent, leader, next] = ['n1', 'n2', 'n3'];
  await world.runFor(1_000);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.stop(name))));
  for (const name of cluster.names) {
    strayKeyspaces[name] = [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }];
  }
  await world.settle(Promise.all([leader, next].map((name) => cluster.start(name))));
  await world.runFor(6_000);
  const other = { ...AT, key: Buffer.from(`${KEY}other`), change: put('') };
  equal((await world.settle(node(leader).write(other))).kind, 'ok');
  equal(node(leader).metrics().groupsLed, 1);

  world.network.isolate(leader);
  ok(new PlainPipeline(node(leader)).put(AT.keyspace, String(KEY), 'lost'));
  await world.settle(cluster.start(absent));
  await world.runFor(4_000);
  const write = { ...AT, change: put('second'), condition: 'present' } as const;
  equal((await world.settle(node(next).write(write))).kind, 'ok');
  world.network.rejoin(leader);
  await world.runFor(6_000);
  equal(await world.settle(textOf(node(leader))), 'second');
  await world.settle(cluster.closeAll());
});
