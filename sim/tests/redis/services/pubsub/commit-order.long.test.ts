// Tests that subscribers get the messages and events of a key in the order of its commits,
// whichever nodes the writers use.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { COMMAND_WAIT_MS } from '../../../../../src/redis/services/pubsub/open-commands.ts';
import { type RedisClient, ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { defineKeyspace } from '../../../../scenarios/test-order-scenario.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const LINEARIZABLE = defineKeyspace(6, { isLinearizable: true, isSloppy: false });
const SIBLINGS = defineKeyspace(7, { conflictRule: 'siblings' });
const COUNT = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', n) return n";
const COUNT_BOTH = `redis.call('INCR', KEYS[2]) ${COUNT}`;
const COUNT_UNDECLARED = COUNT.replace('KEYS[1]', "'{' .. ARGV[1] .. '}'");
const READ = "return redis.call('PUBLISH', 'news', redis.call('GET', KEYS[1]) or 0)";
/** Long enough for every message to arrive. */
const DELIVERY_MS = 300;
const CHANGE_MS = 30_000;

async function start(size: number, options: RedisClusterOptions = {}): Promise<QueueScenario> {
  const keyspaces = [DEFAULT_KEYSPACE, LINEARIZABLE, SIBLINGS];
  const s = await QueueScenario.start(size, { keyspaces, ...options });
  s.world.network.setQuality({ delayMsMin: 0.2, delayMsMean: 2 });
  return s;
}

const withEvents = { server: { notifyKeyspaceEvents: 'KA' } };
const clusters = [await start(3, withEvents), await start(6, withEvents)];
const [three, six] = clusters as [QueueScenario, QueueScenario];
let keyCount = 0;

async function subscribe(s: QueueScenario, command: string, nodes = ['n1', 'n3']) {
  const subscribers: RedisClient[] = [];
  for (const node of nodes) subscribers.push(await s.connect(node, command));
  return subscribers;
}

/** Returns the texts that each subscriber has received, and closes the subscribers. */
async function collect(s: QueueScenario, subscribers: readonly RedisClient[]): Promise<string[][]> {
  await s.world.runFor(DELIVERY_MS);
  return subscribers.map((subscriber) => {
    ok(!subscriber.isClosed, `the subscriber on ${subscriber.node} is connected`);
    subscriber.close();
    return subscriber.pushes.map((push) => String(push.at(-1)));
  });
}

interface Race {
  readonly rounds: number;
  readonly database?: number;
  readonly nodes?: readonly string[];
  commandsOf(client: number, round: number): readonly (readonly Word[])[];
}

/** Runs a client on each node, and returns the last reply of each of their pipelines. */
async function race(s: QueueScenario, { commandsOf, database = 0, nodes, rounds }: Race) {
  const run = async (node: string, index: number) => {
    const client = s.cluster.connect(node);
    const replies = [];
    await client.send('SELECT', database);
    for (let round = 0; round < rounds; round++) {
      const reply = (await client.sendTogether(commandsOf(index, round))).at(-1);
      ok(!(reply instanceof ReplyError), JSON.stringify(reply));
      replies.push(reply);
    }
    client.close();
    return replies;
  };
  return (await Promise.all((nodes ?? s.cluster.names).map(run))).flat();
}

function countUpTo(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index + 1));
}

async function expectCounting(s: QueueScenario, options: Race, listening = 'SUBSCRIBE news') {
  const subscribers = await subscribe(s, listening);
  const { length } = await s.world.settle(race(s, options));
  for (const texts of await collect(s, subscribers)) deepEqual(texts, countUpTo(length));
}

test('scripts publish the numbers of a counter in ascending order', async () => {
  for (const s of clusters) {
    for (const database of [0, LINEARIZABLE.number, SIBLINGS.number]) {
      const command = ['EVAL', COUNT, 1, `key${keyCount++}`];
      await expectCounting(s, { database, rounds: 15, commandsOf: () => [command] });
    }
  }
});

test('patterns and sharded channels have the same order', async () => {
  const command = ['EVAL', COUNT, 1, 'patterns'];
  await expectCounting(three, { rounds: 20, commandsOf: () => [command] }, 'PSUBSCRIBE n*');
  const sharded = ['EVAL', COUNT.replace('PUBLISH', 'SPUBLISH'), 1, '{news}'];
  await expectCounting(three, { rounds: 20, commandsOf: () => [sharded] }, 'SSUBSCRIBE news');
});

