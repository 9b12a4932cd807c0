// A logged command is acknowledged at its commit, and marks keep plain requests from missing it
// (src/log/raft/visibility.ts). The tests count what a command costs, and try each way to observe a
// copy.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { withLibraries } from '../../../../../src/cluster/topology/steps.ts';
import { nodeNumberOf } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE, PRESETS } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Reply, Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { HELD_MS_MAX } from '../../../../../src/log/leader/leadership/held-commit.ts';
import { ReplyError } from '../../../../../src/tools/client/reply-parser.ts';
import { LATEST as keyspace, REQUEST_MS, type SimCluster } from '../../../../cluster/cluster.ts';
import { FakePeer } from '../../../../cluster/fake-peer.ts';
import {
  KEY as key,
  loseRequests,
  requestsIn,
  startLedGroup,
} from '../../../../cluster/led-group.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { transact } from '../../../../cluster/test-transactions.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

type Words = readonly (string | number)[];

const WRITES = {
  INCR: [['INCR', 'k']],
  HSET: [['HSET', 'hash', 'field', 'value']],
  EXEC: [['MULTI'], ['INCR', 'k'], ['INCR', 'k'], ['EXEC']],
  EVAL: [['EVAL', "return redis.call('INCR', KEYS[1])", 1, 'k']],
};

/** Starts a cluster in which n1 leads. */
async function start(definition = DEFAULT_KEYSPACE) {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, { keyspaces: [definition], storage: {} });
  /** Sends the commands in one pipeline, and returns the last reply. */
  const send = async (name: string, ...commands: readonly Words[]) => {
    const client = cluster.connect(name);
    return (await Promise.all(commands.map((words) => client.send(...words)))).at(-1);
  };
  const run = (name: string, ...commands: readonly Words[]) =>
    world.settle(send(name, ...commands));
  equal(await run('n1', ['INCR', 'first']), 1);
  await world.runFor(200);
  return { world, cluster, send, run };
}

/**
 * n1 acknowledges the command when n2 has logged it, and crashes before n2 learns of the commit. n3
 * knows nothing of it. So n2 and n3 form a quorum whose copies are all stale.
 */
async function acknowledgeAndCrash(command: Words = ['INCR', 'k'], definition = DEFAULT_KEYSPACE) {
  const fixture = await start(definition);
  const { cluster, run, world } = fixture;
  equal(await run('n1', ['SET', 'k', 1]), 'OK');
  await world.runFor(200);
  const stop = loseRequests(world, (request, _from, to) => {
    return request.kind === 'log-append' && (to === 'n3' || request.entries.length === 0);
  });
  ok(typeof (await run('n1', command)) === 'number');
  cluster.crash('n1');
  stop();
  return fixture;
}

test('a lone command takes one round trip and one sync in sequence', async () => {
  const { world, cluster, send, run } = await start();
  const commands = { ...WRITES, DEL: [['DEL', 'old']] };
  await run('n1', ...WRITES.EVAL);
  const STEP_MS = 10;
  /** Only the counted step takes time, so the latency is a multiple of it. */
  const count = async (step: 'round trips' | 'syncs', name: string, words: readonly Words[]) => {
    const delayMsMin = step === 'syncs' ? 0 : STEP_MS / 2;
    world.network.setQuality({ delayMsMin, delayMsMean: 0, tailChance: 0 });
    for (const each of cluster.names) {
      const { directory } = world.node(each);
      directory.randomLatencyMs = (meanMs) => meanMs;
      directory.setPace({ readMs: 0, appendMs: 0, syncMs: step === 'syncs' ? STEP_MS : 0 });
    }
    // A node reads the clock of the leader before the first command that it forwards.
    await run(name, ['SET', 'old', 'value'], ['DEL', 'hash']);
    await world.runFor(2_000);
    const fromMs = world.nowMs;
    const tookMs = await world.settle(send(name, ...words).then(() => world.nowMs - fromMs));
    return Math.round(tookMs / STEP_MS);
  };
  for (const [command, words] of Object.entries(commands)) {
    const counts = [];
    for (const name of ['n1', 'n2']) {
      counts.push(await count('round trips', name, words), await count('syncs', name, words));
    }
    deepEqual(counts, [1, 1, 2, 1], `${command} on the leader, and through a follower`);
  }
});

