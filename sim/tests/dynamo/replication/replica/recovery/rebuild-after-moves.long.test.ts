// Tests a node that loses its disk after its slots have migrated. It restarts with the configured
// initial members, as if nothing had moved, and only then learns the current topology. It must not
// count towards any read quorum until it has all the data of the current replicas.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Host } from '../../../../../../src/base/host/host.ts';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { SimCluster } from '../../../../../cluster/cluster.ts';
import { knows } from '../../../../../cluster/disk-image.ts';
import { LINEAR } from '../../../../../workloads/linearizable-clients.ts';
import { PlainPipeline } from '../../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const STRICT = { ...DEFAULT_KEYSPACE, isSloppy: false };
const FIRST = ['n1', 'n2', 'n3'];
const JOINING = ['n4', 'n5', 'n6'];
/** A string that occurs in exactly those frames that carry a topology with member n6. */
const TOPOLOGY_FRAME_MARKER = 'n6:9000';

/**
 * Grows a cluster from three to six nodes, and picks a key of which only the first primary is an
 * original node.
 */
async function startGrownCluster({ number }: Keyspace) {
  const world = new SimWorld(1);
  const told = { isUntold: false };
  const saboteur = (host: Host): Host => {
    const open: Host['network']['open'] = async (...where) => {
      const endpoint = await host.network.open(...where);
      return {
        address: endpoint.address,
        send: (to, frame, channel) => {
          if (told.isUntold && Buffer.from(frame).includes(TOPOLOGY_FRAME_MARKER)) return;
          endpoint.send(to, frame, channel);
        },
        connect: (...which) => endpoint.connect(...which),
        reconnect: (...which) => endpoint.reconnect(...which),
        close: () => endpoint.close(),
      };
    };
    return { ...host, network: { open } };
  };
  const keyspaces = [STRICT, LINEAR];
  const cluster = new SimCluster(world, FIRST.length, { keyspaces, storage: {}, saboteur });
  await world.settle(Promise.all(FIRST.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum));
  await world.runUntil(() => cluster.isRebuilt());
  await world.settle(cluster.stop('n1'));
  const oldDisk = world.node('n1').directory.backup();
  ok(await world.settle(cluster.start('n1')));
  await world.runFor(2_000);
  for (const name of JOINING) ok(await world.settle(cluster.join(name)));
  const isMoved = ({ topology }: Node) => {
    return topology.placement.moving === undefined && topology.slotCounts.every((n) => n > 0);
  };
  await world.runUntil(() => cluster.running().every(isMoved), 120_000);
  await world.runFor(2_000);

  const replicasOf = (key: string) => cluster.holders(`${number}/${key}`);
  const isFirst = (name: string) => FIRST.includes(name);
  const keys = Array.from({ length: 1_000 }, (_, i) => `k${i}`);
  const key = keys.find((each) => replicasOf(each).findLastIndex(isFirst) === 0) as string;
  const [lost, other, late] = replicasOf(key) as [string, string, string];
  const at = { keyspace: number, key: Buffer.from(key) };
  const read = async (name: string) => {
    return (await world.settle(Promise.resolve((cluster.node(name) as Node).get(at)), 5_000)).kind;
  };

  const write = async () => {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    const writing = Promise.resolve((cluster.node(lost) as Node).write({ ...at, change }));
    equal((await world.settle(writing, 5_000)).kind, 'ok');
  };
  return { cluster, keys, late, lost, oldDisk, other, read, told, world, write };
}

interface LossOptions {
  readonly keyspace: Keyspace;
  /** Time after the node's start during which frames with the current topology are dropped. */
  readonly isUntoldMs?: number;
}

/**
 * Two of three primaries acknowledge a write. Then one of the two loses its disk and the other goes
 * down. Returns the read results from the two running primaries, and then from all three after
 * recovery.
 */