test('scripts across replica groups are ordered with each other and with the others', async () => {
  for (const database of [0, LINEARIZABLE.number]) {
    const key = `key${keyCount++}`;
    const commandsOf = (client: number, round: number) => [
      client % 3 === 0 ? ['EVAL', COUNT, 1, key] : ['EVAL', COUNT_BOTH, 2, key, `other${round}`],
    ];
    await expectCounting(six, { database, rounds: 8, commandsOf });
  }
  ok(six.cluster.running().some((node) => node.metrics().log.acrossGroups.commits > 0));
});

test('a key that scripts have not declared orders their messages too', async () => {
  const commandsOf = (client: number) => [['EVAL', COUNT_UNDECLARED, 1, `own${client}`, 'shared']];
  await expectCounting(three, { rounds: 20, commandsOf });
});

test('a script that only reads publishes between the writes that it has seen', async () => {
  const subscribers = await subscribe(three, 'SUBSCRIBE news');
  const commandsOf = (client: number) => [['EVAL', client === 0 ? COUNT : READ, 1, 'read']];
  await three.world.settle(race(three, { rounds: 30, commandsOf }));
  for (const texts of await collect(three, subscribers)) {
    equal(texts.length, 90);
    deepEqual(
      texts,
      texts.toSorted((a, b) => Number(a) - Number(b)),
    );
  }
});

test('the messages of pipelined transactions have the order of their list', async () => {
  for (const s of clusters) {
    const subscribers = await subscribe(s, 'SUBSCRIBE news');
    const transaction = (text: string) => [
      ...[['MULTI'], ['RPUSH', 'list', `${text}a`, `${text}b`]],
      ...[['PUBLISH', 'news', `${text}a`], ['PUBLISH', 'news', `${text}b`], ['EXEC']],
    ];
    const commandsOf = (client: number, round: number) => {
      return ['x', 'y'].flatMap((part) => transaction(`${client}:${round}${part}`));
    };
    await s.world.settle(race(s, { rounds: 10, commandsOf }));
    const list = await s.run('n1', 'LRANGE list 0 -1');
    for (const texts of await collect(s, subscribers)) deepEqual(texts, list);
  }
});

test('the events of racing writes all arrive, and the last agrees with the key', async () => {
  const writes = [['SET', 1], ['DEL'], ['SET', 2], ['INCR'], ['DEL'], ['APPEND', 3], ['SET', 4]];
  const valueAfter: Record<string, RegExp> = { del: /^null$/, set: /^[124]$/, append: /3$/ };
  for (const s of clusters) {
    for (let count = 0; count < 16; count++) {
      const database = count % 4 === 3 ? LINEARIZABLE.number : 0;
      const key = `key${keyCount++}`;
      const subscribers = await subscribe(s, `SUBSCRIBE __keyspace@${database}__:${key}`);
      const commandsOf = (client: number, round: number) => {
        const [name, ...rest] = writes[(count + client + 2 * round) % writes.length] as Word[];
        return [[name as Word, key, ...rest]];
      };
      const replies = await s.world.settle(race(s, { database, rounds: 3, commandsOf }));
      const [, value] = await s.pipeline('n2', `SELECT ${database}`, `GET ${key}`);
      const [events = [], others] = await collect(s, subscribers);
      deepEqual(others, events);
      equal(events.length, replies.filter((reply) => reply !== 0).length);
      ok(!`del,${events}`.includes('del,del'), `a key is deleted only if it exists: ${events}`);
      const expected = valueAfter[events.at(-1) as string] ?? /^\d+$/;
      ok(expected.test(String(value)), `${value} after ${events}`);
    }
  }
});

test('the event of a SET with a slow reply precedes that of the next DEL', async () => {
  const { cluster, world } = six;
  const holders = cluster.holders('0/slow');
  const [writer = '', deleter = ''] = cluster.names.filter((name) => !holders.includes(name));
  await six.run(writer, 'SET slow 0');
  await six.run(deleter, 'DEL slow');
  const subscribers = await subscribe(six, 'SUBSCRIBE __keyspace@0__:slow', [deleter]);
  for (const holder of holders) world.network.setLink(holder, writer, { delayMsMin: 150 });
  void cluster.connect(writer).send('SET', 'slow', 1);
  while ((await six.run(deleter, 'GET slow')) === null) await world.runFor(5);
  equal(await six.run(deleter, 'DEL slow'), 1);
  deepEqual(await collect(six, subscribers), [['set', 'del']]);
  for (const holder of holders) world.network.setLink(holder, writer, { delayMsMin: 0.2 });
});

