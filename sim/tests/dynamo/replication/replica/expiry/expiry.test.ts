// Tests that expired keys are not counted, even before they are purged, and that a new expiry
// applies to all siblings.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import type { Change, WriteRequest } from '../../../../../../src/dynamo/protocol/request.ts';
import { LATEST, SIBLINGS, SimCluster } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEYS = 30;

test('nodes count each live key and each expired key exactly once', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3);
  for (const name of cluster.names) await world.settle(cluster.start(name));
  await world.runFor(2_000);
  const nodes = cluster.running() as Node[];
  const [node] = nodes as [Node];
  const sumOf = (of: (figures: ReturnType<Node['keyFigures']>) => number) => {
    return nodes.reduce((sum, each) => sum + of(each.keyFigures()), 0);
  };
  const keys = () => sumOf(({ keyspaces }) => keyspaces[0]?.keys ?? 0);
  const expiring = () => sumOf(({ keyspaces }) => keyspaces[0]?.expiring.keys ?? 0);
  const expiresAt = node.wallMs() + 20_000;
  for (let i = 0; i < KEYS; i++) {
    const lasting = i % 3 === 0;
    const value = Buffer.from('v');
    const change = { kind: 'put', value, expiresAt: lasting ? 0 : expiresAt } as const;
    const request = { keyspace: LATEST, key: Buffer.from(`key-${i}`), change, w: 3 };
    assert.equal((await world.settle(node.write(request), 5_000)).kind, 'ok');
  }
  assert.deepEqual([keys(), expiring(), sumOf(({ expired }) => expired)], [30, 20, 0]);
  assert.equal(await world.settle(node.countKeys(LATEST)), 30);
  await world.runUntil(() => node.wallMs() > expiresAt + 100, 60_000);
  assert.equal(await world.settle(node.countKeys(LATEST)), 10);
  assert.deepEqual([keys(), expiring(), sumOf(({ expired }) => expired)], [10, 0, 20]);
  await world.runFor(10_000);
  assert.deepEqual([keys(), expiring(), sumOf(({ expired }) => expired)], [10, 0, 20]);
});

test('setting an expiry keeps the siblings of a key, and they expire together', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(2_000);
  const [node, other] = cluster.running() as [Node, Node];
  const at = { keyspace: SIBLINGS, key: Buffer.from('cart') };
  const write = async (change: Change, options: Partial<WriteRequest> = {}) => {
    return (await world.settle(node.write({ ...at, change, w: 3, ...options }), 5_000)).kind;
  };
  const values = async () => {
    const read = await world.settle((async () => other.get(at))(), 5_000);
    return read.kind === 'found' ? read.values.map(({ value }) => String(value)) : [];
  };
  for (const value of ['bread', 'milk', 'eggs']) {
    await write({ kind: 'put', value: Buffer.from(value), expiresAt: 0 }, { context: [] });
  }
  const moment = (ms: number) => Buffer.from(String(node.wallMs() + ms));
  const edit = (ms: number) => ({ kind: 'edit', name: 'expiry', words: [moment(ms)] }) as const;
  assert.equal(await write(edit(90_000)), 'ok');
  assert.equal(await write({ kind: 'expire', expiresAt: node.wallMs() + 20_000 }), 'ok');
  assert.deepEqual(await values(), ['eggs', 'milk', 'bread']);
  await world.runFor(21_000);
  assert.deepEqual(await values(), []);
});
