// The long round trips of logged commands, counted in virtual time, and the guarantees that the
// shortcuts must keep: see "Across data centers" in docs/internals/replicated-log.md.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { KvorumError } from '../../../../../src/base/errors.ts';
import { RemotePeers } from '../../../../../src/cluster/node/transport/remote-peers.ts';
import { Applier } from '../../../../../src/log/leader/log/apply.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { ReplyError, type Value, type Word } from '../../../../cluster/redis-client.ts';

type Command = readonly Word[];
type Work = () => Promise<unknown>;
type Sites = Readonly<Record<string, number>>;

const ROUND_TRIP_MS = 200;
const LARGE = 'x'.repeat(1_000);
const THREE_SITES = { east: 2, west: 2, north: 1 };
/** Appends to a key that it does not declare. */
const APPEND_UNDECLARED = "return redis.call('APPEND', KEYS[1] .. ':other', 'x')";

/** Starts data centers whose leader is in the east. */
async function start(t: TestContext, sites: Sites, requestMs = 3_000) {
  const sim = new RedisDataCenters(1, {
    sites,
    link: { delayMs: ROUND_TRIP_MS / 2, bytesPerSecond: 1e7 },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
    storage: {},
    cluster: { requestMs },
  });
  await sim.start();
  const { cluster, world } = sim;
  // The first command of a node also finds the leader, and reads its clock.
  for (const name of cluster.names) await sim.send(name, 'INCR', 'first');
  const measure = async (name: string, commands: readonly Command[]) => {
    const client = cluster.connect(name);
    const fromMs = world.nowMs;
    const replies = await world.settle(client.sendTogether(commands));
    client.close();
    equal(
      replies.find((reply) => reply instanceof ReplyError),
      undefined,
    );
    // What happens within the data centers takes far less than a quarter of a round trip.
    return { replies, roundTrips: Math.ceil((world.nowMs - fromMs) / ROUND_TRIP_MS - 0.25) + 0 };
  };
  const isAmong = (member: number, names: readonly string[]) => {
    return names.includes(sim.node('n1').topology.members[member]?.name ?? '');
  };
  /** Runs `work` while these nodes call `instead` where they would apply an entry. */
  const withoutApply = async (names: readonly string[], work: Work, instead = () => undefined) => {
    const { apply } = Applier.prototype;
    const method = t.mock.method(
      Applier.prototype,
      'apply',
      function (this: Applier, ...args: Parameters<typeof apply>) {
        return isAmong(args[0].raft.self, names) ? instead() : apply.apply(this, args);
      },
    );
    await work();
    await world.runFor(5 * ROUND_TRIP_MS);
    method.mock.restore();
  };
  /** Runs `work`, whose requests of these kinds reach only these nodes. */
  const withLostRequests = async (prefix: string, names: readonly string[], work: Work) => {
    const methods = (['sendRequest', 'requestThrough'] as const).map((name) => {
      const send: RemotePeers['requestThrough'] = RemotePeers.prototype[name];
      const sendToSome = function (this: RemotePeers, ...[members, call]: Parameters<typeof send>) {
        const mayBeLost = call.request.kind.startsWith(prefix);
        const receivers = members.filter((member) => !mayBeLost || isAmong(member, names));
        if (receivers.length > 0) send.call(this, receivers, call);
      };
      return t.mock.method(RemotePeers.prototype, name, sendToSome);
    });
    await work();
    for (const method of methods) method.mock.restore();
  };
  return { sim, cluster, world, measure, withoutApply, withLostRequests };
}

/** Each write has the value of its string before and after, if it has a string. */
const WRITES: readonly (readonly [(key: string) => Command[], string | null, Value?])[] = [
  [(key) => [['INCR', key]], '4', '5'],
  [(key) => [['DEL', key]], LARGE, null],
  [(key) => [['EXPIRE', key, 600]], LARGE, LARGE],
  [(key) => [['SET', key, 'owner', 'NX', 'PX', 60_000]], null, 'owner'],
  [(key) => [['HSET', key, 'field', LARGE]], null],
  [(key) => [['RPUSH', key, LARGE]], null],
  [(key) => [['MULTI'], ['APPEND', key, 'b'], ['EXPIRE', key, 600], ['EXEC']], 'a', 'ab'],
  [(key) => [['EVAL', "return redis.call('DEL', KEYS[1])", 1, key]], 'owner', null],
];