async function readAfterDiskLoss({ keyspace, isUntoldMs = 0 }: LossOptions): Promise<string[][]> {
  const { cluster, late, lost, other, read, told, world, write } =
    await startGrownCluster(keyspace);
  world.network.isolate(late);
  await world.runFor(3_000);
  await write();
  for (const name of [lost, other]) cluster.crash(name);
  world.node(lost).wipeDisk();
  world.network.rejoin(late);
  await world.runFor(3_000);

  told.isUntold = true;
  ok(await world.settle(cluster.start(lost)));
  await world.runFor(isUntoldMs);
  told.isUntold = false;
  await world.runFor(5_000);
  const alone = [await read(lost), await read(late)];
  ok(await world.settle(cluster.start(other)));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const all = [await read(lost), await read(late), await read(other)];
  await world.settle(cluster.closeAll());
  return [alone, all];
}

const EXPECTED = [
  ['no-answer', 'no-answer'],
  ['found', 'found', 'found'],
];

for (const keyspace of [STRICT, LINEAR]) {
  test(`no quorum loses a write that was on a lost disk: ${keyspace.name}`, async () => {
    deepEqual(await readAfterDiskLoss({ keyspace }), EXPECTED);
  });
}

test('no write is lost if the wiped node learns the current topology late', async () => {
  deepEqual(await readAfterDiskLoss({ keyspace: STRICT, isUntoldMs: 8_000 }), EXPECTED);
});

test('reads find the key while a wiped node is restarting', async () => {
  const { cluster, lost, read, world, write } = await startGrownCluster(STRICT);
  await write();
  await world.runFor(1_000);
  cluster.crash(lost);
  world.node(lost).wipeDisk();
  await world.runFor(1_000);
  const starting = cluster.start(lost);
  const found = new Set<string>();
  const endMs = world.nowMs + 1_000;
  while (world.nowMs < endMs) {
    for (const name of cluster.names) if (name !== lost) found.add(await read(name));
    await world.runFor(1);
  }
  ok(await world.settle(starting));
  deepEqual([...found], ['found']);
  await world.settle(cluster.closeAll());
});

/**
 * Restarts n1 on its disk from before the migrations, so that it knows none of the key's current
 * replicas.
 */
async function startWithOldDisk() {
  const { cluster, keys, oldDisk, told, world } = await startGrownCluster(STRICT);
  const { number: keyspace } = STRICT;
  const areJoining = (names: string[]) => names.every((name) => JOINING.includes(name));
  const key = keys.find((each) => areJoining(cluster.holders(`${keyspace}/${each}`))) as string;
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
  const request = { keyspace, key: Buffer.from(key), change };
  const written = await world.settle(Promise.resolve(cluster.node('n4')?.write(request)));
  ok(written?.kind === 'ok');
  await world.settle(cluster.stop('n1'));
  world.node('n1').directory.restore(oldDisk);
  told.isUntold = true;
  ok(await world.settle(cluster.start('n1')));
  return { cluster, dot: written.dot, key, keyspace, world };
}

test('a node on an old disk does not miss keys whose slots have moved since', async () => {
  const { cluster, key, keyspace, world } = await startWithOldDisk();
  const pipeline = new PlainPipeline(cluster.node('n1') as Node);
  await world.runUntil(() => pipeline.get(keyspace, key), 20_000);
  await world.settle(pipeline.done(), 5_000);
  const [response] = pipeline.replies;
  equal(response?.kind === 'corrected' && response.outcome.kind, 'no-answer');
  await world.settle(cluster.closeAll());
});

test('a node on an old disk confirms no flush without the newer members', async () => {
  const { cluster, keyspace, world } = await startWithOldDisk();
  await world.runUntil(() => FIRST.every((name) => cluster.wouldSendTo('n1', name)));
  equal(await world.settle((cluster.node('n1') as Node).flush(keyspace)), false);
  await world.settle(cluster.closeAll());
});

test("another node's flush covers newer members' writes on an old disk too", async () => {
  const { cluster, dot, key, keyspace, world } = await startWithOldDisk();
  await world.runUntil(() => cluster.wouldSendTo('n2', 'n1'));
  equal(await world.settle((cluster.node('n2') as Node).flush(keyspace)), true);
  await world.settle(cluster.closeAll());
  ok(knows(await world.settle(cluster.contents('n1')), `${keyspace}/${key}`, dot));
});