test('a lone client pays four frames and three syncs, and two frames for a follower', async () => {
  const { world, cluster, send } = await start();
  const COUNT = 50;
  let frames = 0;
  world.network.setQuality({ delayMsMin: 0.1, delayMsMean: 0, tailChance: 0 });
  world.network.onFrame = () => frames++;
  for (const name of cluster.names) world.node(name).directory.randomLatencyMs = (meanMs) => meanMs;
  const countSyncs = () =>
    cluster.running().reduce((sum, node) => sum + node.metrics().engine.syncs, 0);
  const repeat = async (name: string, words: readonly Words[]) => {
    const syncsBefore = countSyncs();
    frames = 0;
    for (let count = 0; count < COUNT; count++) await send(name, ...words);
    return [frames, countSyncs() - syncsBefore].map((total) => Math.round(total / COUNT));
  };
  await world.settle(repeat('n1', [['INCR', 'k']]));
  for (const [command, words] of Object.entries(WRITES)) {
    deepEqual(await world.settle(repeat('n1', words)), [4, 3], `${command} on the leader`);
    deepEqual(await world.settle(repeat('n2', words)), [6, 3], `${command} through a follower`);
  }
});

test('under load, a batch costs each member one sync and each follower one append', async () => {
  const { world, cluster, node, edit } = await startLedGroup();
  world.network.setQuality({ delayMsMin: 1, delayMsMean: 0, tailChance: 0 });
  world.node('n1').quartz.setBusy(0.9);
  const load = (count: number) => {
    const writing = Array.from({ length: count }, (_, i) => {
      return world.sleep(i).then(() => edit('n1', 'append', '.'));
    });
    return world.settle(Promise.all(writing));
  };
  await load(250);
  let appends = 0;
  world.network.onFrame = (_from, to, frame) => {
    if (to === 'n2')
      appends += requestsIn(frame).filter(({ kind }) => kind === 'log-append').length;
  };
  const totals = () => [
    node('n1').metrics().log.batches,
    ...cluster.running().map((each) => each.metrics().engine.syncs),
  ];
  const before = totals();
  await load(300);
  const [batches = 0, ...syncs] = totals().map((total, at) => total - (before[at] as number));
  const costs = [appends, ...syncs].map((cost) => Math.round(cost / batches));
  deepEqual(costs, [1, 1, 1, 1], `${batches} batches, ${appends} appends, syncs: ${syncs}`);
});

test('a series of commands shares its commits, but no request waits for their timer', async () => {
  const { world, cluster, send } = await start();
  for (const name of cluster.names)
    world.node(name).directory.setPace({ appendMs: 0, syncMs: 0.05 });
  world.network.setQuality({ delayMsMin: 0.1, delayMsMean: 0, tailChance: 0 });
  let announcements = 0;
  world.network.onFrame = (_from, to, frame) => {
    const appends = requestsIn(frame).filter((each) => each.kind === 'log-append');
    if (to === 'n2') announcements += appends.filter(({ entries }) => entries.length === 0).length;
  };
  /** Returns how many of 300 commands had an append of their own for the commit. */
  const repeat = async (...commands: readonly Words[]) => {
    announcements = 0;
    for (let count = 0; count < 300; count++) for (const words of commands) await send('n1', words);
    return announcements;
  };
  await world.settle(repeat(['INCR', 'k']));
  const inSeries = await world.settle(repeat(['INCR', 'k']));
  ok(inSeries < 30, `${inSeries} commits were sent alone`);
  const requests: (readonly Words[])[] = [
    [['GET', 'k']],
    [['SET', 'k', 1]],
    [['KEYS', 'k']],
    [
      ['INCR', 'k'],
      ['WAIT', 2, 0],
    ],
  ];
  const requestAfterSeries = async (name: string, commands: readonly Words[]) => {
    for (let count = 0; count < 40; count++) await send('n1', ['INCR', 'k']);
    const fromMs = world.nowMs;
    ok(!((await send(name, ...commands)) instanceof ReplyError));
    ok(world.nowMs - fromMs < HELD_MS_MAX.dense - 1, `${commands} through ${name} has waited`);
  };
  for (const name of ['n1', 'n2']) {
    for (const commands of requests) await world.settle(requestAfterSeries(name, commands));
  }
});