for (const [type, write, restored] of [
  ['string', 'SET {key} 1', []],
  ['list', 'RPUSH {key} 1', ['restore']],
] as const) {
  for (const [transfer, transferred] of [
    ['MOVE {key} 0', ['move_from', 'move_to']],
    ['COPY {key} {key} DB 0', ['copy_to']],
  ] as const) {
    test(`the events of ${transfer} of a ${type} precede later events of the target`, async () => {
      const { cluster, world } = six;
      const key = `key${keyCount++}`;
      const holders = cluster.holders(`0/${key}`);
      const [writer = '', deleter = ''] = cluster.names.filter((name) => !holders.includes(name));
      const client = await six.connect(writer, `SELECT ${LINEARIZABLE.number}`);
      await world.settle(client.send(...write.replaceAll('{key}', key).split(' ')));
      await world.runFor(DELIVERY_MS);
      const subscribers = await subscribe(six, `PSUBSCRIBE __keyspace@*__:${key}`, [deleter]);
      for (const holder of holders) world.network.setLink(holder, writer, { delayMsMin: 100 });
      const transferring = client.send(...transfer.replaceAll('{key}', key).split(' '));
      while ((await six.run(deleter, `EXISTS ${key}`)) === 0) await world.runFor(5);
      equal(await six.run(deleter, `DEL ${key}`), 1);
      equal(await world.settle(transferring), 1);
      for (const holder of holders) world.network.setLink(holder, writer, { delayMsMin: 0.2 });
      deepEqual(await collect(six, subscribers), [[...restored, ...transferred, 'del']]);
    });
  }
}

test('the events of a RENAME in separate steps precede later events of the target', async () => {
  const s = await start(6, {
    ...withEvents,
    keyspaces: [{ ...DEFAULT_KEYSPACE, partition: 'slots' }],
  });
  const holders = s.cluster.holders('0/to:key');
  const [writer = '', deleter = ''] = s.cluster.names.filter((name) => !holders.includes(name));
  await s.run(writer, 'SET from:key 1');
  await s.world.runFor(DELIVERY_MS);
  const subscribers = await subscribe(s, 'PSUBSCRIBE __keyspace@0__:*', [deleter]);
  for (const holder of holders) s.world.network.setLink(holder, writer, { delayMsMin: 100 });
  const renaming = s.cluster.connect(writer).send('RENAME', 'from:key', 'to:key');
  while ((await s.run(deleter, 'EXISTS to:key')) === 0) await s.world.runFor(5);
  equal(await s.run(deleter, 'DEL to:key'), 1);
  equal(await s.world.settle(renaming), 'OK');
  deepEqual(await collect(s, subscribers), [['rename_from', 'rename_to', 'del']]);
});

test('the expiry of a key precedes the next SET, although its reporter lags', async () => {
  for (let count = 0; count < 12; count++) {
    const key = `key${keyCount++}`;
    const subscribers = await subscribe(three, `SUBSCRIBE __keyspace@0__:${key}`, ['n2']);
    await three.run('n3', `SET ${key} 1 PX 100`);
    await three.world.runFor(101);
    three.world.network.setLink('n3', 'n1', { delayMsMin: 40 });
    await three.run('n3', `SET ${key} 2`);
    deepEqual(await collect(three, subscribers), [['set', 'expire', 'expired', 'set']]);
    three.world.network.setLink('n3', 'n1', { delayMsMin: 0.2 });
  }
});

test('the expiry of a key precedes the next INCR, which followers apply late', async () => {
  const { cluster, world } = six;
  const holders = cluster.holders('0/limit');
  const node = cluster.names.find((name) => !holders.includes(name)) as string;
  const delayHolders = (delayMsMin: number) => {
    for (const from of holders)
      for (const to of holders) world.network.setLink(from, to, { delayMsMin });
  };
  delayHolders(15);
  await six.run(node, 'INCR limit');
  for (let count = 0; count < 12; count++) {
    await six.run(node, 'SET limit 1 PX 100');
    await world.runFor(50);
    const subscribers = await subscribe(six, 'SUBSCRIBE __keyspace@0__:limit', [node]);
    await world.runFor(50);
    equal(await six.run(node, 'INCR limit'), 1);
    deepEqual(await collect(six, subscribers), [['expired', 'incrby']]);
  }
  delayHolders(0.2);
});

