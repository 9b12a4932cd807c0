// A small batch sends its check together with its entry (src/log/raft/offer.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { BATCHES_AFTER_WITHDRAWAL } from '../../../../../src/log/leader/leadership/offers.ts';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { RedisCluster, type RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

/** Returns what becomes of the frame with a request: it is lost, or delayed by milliseconds. */
type Fate = (request: Request, from: string, to: string) => 'lost' | number | false;

/** Starts a cluster in which n1 leads, and `k` is 1. */
async function start(options: RedisClusterOptions = {}) {
  const world = new SimWorld(1);
  const defaults = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, requestMs: 3_000 };
  const cluster = await RedisCluster.started(world, 3, { ...defaults, ...options });
  const network = { offerCount: 0, fateOf: (() => false) as Fate };
  world.network.onFrame = (from, to, frame) => {
    const requests = requestsIn(frame);
    const fate = requests.map((request) => network.fateOf(request, from, to)).find(Boolean);
    if (to === 'n2') network.offerCount += requests.filter(isOffer).length;
    const delay = typeof fate === 'number' ? { delayMsMin: fate, reorderChance: 1 } : {};
    world.network.setLink(from, to, { ...delay, lossChance: Number(fate === 'lost') });
  };
  const send = (name: string, command: string) => cluster.connect(name).send(...command.split(' '));
  const run = (name: string, command: string) => world.settle(send(name, command));
  const countersOf = (name: string) => (cluster.node(name) as Node).metrics().log;
  equal(await run('n1', 'INCR k'), 1);
  await world.runFor(500);
  network.offerCount = 0;
  return { world, cluster, network, send, run, countersOf };
}

function isOffer(request: Request): boolean {
  return request.kind === 'log-append' && request.check !== undefined;
}

function isStore({ kind }: Request): boolean {
  return kind.startsWith('store');
}

test('a follower refuses an offer that has missed a SET, and offers then pause', async () => {
  const { network, run, countersOf } = await start();
  network.fateOf = (request, _, to) => isStore(request) && to === 'n1' && 'lost';
  equal(await run('n2', 'SET k 10'), 'OK');
  for (let count = 1; count <= BATCHES_AFTER_WITHDRAWAL; count++) {
    equal(await run('n1', 'INCR k'), 10 + count);
  }
  equal(network.offerCount, 1);
  await run('n1', 'INCR k');
  const { electionsWon, reruns } = countersOf('n1');
  deepEqual([network.offerCount, reruns.refused, electionsWon], [2, 1, 1]);
});

test('a withdrawn offer that the next leader commits takes effect once', async () => {
  const { world, network, send, run, countersOf } = await start();
  // Only n2 has this SET, so it refuses the offer. n3 accepts it, and never gets the withdrawal.
  network.fateOf = (request, from, to) => {
    if (isOffer(request)) return to === 'n3' && 20;
    return (isStore(request) || (request.kind === 'log-append' && from === 'n1')) && 'lost';
  };
  void send('n2', 'SET {k}other 1');
  await world.runFor(10);
  const script = "redis.call('GET',KEYS[2]);return(redis.call('INCR',KEYS[1]))";
  const incrementing = send('n1', `EVAL ${script} 2 k {k}other`);
  await world.runFor(100);
  equal(countersOf('n1').reruns.refused, 1);
  world.network.isolate('n1');
  await world.runUntil(() => countersOf('n3').electionsWon > 0);
  world.network.rejoin('n1');
  deepEqual([await world.settle(incrementing), await run('n3', 'GET k')], [2, '2']);
});

test('WAIT counts no member that lacks an offer which the next leader has committed', async () => {
  const { world, cluster, network, countersOf } = await start();
  const client = cluster.connect('n1');
  world.node('n3').directory.setPace({ syncMs: 50 });
  network.fateOf = ({ kind }, _, to) => kind === 'log-append' && to === 'n2' && 'lost';
  const incrementing = client.send('INCR', 'k');
  await world.runFor(5);
  world.network.isolate('n1');
  await world.runUntil(() => countersOf('n3').electionsWon > 0);
  world.network.rejoin('n1');
  equal(await world.settle(incrementing), 2);
  equal(await world.settle(client.send('WAIT', 2, 200)), 1);
});