for (const [sites, nearCount] of [
  [{ east: 3, west: 3 }, 1],
  [THREE_SITES, 1],
  [{ east: 3, west: 2 }, 0],
  [{ east: 2, west: 2 }, 1],
] as const) {
  const layout = Object.values(sites).join(' + ');
  test(`${layout}: the round trips of a write are ${nearCount}, or 2 from afar`, async (t) => {
    const { sim, world, measure } = await start(t, sites);
    for (const site of Object.keys(sites)) {
      const seat = sim.in(site).at(-1) as string;
      const expected = site === 'east' ? nearCount : 2;
      for (const [index, [commandsOf, before, after]] of WRITES.entries()) {
        const key = `${site}:${index}`;
        if (before !== null) await sim.send(seat, 'SET', key, before);
        await world.runFor(ROUND_TRIP_MS);
        equal((await measure(seat, commandsOf(key))).roundTrips, expected, key);
        if (after === undefined) continue;
        for (const name of sim.in(site)) {
          deepEqual(await measure(name, [['GET', key]]), { replies: [after], roundTrips: 0 }, key);
        }
      }
      await t.test(`a pipeline of 1,000 commands in the ${site} needs few more`, async () => {
        const counts = Array.from({ length: 1_000 }, (_, at) => at + 1);
        const ofOneKey = counts.map(() => ['INCR', site]);
        deepEqual(await measure(seat, ofOneKey), { replies: counts, roundTrips: expected });
        // Such a batch is too large for an offer.
        const ofManyKeys = counts.map((at) => ['INCR', `${site}:counter:${at}`]);
        ok((await measure(seat, ofManyKeys)).roundTrips <= 2);
        const ofHashes = counts.map((at) => ['HSET', `${site}:hash:${at}`, 'field', 1]);
        ok((await measure(seat, ofHashes)).roundTrips <= 2);
      });
    }
  });
}

/** Each function returns the command at a position of a pipeline. */
const PIPELINES: Readonly<Record<string, (key: string, at: number) => Command>> = {
  HSET: (key, at) => ['HSET', key, `field:${at}`, at],
  RPUSH: (key, at) => ['RPUSH', key, at],
  SADD: (key, at) => ['SADD', key, `member:${at}`],
  ZADD: (key, at) => ['ZADD', key, at, `member:${at}`],
  XADD: (key, at) => ['XADD', key, '*', 'field', at],
  mix: (key, at) => {
    const commands = [
      ['HSET', `${key}:hash`, 'field', at],
      ['EXPIRE', `${key}:hash`, 600],
      ['ZADD', `${key}:ranks`, at, 'member'],
      ['RPUSH', `${key}:list`, at],
      ['SREM', `${key}:set`, at],
      ['DEL', `${key}:list`],
      ['INCR', `${key}:count`],
    ];
    return commands[at % commands.length] as Command;
  },
};
const POSITIONS = Array.from({ length: 1_000 }, (_, at) => at);

for (const [site, seat, expected] of [
  ['east', 'n3', 1],
  ['west', 'n6', 2],
] as const) {
  test(`a pipeline of writes to collections in the ${site} takes as long as one`, async (t) => {
    const { cluster, world, measure } = await start(t, { east: 3, west: 3 });
    for (const [name, commandAt] of Object.entries(PIPELINES)) {
      const ofOneKey = POSITIONS.map((at) => commandAt(name, at));
      equal((await measure(seat, ofOneKey)).roundTrips, expected, `${name} of one key`);
      const ofManyKeys = POSITIONS.map((at) => commandAt(`${name}:${at}`, at));
      equal((await measure(seat, ofManyKeys)).roundTrips, expected, `${name} of many keys`);
    }

    await t.test('or twice as long if it arrives in parts', async () => {
      const client = cluster.connect(seat);
      const fromMs = world.nowMs;
      const parts: Promise<Value[]>[] = [];
      for (const part of Map.groupBy(POSITIONS, (at) => Math.floor(at / 50)).values()) {
        parts.push(client.sendTogether(part.map((at) => ['HSET', 'parts', at, at])));
        await world.runFor(1);
      }
      deepEqual(new Set((await world.settle(Promise.all(parts))).flat()), new Set([1]));
      equal(Math.round((world.nowMs - fromMs) / ROUND_TRIP_MS), 2 * expected);
    });
  });
}

