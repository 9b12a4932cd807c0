// Tests that transactions go on through planned changes: a restart of their leader, and a change of
// their primaries.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { withChangedMember } from '../../../../../src/cluster/topology/steps.ts';
import type { AgreedTopology } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { findRoles, started } from '../../../../cluster/led-slot.ts';
import { ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { type Item, transact } from '../../../../cluster/test-transactions.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

/** Far below the time that the failure detector takes. */
const WAIT_MS_MAX = 500;

const pairIn = (tag: number): Item[] => ['a', 'b'].map((name) => [`{${tag}}${name}`, 'text']);

test('transactions continue while their leader restarts gracefully', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  const transactFor = async (ms: number) => {
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; await world.runFor(20)) {
      const beganMs = world.nowMs;
      equal((await world.settle(transact(node(next), LINEAR.number, pairIn(1)))).kind, 'executed');
      ok(world.nowMs - beganMs < WAIT_MS_MAX, `a transaction took ${world.nowMs - beganMs} ms`);
    }
  };
  const stopped = cluster.stop(leader);
  await transactFor(2_000);
  await stopped;
  const restarted = cluster.start(leader);
  await transactFor(2_000);
  await restarted;
  await world.settle(cluster.closeAll());
});

/** Requests that run on a leader. Each entry is sent as one pipeline. */
const LOGGED_REQUESTS: readonly ((key: string) => Word[][])[] = [
  (key) => [['EVAL', "return redis.call('INCR', KEYS[1])", 1, key]],
  (key) => [['MULTI'], ['INCR', `{${key}}a`], ['INCR', `{${key}}b`], ['EXEC']],
  (key) => [
    ['SET', key, 1, 'NX'],
    ['INCR', key],
    ['DEL', key],
  ],
];

for (const size of [3, 4]) {
  test(`no request fails while ${size} nodes restart, and one learns of it late`, async () => {
    const world = new SimWorld(1);
    const keyspaces = [DEFAULT_KEYSPACE, LINEAR];
    const cluster = await RedisCluster.started(world, size, { keyspaces, storage: {} });
    const { names } = cluster;
    const random = world.random.fork('clients');
    const failures: string[] = [];
    let count = 0;
    const send = async (name: string) => {
      const commands = random.pick(LOGGED_REQUESTS)(`key ${count++}`);
      const [client, beganMs] = [cluster.connect(name), world.nowMs];
      const select = ['SELECT', random.pick(keyspaces).name];
      const replies = await Promise.all(
        [select, ...commands].map((words) => client.send(...words)),
      );
      client.close();
      const errors = replies.flat().filter((each) => each instanceof ReplyError);
      failures.push(...errors.map(({ text }) => `${commands[0]?.[0]} on ${name}: ${text}`));
      if (world.nowMs - beganMs > 900) failures.push(`${commands[0]?.[0]} on ${name} was slow`);
    };
    const sendFor = async (ms: number, through: readonly string[]) => {
      const sent: Promise<void>[] = [];
      for (const endMs = world.nowMs + ms; world.nowMs < endMs; await world.sleep(8)) {
        sent.push(send(random.pick(through)));
      }
      await Promise.all(sent);
    };
    await world.runFor(1_000);
    for (const name of names.slice(0, 3)) {
      const others = names.filter((each) => each !== name);
      await world.settle(sendFor(100, [name]));
      world.network.setLink(name, others[1] as string, { delayMsMin: 130 });
      const restarting = world.sleep(100).then(() => cluster.stop(name));
      await world.settle(
        Promise.all([restarting.then(() => cluster.start(name)), sendFor(800, others)]),
      );
      deepEqual(failures, [], `while ${name} restarts`);
      world.network.healAll();
      await world.runUntil(() => cluster.running().every((each) => each.membersAlive === size));
    }
    await world.settle(cluster.closeAll());
  });
}

test('transactions complete while the cluster shrinks to one node', async () => {
  const { world, cluster } = await started({}, 2);
  world.network.setQuality({ delayMsMin: 20 });
  const change = { membership: 'leaving' } as const;
  const leave = (known: AgreedTopology) => withChangedMember(known, cluster.idOf('n2'), change);
  await world.settle(cluster.change(leave));
  const isMoving = () => cluster.topology.placement.moving !== undefined;
  await world.runUntil(isMoving, 60_000);
  const outcomes: Promise<{ readonly kind: string }>[] = [];
  while (isMoving()) {
    for (const node of cluster.running()) {
      outcomes.push(transact(node, LATEST, pairIn(outcomes.length % 30)));
    }
    await world.runFor(20);
  }
  ok(outcomes.length > 100);
  const all = await world.settle(Promise.all(outcomes), 10_000);
  deepEqual([...new Set(all.map(({ kind }) => kind))], ['executed']);
  await world.settle(cluster.closeAll());
});
