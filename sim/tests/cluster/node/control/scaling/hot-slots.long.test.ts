// Tests that a busy node gives away slots if and only if that reduces its load.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { slotOf } from '../../../../../../src/dynamo/ring/slot.ts';
import { LATEST, SimCluster } from '../../../../../cluster/cluster.ts';
import { Meter } from '../../../../../world/metered-host.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const AFTER_MS = 10_000;
/**
 * CPU time of one request on the node that receives it. At `PER_SECOND` requests, the node is 80 %
 * busy.
 */
const REQUEST_MS = 50;
const PER_SECOND = 16;

interface Workload {
  readonly keys: readonly string[];
  readonly dataCenters?: readonly string[];
  /** Returns the nodes to which clients send a request, given the owner of the key's slot. */
  readonly asked: (owner: string) => readonly string[];
}

/** Runs the workload and returns the names of the nodes that gave away a share of their slots. */
async function findRebalancedNodes({ keys, dataCenters = ['dc1', 'dc1', 'dc1'], asked }: Workload) {
  const world = new SimWorld(1);
  const meters = new Map<string, Meter>();
  const cluster = new SimCluster(world, dataCenters.length, {
    ...{ dataCenters, relieveAfterMs: AFTER_MS },
    saboteur: (host, name) => {
      const meter = new Meter(host.clock);
      meters.set(name, meter);
      return meter.host(host);
    },
  });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const ownerOf = (key: Buffer) => {
    const { members, placement } = cluster.topology;
    return members[placement.owners[slotOf(key)] as number]?.name ?? '';
  };
  for (let step = 0; step < (PER_SECOND * 3 * AFTER_MS) / 1_000; step++) {
    const key = Buffer.from(keys[step % keys.length] as string);
    for (const name of asked(ownerOf(key))) {
      meters.get(name)?.work(REQUEST_MS, () => {
        cluster.node(name)?.get({ keyspace: LATEST, key });
      });
    }
    await world.runFor(1_000 / PER_SECOND);
  }
  const { members } = cluster.topology;
  await world.settle(cluster.closeAll());
  return members.flatMap(({ name, relief }) => (relief?.share ? [name] : []));
}

const MANY = Array.from({ length: 100 }, (_, at) => `k${at}`);

test('a node with a hot key gives away slots', async () => {
  const owners = new Set<string>();
  const asked = (owner: string) => [...owners.add(owner)];
  deepEqual(await findRebalancedNodes({ keys: ['k1'], asked }), [...owners]);
});

test('a node that receives all requests for all keys has no hot slots', async () => {
  deepEqual(await findRebalancedNodes({ keys: MANY, asked: () => ['n2'] }), []);
});

test('a data center with all the clients keeps its slots', async () => {
  const dataCenters = ['east', 'east', 'west', 'west', 'west'];
  deepEqual(await findRebalancedNodes({ keys: MANY, dataCenters, asked: () => ['n1', 'n2'] }), []);
});