test('a far pipeline of several messages does not slow the next pipeline', async (t) => {
  const { measure } = await start(t, { east: 3, west: 3 });
  const pipelineOf = (value: string) => POSITIONS.map((at) => ['HSET', `hash:${at}`, 'f', value]);
  // These commands fill four messages, so the last of them wait for more than a second.
  equal((await measure('n6', pipelineOf('x'.repeat(1_600)))).roundTrips, 8);
  equal((await measure('n6', pipelineOf('short'))).roundTrips, 2);
});

for (const [sites, writeCount, readCount] of [
  [{ east: 3, west: 1 }, 0, 0],
  [{ east: 3, west: 3 }, 1, 0],
  [THREE_SITES, 1, 1],
] as const) {
  test(`with ${Object.values(sites).join(' + ')}, far clients slow no near client`, async (t) => {
    const { sim, cluster, world, measure } = await start(t, sites);
    await sim.send('n1', 'HSET', 'settings', 'theme', 'dark');
    const farCommands: Command[] = [
      ['HGET', 'settings', 'theme'],
      ['HINCRBY', 'far', 'count', 1],
      ['INCR', 'visits'],
      ['BLPOP', 'jobs', 0.1],
      ['EVAL', APPEND_UNDECLARED, 1, '{far}'],
    ];
    const farReplies: Value[] = [];
    for (const command of [...farCommands, ...farCommands, ...farCommands]) {
      const client = cluster.connect(sim.in('west')[0] as string);
      const repeat = async () => {
        for (;;) farReplies.push(await client.send(...command));
      };
      void repeat();
      await world.runFor(ROUND_TRIP_MS / 7);
    }
    for (let count = 0; count < 20; count++) {
      equal((await measure('n2', [['INCR', 'visits']])).roundTrips, writeCount);
      await world.runFor(ROUND_TRIP_MS / 3);
      const { roundTrips } = await measure('n2', [['HGET', 'settings', 'theme']]);
      equal(roundTrips, readCount);
    }
    ok(farReplies.length > 20 && !farReplies.some((reply) => reply instanceof ReplyError));
  });
}

test('a far command sees the writes of its data center that the leader has missed', async (t) => {
  const { sim, measure, withLostRequests } = await start(t, { east: 3, west: 3 });
  const keys = ['small', 'large', '{undeclared}:other', '{chain}:1', '{chain}:2', '{chain}:3'];
  const values = ['a', LARGE, 'a', '2', '3', 'end'];
  await withLostRequests('store', ['n5', 'n6'], async () => {
    for (const [at, key] of keys.entries()) await sim.send('n5', 'SET', key, values[at] as string);
  });
  for (const key of keys) equal(await sim.send('n1', 'GET', key), null);

  deepEqual(await measure('n4', [['APPEND', 'small', 'x']]), { replies: [2], roundTrips: 2 });
  deepEqual(await measure('n4', [['APPEND', 'large', 'x']]), { replies: [1_001], roundTrips: 3 });
  const undeclared = ['EVAL', APPEND_UNDECLARED, 1, '{undeclared}'];
  deepEqual(await measure('n4', [undeclared]), { replies: [2], roundTrips: 3 });
  // Each value names the next key, so no home check has them all.
  const follow = `local value = '1'
    while tonumber(value) do value = redis.call('GET', KEYS[1] .. ':' .. value) end
    return value`;
  equal(await sim.send('n4', 'EVAL', follow, 1, '{chain}'), 'end');
});

