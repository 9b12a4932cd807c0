// Clients race for pairs of keys with MSETNX. Despite crashes, a winner must own both keys of its
// pair, and no client may own only one key.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { seedsFrom } from '../../src/base/test-repeats.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYSPACE = 0 as KeyspaceNumber;
const KEYS = 40;
const CLIENTS = 120;

const keyOf = (index: number) => Buffer.from(`{pair}${index % KEYS}`);

for (const seed of seedsFrom(1, 3)) {
  test(`several keys are written together or not at all, seed ${seed}`, async () => {
    const world = new SimWorld(seed);
    const cluster = new SimCluster(world, 3);
    const areAllAlive = () => cluster.running().every((each) => each.metrics().membersAlive === 3);
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(areAllAlive);
    const won = new Set<string>();
    const unknown = new Set<string>();
    const racing = Array.from({ length: CLIENTS }, async (_, client) => {
      const index = (client * 7) % KEYS;
      const value = Buffer.from(`c${client}`);
      unknown.add(String(value));
      const others = [{ key: keyOf(index + 1 + (client % 3)), value }];
      const change = { kind: 'put-all', value, others } as const;
      const node = cluster.node(cluster.names[client % 3] as string);
      const outcome = await node?.write({ keyspace: KEYSPACE, key: keyOf(index), change });
      if (outcome?.kind === 'indeterminate') return;
      unknown.delete(String(value));
      if (outcome?.kind === 'ok') won.add(String(value));
    });
    // Clients of the crashed node never get a response.
    const completing = racing.filter((_, client) => seed % 2 === 1 || client % 3 !== 1);
    await world.runUntil(() => won.size >= 3);
    if (seed % 2 === 0) cluster.crash('n2');
    await world.settle(Promise.all(completing), 10_000);
    if (seed % 2 === 0) await world.settle(cluster.start('n2'));
    await world.runUntil(areAllAlive);
    const held = new Map<string, number>();
    for (let index = 0; index < KEYS; index++) {
      const read = { keyspace: KEYSPACE, key: keyOf(index), r: 2 };
      const outcome = await world.settle((async () => cluster.node('n1')!.get(read))(), 5_000);
      const value = outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
      held.set(value, (held.get(value) ?? 0) + 1);
    }
    held.delete('missing');
    for (const [client, keys] of held) {
      equal(keys, 2, `${client} has both keys`);
      ok(won.has(client) || unknown.has(client), `${client} got an ok or indeterminate response`);
    }
    for (const client of won) ok(held.has(client), `${client} owns the keys that it won`);
  });
}