for (const name of ['n2', 'n3']) {
  test(`a GET through ${name} waits for a command that no live member has applied`, async () => {
    const { run } = await acknowledgeAndCrash();
    equal(await run(name, ['GET', 'k']), '2');
  });

  test(`a SET through ${name} replaces a command that no live member has applied`, async () => {
    // A SET that has missed the command would become its sibling.
    const siblings = { ...DEFAULT_KEYSPACE, conflictRule: 'siblings' } as const;
    const { cluster, run, world } = await acknowledgeAndCrash(['APPEND', 'k', '+'], siblings);
    equal(await run(name, ['SET', 'k', 10]), 'OK');
    const found = await world.settle((cluster.node(name) as Node).get({ keyspace, key }));
    deepEqual(found.kind === 'found' && found.values.map(({ value }) => `${value}`), ['10']);
  });

  test(`a SET through ${name} is not merged with an unapplied command`, async () => {
    // With a merge function, no write is exclusive, so a later time does not hide the command.
    const merge = { name: 'max', module: undefined, limitMs: 100 };
    const merged = { ...DEFAULT_KEYSPACE, conflictRule: 'merge', merge } as const;
    const { run } = await acknowledgeAndCrash(['APPEND', 'k', '00'], merged);
    equal(await run(name, ['SET', 'k', 10]), 'OK');
    equal(await run(name, ['GET', 'k']), '10');
  });

  test(`a pipeline through ${name} keeps its order behind a mark`, async () => {
    const { cluster, world } = await acknowledgeAndCrash();
    const client = cluster.connect(name);
    const commands = ['MGET k', 'SET k 10', 'GET k', 'SET k 20', 'INCR k', 'SET k 30', 'GET k'];
    const replies = Promise.all(commands.map((command) => client.send(...command.split(' '))));
    deepEqual(await world.settle(replies), [['2'], 'OK', '10', 'OK', 21, 'OK', '30']);
  });

  test(`KEYS through ${name} waits for a command that no live member has applied`, async () => {
    const { run } = await acknowledgeAndCrash(['INCR', 'new']);
    deepEqual(await run(name, ['KEYS', 'new']), ['new']);
  });
}

test('other keys do not wait for a mark, and a waiting read starts the election', async () => {
  const { cluster, run } = await acknowledgeAndCrash();
  const elections = () => cluster.running().map((node) => node.metrics().log.electionsWon);
  equal(await run('n2', ['SET', '{k}other', 'v'], ['GET', '{k}other']), 'v');
  deepEqual(elections(), [0, 0]);
  equal(await run('n2', ['GET', 'k']), '2');
  deepEqual(elections(), [1, 0]);
});

test('a member marks the keys of its log again after a restart', async () => {
  const { cluster, run, world } = await acknowledgeAndCrash();
  const stop = loseRequests(world, ({ kind }) => kind === 'log-vote');
  cluster.crash('n2');
  await world.settle(cluster.start('n2'));
  await world.runUntil(() => cluster.wouldSendTo('n3', 'n2'));
  ok((await run('n3', ['GET', 'k'])) instanceof ReplyError);
  stop();
  await world.runFor(2_000);
  equal(await run('n3', ['GET', 'k']), '2');
});

test('a follower that is cut off from its leader serves a marked key', async () => {
  const { world, node, edit, read } = await startLedGroup();
  loseRequests(world, (request, _from, to) => {
    return request.kind === 'log-append' && to === 'n2' && request.entries.length === 0;
  });
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  await world.runFor(20);
  world.network.partition(['n1'], ['n2']);
  // n3 keeps hearing from n1, so n2 wins no election.
  const writing = Array.from({ length: 60 }, (_, i) => {
    return world.sleep(100 * i).then(() => transact(node('n1'), keyspace, [['other', 'value']]));
  });
  await world.runFor(5_000);
  equal(await read('n2'), '01');
  await world.settle(Promise.all(writing));
});

test('without a majority, a marked key is served after a bounded wait', async () => {
  const { cluster, world } = await acknowledgeAndCrash();
  cluster.crash('n3');
  await world.runUntil(() => !cluster.wouldSendTo('n2', 'n3') && !cluster.wouldSendTo('n2', 'n1'));
  const change = { kind: 'put', value: Buffer.from('10'), expiresAt: 0 } as const;
  const writing = (cluster.node('n2') as Node).write({ keyspace, key, change, w: 1 });
  equal((await world.settle(writing)).kind, 'ok');
});

