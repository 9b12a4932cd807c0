// Test fixture: three nodes with a linearizable keyspace, and one slot whose leader is known.

import { ok } from 'node:assert/strict';
import type { NodeId } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { WriteRequest } from '../../src/dynamo/protocol/request.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';
import { type ClusterOptions, SimCluster } from './cluster.ts';
import { registerRunner } from './test-transactions.ts';

/** A key that is also a hash tag: all keys with this prefix are in the same slot. */
export const KEY = Buffer.from('{slot}');

export async function started(options: ClusterOptions = {}, size = 3) {
  const world = new SimWorld(1);
  const keyspaces = [DEFAULT_KEYSPACE, LINEAR];
  const cluster = new SimCluster(world, size, {
    keyspaces,
    storage: {},
    onStart: registerRunner,
    ...options,
  });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  const node = (name: string) => cluster.node(name) as Node;
  return { world, cluster, node };
}

export function put(key: Buffer, text: string): WriteRequest {
  const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
  return { keyspace: LINEAR.number, key, change };
}

/**
 * Reads the key through the node. Returns its value or, if there is none, the kind of the outcome.
 */
export async function textOf(node: Node, key: Buffer = KEY): Promise<string> {
  const found = await node.get({ keyspace: LINEAR.number, key });
  return found.kind === 'found' ? String(found.values[0]?.value) : found.kind;
}

type Fixture = Awaited<ReturnType<typeof started>>;

/**
 * Returns the name of the leader of the key's slot, as observed by a read through the node
 * `viaNode`.
 */
export async function leaderFor({ cluster, node, world }: Fixture, viaNode: string, key = KEY) {
  const read = await world.settle(node(viaNode).get({ keyspace: LINEAR.number, key }));
  ok(read.kind !== 'no-answer');
  return cluster.nameOf(read.receipt.nodes[0] as NodeId);
}

/** Returns the names of the leader of `KEY`'s slot and of the two other nodes. */
export async function findRoles(setting: Fixture) {
  const { cluster, node, world } = setting;
  // Writing through every node also lets each node learn the leader's clock.
  for (const name of cluster.names) await world.settle(node(name).write(put(KEY, 'first')));
  const leader = await leaderFor(setting, 'n1');
  const [next, last] = cluster.names.filter((name) => name !== leader) as [string, string];
  return { leader, next, last };
}