test('the commands of a far pipeline keep their order around a further home check', async (t) => {
  const { measure } = await start(t, { east: 3, west: 2 });
  const append = ['APPEND', '{a}:other', 'y'];
  const commands = [append, ['EVAL', APPEND_UNDECLARED, 1, '{a}'], append, ['GET', '{a}:other']];
  deepEqual((await measure('n4', commands)).replies, [1, 2, 3, 'yxy']);
});

test('a far write is acknowledged only when its data center has applied it', async (t) => {
  const { sim, withoutApply } = await start(t, { east: 3, west: 3 });
  const fail = () => {
    throw new KvorumError('OVERLOADED', 'the disk is busy', 'Retry.');
  };
  const increment = () => sim.send('n4', 'HINCRBY', 'hash', 'field', 1);
  await withoutApply(['n4'], async () => equal(await increment(), 1), fail);
  const expectUnknown = async () =>
    match(((await increment()) as ReplyError).text, /INDETERMINATE/);
  await withoutApply(['n5', 'n6'], expectUnknown, fail);
  equal(await increment(), 3);
});

test('a near read waits for the uncommitted entry that it has seen', async (t) => {
  const { sim, cluster, world, measure } = await start(t, { east: 3, west: 3 });
  for (const key of ['written', 'other']) await sim.send('n1', 'HSET', key, 'field', 'old');
  void cluster.connect('n1').send('HSET', 'written', 'field', 'new');
  await world.runFor(ROUND_TRIP_MS / 10);
  deepEqual(await measure('n1', [['HGET', 'other', 'field']]), { replies: ['old'], roundTrips: 0 });
  const read = await measure('n1', [['HGET', 'written', 'field']]);
  deepEqual(read, { replies: ['new'], roundTrips: 1 });
});

test('half of a group has every entry that its leader has skipped', async (t) => {
  const { sim, measure, withoutApply } = await start(t, { east: 3, west: 3 });
  await withoutApply(['n1', 'n2'], () => sim.send('n1', 'RPUSH', 'list', 'missed'));
  deepEqual(await measure('n1', [['RPUSH', 'list', 'next']]), { replies: [2], roundTrips: 1 });
  equal(sim.node('n1').metrics().log.reruns.newer, 1);
});

test('a far member reports what the whole data center of the leader has skipped', async (t) => {
  const { sim, withoutApply } = await start(t, THREE_SITES);
  await withoutApply(sim.in('east'), async () => {
    for (const key of ['near', 'far', 'read']) await sim.send('n1', 'RPUSH', key, 'missed');
    await sim.send('n1', 'RPUSH', '{far}:other', 'missed');
  });
  equal(await sim.send('n3', 'RPUSH', 'far', 'next'), 2);
  const undeclared = "return redis.call('LLEN', '{far}:other')";
  equal(await sim.send('n3', 'EVAL', undeclared, 1, 'far'), 1);
  equal(await sim.send('n1', 'LLEN', 'read'), 1);
  equal(await sim.send('n1', 'RPUSH', 'near', 'next'), 2);
  equal(sim.node('n1').metrics().log.reruns.refused, 1);
});

test('a read does not overtake a write of its connection, which may run again', async (t) => {
  const { sim, cluster, world, withLostRequests } = await start(t, { east: 3, west: 3 }, 10_000);
  for (const key of ['a', 'b']) await sim.send('n1', 'HSET', key, 'field', 'old');
  await world.runFor(5 * ROUND_TRIP_MS);
  const client = cluster.connect('n1');
  const replies: Promise<Value>[] = [];
  await withLostRequests('log-append', ['n3'], async () => {
    replies.push(client.send('HSET', 'a', 'field', 'new'));
    await world.runFor(ROUND_TRIP_MS / 10);
    replies.push(client.send('HGET', 'b', 'field'));
    await world.runFor(ROUND_TRIP_MS / 10);
    world.network.partition(['n1', 'n3'], ['n2', ...sim.in('west')]);
  });
  equal(await sim.send('n4', 'HSET', 'b', 'field', 'new'), 0);
  equal(await sim.send('n4', 'HGET', 'a', 'field'), 'old');
  world.network.healAll();
  // The write of `a` follows the write of `b`, and so must the read behind it.
  deepEqual(await world.settle(Promise.all(replies)), [0, 'new']);
});
