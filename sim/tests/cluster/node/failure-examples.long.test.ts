// Plays the examples of docs/concepts/guarantees.md: the three timelines, the table's column on a
// split network, and the SET that races with a transfer.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { KEYSPACES, SIBLINGS } from '../../../cluster/cluster.ts';
import { ReplyError, type Value } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { LINEAR } from '../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../world/sim-host.ts';

/** Long enough for the failure detector to notice a change, and for hints to be delivered. */
const SETTLE_MS = 6_000;
const STRICT = {
  ...DEFAULT_KEYSPACE,
  number: 2 as KeyspaceNumber,
  name: 'strict',
  isSloppy: false,
};
const IN_STRICT = `SELECT ${STRICT.number}`;
const IN_LOCKS = `SELECT ${LINEAR.number}`;
const IN_SIBLINGS = `SELECT ${SIBLINGS}`;

async function start(size: number) {
  const world = new SimWorld(1);
  const keyspaces = [...KEYSPACES, LINEAR, STRICT];
  const cluster = await RedisCluster.started(world, size, { storage: {}, keyspaces });
  /** Sends commands on a new connection, and returns the last reply. */
  const send = async (node: string, ...commands: readonly string[]) => {
    const client = cluster.connect(node);
    const replies = await Promise.all(commands.map((each) => client.send(...each.split(' '))));
    client.close();
    return replies.at(-1) as Value;
  };
  const run = (node: string, ...commands: readonly string[]) => {
    return world.settle(send(node, ...commands));
  };
  return { world, cluster, send, run };
}

function expectRefusal(reply: Value): void {
  ok(reply instanceof ReplyError, `expected an error, but got ${reply}`);
  match(reply.text, /^(NOREPLICAS|CLUSTERDOWN) /);
}

test('a leader dies, and nothing that was acknowledged is lost', async () => {
  const { world, cluster, run } = await start(3);
  equal(await run('n1', 'SET session ann'), 'OK');
  equal(await run('n1', 'RPUSH jobs mail'), 1);
  const leader = cluster.names.find((name) => cluster.node(name)?.metrics().groupsLed) as string;
  const other = cluster.names.find((name) => name !== leader) as string;
  cluster.crash(leader);
  equal(await run(other, 'GET session'), 'ann');
  equal(await run(other, 'LPOP jobs'), 'mail');
  await world.settle(cluster.start(leader));
  await world.runFor(SETTLE_MS);
  equal(await run(leader, 'LLEN jobs'), 0);
});

test('one of three nodes is cut off, and refuses its clients', async () => {
  const { world, run } = await start(3);
  equal(await run('n1', 'SET color red'), 'OK');
  await world.runFor(100);
  world.network.isolate('n3');
  match(((await run('n3', 'SET color blue')) as ReplyError).text, /\[INDETERMINATE\]$/);
  await world.runFor(SETTLE_MS);
  equal(await run('n1', 'GET color'), 'red');
  match(((await run('n3', 'SET color green')) as ReplyError).text, /^NOREPLICAS /);
  match(((await run('n3', 'GET color')) as ReplyError).text, /^CLUSTERDOWN /);
  for (const command of ['INCR visits', 'SET lock a NX', 'RPUSH jobs mail']) {
    expectRefusal(await run('n3', command));
  }
  world.network.rejoin('n3');
  await world.runFor(4 * SETTLE_MS);
  equal(await run('n1', 'GET color'), 'blue');
});

test('five nodes split, and both sides write', async () => {
  const { world, cluster, run } = await start(5);
  await world.runFor(SETTLE_MS);
  // The hash tag gives all keys the same primaries.
  const [left, beside, right] = cluster.holders('0/{a}') as [string, string, string];
  await run(left, 'MSET {a}visits 10 {a}session ann');
  await run(left, IN_SIBLINGS, 'SET {a}cart bread');
  const read = (await run(left, IN_SIBLINGS, 'KV.GET {a}cart R 3')) as Value[];
  const context = read[read.indexOf('context') + 1];
  const others = cluster.names.filter((name) => name !== left && name !== beside);
  world.network.partition([left, beside], others);
  await world.runFor(SETTLE_MS);

  equal(await run(left, 'SET {a}color red'), 'OK');
  equal(await run(right, 'SET {a}color blue'), 'OK');
  equal(await run(left, 'GET {a}color'), 'red');
  equal(await run(right, 'GET {a}color'), 'blue');
  equal(await run(left, 'DEL {a}session'), 1);
  expectRefusal(await run(right, 'GET {a}session'));
  equal(await run(right, 'SET {a}session ann'), 'OK');
  for (const node of [left, right]) {
    equal(await run(node, 'INCR {a}visits'), 11);
    await run(node, IN_SIBLINGS, `KV.PUT {a}cart ${node} CONTEXT ${context}`);
  }
  equal(await run(left, 'SET {a}lock a NX'), 'OK');
  expectRefusal(await run(right, 'SET {a}lock b NX'));
  equal(await run(left, IN_LOCKS, 'SET {a}lock a NX'), 'OK');
  expectRefusal(await run(right, IN_LOCKS, 'SET {a}lock b NX'));
  equal(await run(left, IN_STRICT, 'SET {a}session ann'), 'OK');
  expectRefusal(await run(right, IN_STRICT, 'SET {a}session ann'));
  equal(await run(left, 'RPUSH {a}jobs mail'), 1);
  expectRefusal(await run(right, 'RPUSH {a}jobs bill'));

  world.network.healAll();
  await world.runFor(2 * SETTLE_MS);
  for (const node of [left, right]) {
    deepEqual(await run(node, 'MGET {a}color {a}visits {a}session'), ['blue', '12', 'ann']);
    const [, carts] = (await run(node, IN_SIBLINGS, 'KV.GET {a}cart')) as Value[];
    deepEqual(carts, [right, left]);
  }
});

for (const size of [3, 6]) {
  test(`a SET that races with a transfer is never lost, on ${size} nodes`, async () => {
    const { world, cluster, send, run } = await start(size);
    // The messages of the transaction's node are slow, so that a SET fits between its steps.
    for (const name of cluster.names) world.network.setLink('n1', name, { delayMsMin: 10 });
    const groupOf = (key: string) => cluster.holders(`0/${key}`).toSorted().join();
    equal(groupOf('ann') === groupOf('bob'), size === 3);
    // A node without a copy might forward the SET to the slow node.
    const writer = cluster.holders('0/ann').find((name) => name !== 'n1') as string;
    const outcomes = new Set<string>();
    for (let delayMs = 0; delayMs < 50; delayMs += 4) {
      await run('n1', 'MSET ann 100 bob 0');
      // The MSET is a transaction too, whose outcome reaches the replicas after its reply.
      await world.runFor(100);
      const transfer = send('n1', 'MULTI', 'DECRBY ann 30', 'INCRBY bob 30', 'EXEC');
      await world.runFor(delayMs);
      equal(await run(writer, 'SET ann 500'), 'OK');
      outcomes.add(`${await world.settle(transfer)} then ${await run('n3', 'MGET ann bob')}`);
    }
    deepEqual([...outcomes].sort(), ['470,30 then 470,30', '70,30 then 500,30']);
  });
}