test('a follower refuses an offer that arrives after the expiry of its key', async () => {
  const { world, network, send, run } = await start();
  await run('n1', 'PEXPIRE k 300');
  await world.runFor(250);
  network.fateOf = (request, _, to) => {
    return isOffer(request) ? 200 : /^(compare|read)/.test(request.kind) && to === 'n1' && 'lost';
  };
  const persisting = send('n1', 'PERSIST k');
  await world.runFor(60);
  deepEqual([await run('n2', 'GET k'), await world.settle(persisting)], [null, 0]);
});

test('a key does not expire on a leader whose PERSIST a follower has accepted', async () => {
  const { world, network, send, run } = await start();
  await run('n1', 'PEXPIRE k 300');
  await world.runFor(250);
  const { directory } = world.node('n2');
  directory.randomLatencyMs = (meanMs) => meanMs;
  directory.setPace({ syncMs: 200 });
  network.fateOf = (request, _, to) => isOffer(request) && to === 'n3' && 'lost';
  const persisting = send('n1', 'PERSIST k');
  await world.runFor(60);
  deepEqual([await run('n1', 'GET k'), await world.settle(persisting)], ['1', 1]);
});

test('a follower that is rebuilding a slot refuses its offers', async () => {
  const { world, cluster, network, run, countersOf } = await start();
  network.fateOf = (request, _, to) => {
    if (isOffer(request)) return to === 'n2' && 20;
    return /^(compare|copy)/.test(request.kind) && 'lost';
  };
  cluster.crash('n3');
  world.node('n3').directory.wipe();
  await world.settle(cluster.start('n3'));
  await world.runFor(8_000);
  ok(cluster.slotsRebuilding('n3'));
  equal(await run('n1', 'INCR k'), 2);
  deepEqual([network.offerCount, countersOf('n1').reruns.refused], [1, 1]);
});

test('a batch that has read a tentative put is not offered', async () => {
  const { world, network, send, run } = await start();
  network.fateOf = (request) => isStore(request) && 100;
  void send('n1', 'SET k 10');
  await world.runFor(50);
  deepEqual([await run('n1', 'INCR k'), network.offerCount], [11, 0]);
});

test('a batch that has read a write which is not durable yet is not offered', async () => {
  const { world, network, run } = await start();
  const { directory } = world.node('n1');
  directory.randomLatencyMs = (meanMs) => meanMs;
  directory.setPace({ syncMs: 100 });
  equal(await run('n2', 'SET k 10'), 'OK');
  await world.runFor(10);
  deepEqual([await run('n1', 'INCR k'), network.offerCount], [11, 0]);
});

test('a batch that serves a blocked command is not offered', async () => {
  const { world, network, send, run } = await start();
  const popping = send('n1', 'BLPOP list 0');
  await world.runFor(50);
  equal(await run('n1', 'RPUSH list a b'), 2);
  deepEqual([await world.settle(popping), network.offerCount], [['list', 'a'], 0]);
});

test('a batch beside a large transaction is not offered', async () => {
  const runMsOf = (transaction: Buffer) => (transaction.includes('slow') ? 300 : 0);
  const { world, network, send, run, countersOf } = await start({ runMsOf });
  const slow = send('n1', "EVAL return(redis.call('INCR',KEYS[1])) 1 slow");
  await world.runUntil(() => countersOf('n1').largeTransactions > 0);
  deepEqual([await run('n1', 'INCR k'), await world.settle(slow), network.offerCount], [2, 1, 0]);
});

test('a batch whose check needs all members is not offered', async () => {
  const { network, run } = await start({ keyspaces: [{ ...DEFAULT_KEYSPACE, r: 3, w: 1 }] });
  deepEqual([await run('n1', 'INCR k'), network.offerCount], [2, 0]);
});