/** Of five members, only n3 survives with an acknowledged entry, and it then hears nobody. */
async function isolateLastWitness(r = 3) {
  const fixture = await startLedGroup(5, { ...DEFAULT_KEYSPACE, ...PRESETS.quorum(5), r });
  const { cluster, edit, whenDown, world } = fixture;
  const stop = loseRequests(world, (request, _from, to) => {
    return request.kind === 'log-append' && (to > 'n3' || request.entries.length === 0);
  });
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  for (const name of ['n1', 'n2']) cluster.crash(name);
  stop();
  world.network.onFrame = undefined;
  world.network.healAll();
  world.network.isolate('n3');
  for (const name of ['n1', 'n2', 'n4', 'n5']) await whenDown('n3', name);
  return fixture;
}

test('a mark holds while the coordinator sees a majority that the replica does not', async () => {
  const { cluster, read, world } = await isolateLastWitness();
  const { network } = world;
  network.rejoin('n3');
  network.partition(['n3'], ['n4']);
  // Gossip through n5 shows that n4 is alive, until too many requests to it have failed.
  const stop = loseRequests(world, ({ kind }) => kind === 'log-vote');
  await world.runFor(10_000);
  deepEqual([cluster.wouldSendTo('n5', 'n3'), cluster.wouldSendTo('n3', 'n4')], [true, false]);
  stop();
  equal(await read('n5'), 'no-answer');
  network.healAll();
  await world.runFor(3_000);
  equal(await read('n5'), '01');
});

test('a replica serves a marked key without a majority if R needs none', async () => {
  const { cluster, read, whenDown, world } = await isolateLastWitness(2);
  cluster.crash('n4');
  await whenDown('n5', 'n4');
  world.network.rejoin('n3');
  await world.runFor(3_000);
  equal(await read('n5'), '0');
});

test('a comparison that has waited for a mark is refused in a later topology', async () => {
  const { world, cluster, node, edit } = await startLedGroup();
  const addLibrary = (name: string) => {
    return node('n2').changeTopology((each) => withLibraries(each, (all) => [...all, name]));
  };
  // The first change needs all members.
  await world.settle(addLibrary('first'));
  cluster.crash('n3');
  const stop = loseRequests(world, (request) => {
    return request.kind === 'log-vote' || (request.kind === 'log-append' && !request.entries[0]);
  });
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  const comparing = impersonate(world, cluster, 'n3')(comparisonBy(cluster, 'n3'));
  await world.runFor(20);
  const { epoch } = node('n2').topology;
  void addLibrary('second');
  await world.runUntil(() => node('n2').topology.epoch > epoch);
  stop();
  const reply = await world.settle(comparing);
  match(reply.kind === 'refused' ? reply.why : reply.kind, /topology changed/);
});

/** Returns a function that sends a request to n2 in the name of a member that is down. */
function impersonate(world: SimWorld, cluster: SimCluster, name: string) {
  const peer = new FakePeer(world, cluster, name);
  return async (request: Request): Promise<Reply> => {
    const requestId = peer.replies.length;
    await peer.send('n2', { kind: 'request', requestId, request });
    while (peer.replies.length === requestId) await world.sleep(1);
    return peer.replies[requestId] as Reply;
  };
}

function comparisonBy(cluster: SimCluster, name: string): Request {
  return { kind: 'compare-digests', keyspace, from: nodeNumberOf(cluster.idOf(name)), nodes: [] };
}

/**
 * n1 acknowledges a write of two keys when n2 has logged it, and is then cut off from n2. n3 gets
 * the entry only after `catchUp`, so the majority that applies it is not the one that committed it.
 */
async function cutOffLoggingFollower() {
  const fixture = await startLedGroup();
  const { node, world } = fixture;
  const stop = loseRequests(world, (request, _from, to) => {
    return request.kind === 'log-append' && (to === 'n3' || request.entries.length === 0);
  });
  const write = (...names: string[]) => {
    return transact(
      node('n1'),
      keyspace,
      names.map((name) => [name, 'new']),
    );
  };
  await world.settle(write('k', '{k}second'));
  world.network.partition(['n1'], ['n2']);
  world.network.reset('n1', 'n2');
  const catchUp = () => {
    stop();
    // n3 keeps hearing from n1, so n2 wins no election.
    const keepWriting = async () => {
      while (fixture.cluster.node('n1') !== undefined) {
        void write('other');
        await world.sleep(100);
      }
    };
    void keepWriting();
  };
  return { ...fixture, catchUp };
}