test('the event of a blocked command precedes that of the next push', async () => {
  const s = await start(3, withEvents);
  await s.run('n1', 'DEL jobs');
  const subscribers = await subscribe(s, 'SUBSCRIBE __keyspace@0__:jobs', ['n3']);
  await s.block('n2', 'BLPOP jobs 0');
  s.world.network.setLink('n1', 'n2', { delayMsMin: 60 });
  await s.run('n3', 'RPUSH jobs a');
  await s.run('n3', 'RPUSH jobs b');
  deepEqual(await collect(s, subscribers), [['rpush', 'lpop', 'del', 'rpush']]);
});

test('the order holds while the leader stops and slots move', async () => {
  const s = await start(3);
  const subscribers = await subscribe(s, 'SUBSCRIBE news', ['n2', 'n3']);
  const commandsOf = () => [['EVAL', COUNT, 1, 'counter']];
  let isChanging = true;
  let count = 0;
  const writing = (async () => {
    while (isChanging) {
      count += (await race(s, { rounds: 3, nodes: ['n2', 'n3'], commandsOf })).length;
      await s.world.sleep(200);
    }
  })();
  await s.world.runFor(200);
  await s.world.settle(s.cluster.stop('n1'));
  await s.world.runFor(1_000);
  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(1_000);
  await s.world.settle(s.cluster.join('n4', { replaces: 'n1' }));
  const hasMoved = () => s.cluster.readers('0/counter').every((each) => each.includes('n4'));
  await s.world.pollUntil(hasMoved, CHANGE_MS);
  await s.world.runFor(1_000);
  isChanging = false;
  await s.world.settle(writing);
  for (const texts of await collect(s, subscribers)) deepEqual(texts, countUpTo(count));
});

test('a slow script with an undeclared key is awaited, up to a limit', async () => {
  for (const delayMs of [2_000, COMMAND_WAIT_MS + 500]) {
    const s = await start(3);
    const subscriber = await s.connect('n3', 'SUBSCRIBE news');
    await s.send('n2', 'EVAL', COUNT_UNDECLARED, 1, 'own', 'shared');
    await s.world.runFor(DELIVERY_MS);
    delayNextOutcome(s, 'n2', delayMs);
    void s.cluster.connect('n2').send('EVAL', COUNT_UNDECLARED, 1, 'own', 'shared');
    await s.world.runFor(30);
    equal(await s.send('n3', 'EVAL', COUNT_UNDECLARED, 1, 'other', 'shared'), 3);
    await s.world.runFor(2 * COMMAND_WAIT_MS);
    deepEqual(
      [subscriber.isClosed, subscriber.pushes.map((push) => push.at(-1))],
      delayMs < COMMAND_WAIT_MS ? [false, ['1', '2', '3']] : [true, ['1', '3']],
    );
  }
});

test('a node that stops publishes for a client that is already disconnected', async () => {
  const s = await start(3);
  const subscribers = await subscribe(s, 'SUBSCRIBE news', ['n3']);
  const client = s.cluster.connect('n2');
  const id = Number(await s.send(client, 'CLIENT', 'ID'));
  await s.send(client, 'EVAL', COUNT, 1, 'counter');
  delayNextOutcome(s, 'n2', 1_000);
  void client.send('EVAL', COUNT, 1, 'counter');
  await s.world.runFor(30);
  equal(await s.send('n2', 'CLIENT', 'KILL', 'ID', id), 1);
  await s.world.settle(s.cluster.stop('n2'));
  await s.world.runFor(COMMAND_WAIT_MS);
  deepEqual(await collect(s, subscribers), [['1', '2']]);
});

/** Lets a node learn the outcome of its next transaction late. */
function delayNextOutcome({ cluster, world }: QueueScenario, node: string, delayMs: number): void {
  const transactions = cluster.node(node)?.transactions;
  ok(transactions !== undefined);
  const submit = transactions.submit.bind(transactions);
  transactions.submit = (request) => {
    transactions.submit = submit;
    const onOutcome = request.onOutcome.bind(request);
    request.onOutcome = (outcome) => void world.sleep(delayMs).then(() => onOutcome(outcome));
    submit(request);
  };
}

test('a message that has arrived precedes the confirmation of an UNSUBSCRIBE', async () => {
  const s = await start(3);
  const subscriber = await s.connect('n2', 'SUBSCRIBE news');
  s.world.network.setLink('n2', 'n3', { delayMsMin: 50 });
  await s.send('n2', 'EVAL', COUNT, 1, 'counter');
  let countAtReply = 0;
  subscriber.request(['UNSUBSCRIBE', 'news'], () => {
    countAtReply = subscriber.pushes.length;
  });
  await s.world.runFor(DELIVERY_MS);
  equal(countAtReply, 1);
});
