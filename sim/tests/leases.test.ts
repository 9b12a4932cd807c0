// Tests that a slot keeps serving transactions while its leader restarts gracefully, because the
// lease is handed over, and because requests are retried while nodes disagree about the leader.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeId } from '../../src/base/ids.ts';
import { EMPTY_VECTOR } from '../../src/causality/version-vector.ts';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { ReplyError, type Word } from '../redis/redis-client.ts';
import { RedisCluster } from '../redis/redis-cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYS = ['{slot}a', '{slot}b'].map((key) => Buffer.from(key));
/** Maximum allowed transaction latency, far below the lease duration of three seconds. */
const WAIT_MS_MAX = 500;

test('transactions continue while their leader restarts gracefully', async () => {
  const { number: keyspace } = DEFAULT_KEYSPACE;
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, { keyspaces: [DEFAULT_KEYSPACE], storage: {} });
  await world.settle(Promise.all(cluster.names.map((each) => cluster.start(each))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  await world.runFor(5_000);
  const [first] = cluster.running() as [Node];
  const read = await world.settle(first.get({ keyspace, key: KEYS[0] as Buffer }));
  ok(read.kind === 'missing');
  const leader = cluster.nameOf(read.receipt.nodes[0] as NodeId);
  const other = cluster.names.find((name) => name !== leader) as string;

  let longestMs = 0;
  const transactFor = async (ms: number) => {
    const endMs = world.nowMs + ms;
    while (world.nowMs < endMs) {
      const beganMs = world.nowMs;
      const node = cluster.node(other) as Node;
      const change = { kind: 'put', value: Buffer.from('x'), expiresAt: 0 } as const;
      const reads = await world.settle(Promise.all(KEYS.map((key) => node.get({ keyspace, key }))));
      const items = KEYS.map((key, index) => {
        const found = reads[index];
        ok(found !== undefined && found.kind !== 'no-answer');
        return { key, context: found.context, change };
      });
      equal((await world.settle(node.transact({ keyspace, items }, false))).kind, 'ok');
      longestMs = Math.max(longestMs, world.nowMs - beganMs);
      await world.runFor(20);
    }
  };
  await transactFor(1_000);
  const stopped = cluster.stop(leader);
  await transactFor(4_000);
  await stopped;
  const started = cluster.start(leader);
  await transactFor(8_000);
  await started;
  ok(longestMs < WAIT_MS_MAX, `a transaction took ${longestMs} ms`);
  await world.settle(cluster.closeAll());
});

const SCRIPT = "return redis.call('SET', KEYS[1], 'x')";
/** The requests that run on the leader of a slot. Each entry is sent as one pipeline. */
const LEADER_REQUESTS: readonly ((key: string) => Word[][])[] = [
  (key) => [['EVAL', SCRIPT, 1, key]],
  (key) => [['MULTI'], ['INCR', `${key}a`], ['INCR', `${key}b`], ['EXEC']],
  (key) => [
    ['SET', key, 1, 'NX'],
    ['INCR', key],
    ['DEL', key],
  ],
];
/** A request that takes this long has waited for a lease to expire. */
const LEASE_WAIT_MS = 2_500;

test('no request fails while a node learns late that a leader stopped or started', async () => {
  const [early, late] = ['n2', 'n3'];
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, { keyspaces: [DEFAULT_KEYSPACE, LINEAR] });
  await world.runFor(3_000);
  const nodeOf = (name: string) => cluster.node(name) as Node;
  const { members, placement } = nodeOf('n1').topology;
  /** Hash tags of unused slots that n1 leads. */
  const tags = Array.from({ length: 300 }, (_, index) => `{${index}}`).filter((tag) => {
    return members[placement.owners[slotOf(Buffer.from(tag))] as number]?.name === 'n1';
  });
  const failures: string[] = [];
  const send = async (name: string, keyspace: string, commands: Word[][]) => {
    const client = cluster.connect(name);
    const sent = [['SELECT', keyspace], ...commands].map((words) => client.send(...words));
    const errors = (await Promise.all(sent)).flat().filter((each) => each instanceof ReplyError);
    failures.push(...errors.map(({ text }) => `${commands[0]?.[0]} ${keyspace} ${name}: ${text}`));
  };
  /** Unlike a script, this reads nothing first, so it is routed before the node learns more. */
  const transact = async (name: string, key: string) => {
    const change = { kind: 'put', value: Buffer.from('x'), expiresAt: 0 } as const;
    const items = [{ key: Buffer.from(key), context: EMPTY_VECTOR, change }];
    const request = { keyspace: DEFAULT_KEYSPACE.number, items };
    const outcome = await nodeOf(name).transact(request, false);
    if (outcome.kind !== 'ok') failures.push(`${name}: ${JSON.stringify(outcome)}`);
  };
  /** Sends every kind of request to both nodes, whose transactions compete for leases. */
  const sendAll = async (phase: string) => {
    const [beganMs, sharedTags] = [world.nowMs, tags.splice(0, 6)];
    const sent: Promise<void>[] = [];
    for (const name of [early, late]) {
      await world.sleep(5);
      sent.push(...sharedTags.map((tag) => transact(name, `${tag}${name}`)));
      for (const { name: keyspace } of [DEFAULT_KEYSPACE, LINEAR]) {
        sent.push(...LEADER_REQUESTS.map((each) => send(name, keyspace, each(`${tags.pop()}`))));
      }
    }
    await Promise.all(sent);
    deepEqual(failures, [], phase);
    const tookMs = world.nowMs - beganMs;
    ok(tookMs < LEASE_WAIT_MS, `the requests took ${tookMs} ms ${phase}`);
  };
  await world.settle(sendAll('before the restart'));
  world.network.setLink('n1', late, { delayMsMin: 60 });
  await world.settle(Promise.all([cluster.stop('n1'), sendAll('while n1 stops')]));
  await world.settle(cluster.start('n1'));
  await world.runUntil(() => nodeOf(early).metrics().membersAlive === 3);
  equal(nodeOf(late).metrics().membersAlive, 2);
  await world.settle(sendAll('while n1 starts'));
  await world.settle(cluster.closeAll());
});