test('a read begins again if its coordinator drops a mark', async () => {
  const { catchUp, node, world } = await cutOffLoggingFollower();
  const reading = node('n2').get({ keyspace, key });
  await world.runFor(30);
  catchUp();
  const found = await world.settle(Promise.resolve(reading));
  equal(found.kind === 'found' ? `${found.values[0]?.value}` : found.kind, 'new');
});

for (const cause of ['barrier', 'skip']) {
  test(`a replica does not vouch for its copy after a ${cause}`, async () => {
    const { catchUp, cluster, node, world } = await cutOffLoggingFollower();
    const second = { keyspace, key: Buffer.from('{k}second') };
    catchUp();
    if (cause === 'skip') {
      // The next leader has trimmed the entry.
      await world.runFor(1_000);
      cluster.crash('n1');
      await world.settle(transact(node('n3'), keyspace, [['other', 'value']]));
    } else {
      equal((await world.settle(Promise.resolve(node('n2').get(second)))).kind, 'found');
      cluster.crash('n1');
      loseRequests(world, ({ kind }) => kind.startsWith('log-'));
    }
    world.network.healAll();
    const send = impersonate(world, cluster, 'n1');
    const at = { keyspace, slot: slotOf(key), key };
    const isIncomplete = async (request: Request) => {
      return 'isRebuilding' in (await world.settle(send(request)));
    };
    ok(await isIncomplete({ kind: 'read-version', ...at }));
    const from = { slot: at.slot };
    ok(await isIncomplete({ kind: 'scan-keys', keyspace, from, toSlot: at.slot, count: 1 }));
    // Before it stores a copy, the replica reads the key from a quorum.
    const stale = await world.settle(send({ kind: 'read-object', ...at }));
    ok(stale.kind === 'object' && stale.object !== undefined);
    await world.settle(send({ kind: 'store-copy', ...at, object: stale.object }));
    ok(!(await isIncomplete({ kind: 'read-version', ...at })));
    let reply: Reply | undefined;
    void send(comparisonBy(cluster, 'n1')).then((each) => (reply = each));
    await world.runFor(100);
    equal(reply, undefined);
    await world.runUntil(() => reply?.kind === 'digests', 3_000);
  });
}

test('a member that restarts right after a skip outlasts the requests under way', async () => {
  const { catchUp, cluster, node, world } = await cutOffLoggingFollower();
  catchUp();
  await world.runFor(1_000);
  cluster.crash('n1');
  await world.settle(transact(node('n3'), keyspace, [['other', 'value']]));
  const restartAfter = async (ms: number) => {
    await world.runFor(ms);
    cluster.crash('n2');
    const fromMs = world.nowMs;
    await world.settle(cluster.start('n2'));
    return world.nowMs - fromMs >= REQUEST_MS;
  };
  deepEqual([await restartAfter(100), await restartAfter(500)], [true, false]);
});

test('a rebuild waits for the entries that mark keys on its source', async () => {
  const { world, cluster, edit, read, restart } = await startLedGroup();
  world.network.partition(['n1'], ['n3']);
  const stop = loseRequests(world, (request) => {
    return request.kind === 'log-vote' || (request.kind === 'log-append' && !request.entries[0]);
  });
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  for (const name of ['n1', 'n2']) cluster.crash(name);
  world.node('n1').directory.wipe();
  world.network.healAll();
  for (const name of ['n2', 'n1']) await restart(name);
  await world.runFor(8_000);
  ok((cluster.slotsRebuilding('n1') as number) > 0, 'only the log of n2 has the write');
  stop();
  await world.runUntil(() => cluster.isRebuilt());
  cluster.crash('n2');
  equal(await read('n3'), '01');
});

/** Returns the number of round trips that a command takes on n1. */
async function countRoundTrips({ edit, world }: Awaited<ReturnType<typeof startLedGroup>>) {
  world.network.setQuality({ delayMsMin: 50, delayMsMean: 0, tailChance: 0 });
  await world.runFor(2_000);
  const fromMs = world.nowMs;
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  return Math.round((world.nowMs - fromMs) / 100);
}

test('the reply leaves at the commit if W is a majority', async () => {
  equal(await countRoundTrips(await startLedGroup()), 1);
});

test('the reply waits for the apply if W is above a majority', async () => {
  equal(await countRoundTrips(await startLedGroup(3, { ...DEFAULT_KEYSPACE, w: 3 })), 2);
});
