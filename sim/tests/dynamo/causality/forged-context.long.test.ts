// Tests forged contexts, which no node ever returned. Like any writer, the forger may overwrite
// what it claims to have seen, but later acknowledged writes of other clients must not be lost.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../../src/base/errors.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { actorOf, incarnationOf, nodeNumberOf } from '../../../../src/dynamo/causality/dot.ts';
import { CUT_ACTOR, type VersionVector } from '../../../../src/dynamo/causality/version-vector.ts';
import { SIBLINGS, SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const key = Buffer.from('k');

/** Ways to forge a context to which three nodes have contributed. */
const FORGERIES: readonly (readonly [what: string, forge: (v: VersionVector) => VersionVector])[] =
  [
    ['future writes', (v) => v.map(({ actor, counter }) => ({ actor, counter: counter + 9 }))],
    [
      'later incarnations',
      (v) => v.map(({ actor, counter }) => ({ actor: later(actor), counter })),
    ],
    [
      'all incarnations up to later ones',
      (v) => v.map(({ actor, counter }) => ({ actor: later(actor), counter, isClosed: true })),
    ],
    ['a large truncation', (v) => [{ actor: CUT_ACTOR, counter: 1_000_000 }, ...v]],
    ['nonexistent nodes', () => [{ actor: actorOf(77, 7), counter: 7 }]],
  ];

function later(actor: VersionVector[0]['actor']) {
  return actorOf(nodeNumberOf(actor), incarnationOf(actor) + 1_000);
}

function put(node: Node, value: string, context?: VersionVector) {
  const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
  return node.write({ keyspace: SIBLINGS, key, change, context });
}

async function valuesAt(world: SimWorld, node: Node): Promise<string[]> {
  const read = await world.settle(node.get({ keyspace: SIBLINGS, key, r: 3 }), 5_000);
  return read.kind === 'found' ? read.values.map(({ value }) => `${value}`) : [];
}

for (const [what, forge] of FORGERIES) {
  test(`a context that claims ${what} loses no acknowledged write`, async () => {
    const world = new SimWorld(1);
    const cluster = new SimCluster(world, 3);
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((node) => node.membersAlive === 3));
    const nodes = cluster.running() as [Node, Node, Node];
    let context: VersionVector = [];
    for (const node of nodes) {
      const outcome = await world.settle(put(node, 'before'), 5_000);
      if (outcome.kind === 'ok') context = outcome.context;
    }
    assert.equal(context.length, 3);
    await world.settle(put(nodes[0], 'forged', forge(context)), 5_000);
    let acknowledged = 0;
    for (let i = 0; i < 12; i++) {
      // Half of the writes have no context, so the coordinator uses the context of its local copy.
      const seen = i % 2 === 0 ? undefined : [];
      const outcome = await world.settle(put(nodes[i % 3] as Node, `v${i}`, seen), 5_000);
      if (outcome.kind !== 'ok') continue;
      acknowledged += 1;
      for (const node of nodes) assert.ok((await valuesAt(world, node)).includes(`v${i}`), `v${i}`);
    }
    assert.ok(acknowledged >= 9, `${acknowledged} of 12`);
  });
}

test('a context with an incarnation in the far future is rejected', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 1);
  await world.settle(cluster.start('n1'));
  const [node] = cluster.running() as [Node];
  await assert.rejects(
    async () => put(node, 'x', [{ actor: actorOf(5, 2 ** 32 - 1), counter: 1 }]),
    (error) => hasCode(error, 'BAD_CONTEXT'),
  );
});
