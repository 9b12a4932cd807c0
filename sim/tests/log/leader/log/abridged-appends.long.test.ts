// A change of the expiry sends and logs no large value (src/log/leader/log/abridged-appends.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { requestsIn } from '../../../../cluster/led-group.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

/** Only the entry of the shorter value travels together with its check. */
const LENGTHS = [20_000, 100_000];
const LATER = 4_000_000_000;

type Filter = (request: Request, from: string, to: string) => boolean;

function textOf(seed: string, length = 20_000): string {
  return ''.padEnd(length, `${seed}.`);
}

/** Starts a cluster without repair, in which n1 leads. */
async function start(options: RedisClusterOptions = {}) {
  const defaults = { keyspaces: [DEFAULT_KEYSPACE], antiEntropyMs: 3_600_000, requestMs: 3_000 };
  const s = await PageScenario.begin(3, { ...defaults, ...options });
  const { cluster, world } = s;
  const network = { bytes: 0, abridgedCount: 0, isLost: (() => false) as Filter };
  world.network.onFrame = (from, to, frame) => {
    const requests = requestsIn(frame);
    const isLost = requests.some((request) => network.isLost(request, from, to));
    network.bytes += frame.length;
    network.abridgedCount += requests.filter(isAbridged).length;
    world.network.setLink(from, to, { lossChance: Number(isLost) });
  };
  const run = async (name: string, pipeline: string) => {
    const commands = pipeline.split('; ').map((command) => command.split(' '));
    const reply = await s.sendAll(name, commands);
    await world.runFor(200);
    return reply;
  };
  const expectOnDisks = async (text: string, expirySeconds: number, key = 'k') => {
    for (const name of cluster.names.filter((each) => cluster.node(each))) {
      const { objects } = await world.settle(cluster.durableContents(name));
      const siblings = objects.get(`0/${key}`)?.siblings ?? [];
      const found = siblings.map(({ expiresAt, value }) => [String(value) === text, expiresAt]);
      deepEqual({ name, key, found }, { name, key, found: [[true, expirySeconds * 1_000]] });
    }
  };
  const restartAll = async (names = cluster.names) => {
    for (const name of cluster.names) cluster.crash(name);
    network.isLost = () => false;
    await world.settle(Promise.all(names.map((name) => cluster.start(name))));
    await world.runFor(5_000);
  };
  const sumLogged = () =>
    cluster.running().reduce((sum, node) => sum + node.metrics().engine.logBytesWritten, 0);
  equal(await run('n1', 'INCR count'), 1);
  await world.runFor(2_000);
  return { s, cluster, world, network, run, expectOnDisks, restartAll, sumLogged };
}

function isAbridged(request: Request): boolean {
  return request.kind === 'log-append' && request.entries.some(({ omitted }) => omitted);
}

function isStore({ kind }: Request): boolean {
  return kind.startsWith('store');
}

function isCommit(request: Request): boolean {
  return request.kind === 'log-append' && !isAbridged(request);
}

test('an entry with several values and small objects is applied and replayed', async () => {
  const { network, run, expectOnDisks, restartAll } = await start();
  const small = textOf('small', 100);
  await run('n1', `SET a ${textOf('a')}; SET c ${textOf('c', 30_000)}`);
  network.bytes = 0;
  const changes = `EXPIREAT a ${LATER}; SET b ${small}; EXPIREAT c ${LATER}; SET d ${small}`;
  deepEqual(await run('n2', `MULTI; ${changes}; EXEC`), [1, 'OK', 1, 'OK']);
  ok(network.bytes < 10_000);
  await restartAll();
  await expectOnDisks(textOf('a'), LATER, 'a');
  await expectOnDisks(textOf('c', 30_000), LATER, 'c');
  for (const key of ['b', 'd']) await expectOnDisks(small, 0, key);
});

test('changes that overtake the application of their predecessors carry no value', async () => {
  const { cluster, world, network, run, expectOnDisks, sumLogged } = await start();
  const text = textOf('v', 300_000);
  await run('n2', `SET k ${text}`);
  const before = network.bytes + sumLogged();
  const renew = async (name: string) => {
    const client = cluster.connect(name);
    for (let left = 15; left >= 0; left--)
      equal(await client.send('EXPIREAT', 'k', LATER + left), 1);
  };
  await world.settle(Promise.all(cluster.names.map(renew)));
  await world.runFor(200);
  ok(network.bytes + sumLogged() - before < text.length);
  await expectOnDisks(text, LATER);
});

test('a member that has missed the SET gets the value with the entry', async () => {
  for (const stale of ['n3', 'n1']) {
    const { network, run, expectOnDisks } = await start();
    for (const length of LENGTHS) {
      const key = `k${length}`;
      network.isLost = () => false;
      await run('n2', `SET ${key} ${textOf('old', length)}`);
      network.isLost = (request, _, to) => isStore(request) && to === stale;
      await run('n2', `SET ${key} ${textOf('new', length)}; SET ${key}b ${textOf('b', length)}`);
      for (const each of [key, `${key}b`]) equal(await run('n1', `EXPIREAT ${each} ${LATER}`), 1);
      await expectOnDisks(textOf('new', length), LATER, key);
      await expectOnDisks(textOf('b', length), LATER, `${key}b`);
    }
    ok(network.abridgedCount > 0);
  }
});

test('an unapplied PERSIST outlasts a power cut, the old expiry and its leader', async () => {
  for (const length of LENGTHS) {
    const { s, network, run, expectOnDisks, restartAll } = await start();
    const text = textOf('v', length);
    // Only the stored entry of n2 can give the value to n3.
    network.isLost = (request, _, to) => isStore(request) && to === 'n3';
    await run('n1', `SET k ${text} PX 400`);
    network.isLost = (request, _, to) => to === 'n3' || isCommit(request);
    equal(await s.send('n1', 'PERSIST', 'k'), 1);
    await restartAll(['n2', 'n3']);
    equal(await run('n3', 'INCR count'), 2);
    await expectOnDisks(text, 0);
  }
});

test('the next leader knows the reply to a GETEX', async () => {
  const { cluster, world, network, run } = await start();
  const text = textOf('v');
  await run('n1', `SET k ${text}`);
  const reading = cluster.connect('n2').send('GETEX', 'k', 'EXAT', LATER);
  const loggedOnFollower = () => cluster.node('n3')?.metrics().engine.logBytesWritten;
  const before = loggedOnFollower();
  await world.runUntil(() => network.abridgedCount > 0 && loggedOnFollower() !== before);
  cluster.crash('n1');
  ok((await world.settle(reading)) === text);
  equal(await run('n3', 'EXPIRETIME k'), LATER);
});

test('a SET wins against a concurrent change of the expiry', async () => {
  const { cluster, world, run, expectOnDisks } = await start();
  for (let round = 0; round < 12; round++) {
    const length = LENGTHS[round % 2];
    const text = textOf(`new${round}`, length);
    await run('n1', `SET k ${textOf('old', length)} EX 9000`);
    const persisting = cluster.connect('n1').send('PERSIST', 'k');
    await world.runFor(round / 4);
    equal(await run(`n${1 + (round % 3)}`, `SET k ${text}`), 'OK');
    await world.settle(persisting);
    await expectOnDisks(text, 0);
  }
});

test('a value on disk is logged once and not sent, unless its read hangs', async (t) => {
  const { world, network, run, expectOnDisks, sumLogged } = await start({
    storage: { memtableBytesMax: 512 * 1024 },
  });
  const text = textOf('v', 100_000);
  for (const key of ['k', 'slow']) await run('n1', `SET ${key} ${text}`);
  for (let count = 0; count < 5; count++) await run('n1', `SET filler ${textOf('f', 500_000)}`);
  const loggedBefore = sumLogged();
  network.bytes = 0;
  for (const expiry of [LATER + 1, LATER]) equal(await run('n1', `EXPIREAT k ${expiry}`), 1);
  ok(network.bytes < 10_000);
  equal(Math.round((sumLogged() - loggedBefore) / text.length), 3);
  await expectOnDisks(text, LATER);
  const engine = LogStructuredEngine.prototype;
  const { get } = engine;
  let hangingCount = 0;
  network.abridgedCount = 0;
  t.mock.method(engine, 'get', function (this: typeof engine, at: Parameters<typeof get>[0]) {
    const hangs = String(at.key) === 'slow' && network.abridgedCount > 0 && hangingCount < 2;
    if (!hangs) return get.call(this, at);
    hangingCount += 1;
    return world.sleep(60_000);
  });
  deepEqual([await run('n1', `EXPIREAT slow ${LATER}`), hangingCount], [1, 2]);
  await expectOnDisks(text, LATER, 'slow');
});

test('acknowledged values and expiries survive random crashes, losses and flushes', async () => {
  const { cluster, world, network, run, restartAll } = await start({
    storage: { memtableBytesMax: 512 * 1024, segmentBytesMax: 200_000 },
  });
  const { random } = world;
  const texts = new Map<string, string>();
  let acknowledgedCount = 0;
  for (let round = 0; round < 20; round++) {
    const [name = '', victim = ''] = [0, 1].map((offset) => cluster.names[(round + offset) % 3]);
    const key = `k${round % 4}`;
    network.isLost = (request, _, to) => isStore(request) && to === victim && round % 2 === 0;
    texts.set(key, textOf(`v${round}`, random.pick(LENGTHS)));
    equal(await run(name, `SET ${key} ${texts.get(key)}`), 'OK');
    const changes = [...texts.keys()].map(async (each) => {
      await world.sleep(random.u32() % 4);
      return { each, reply: await cluster.connect(name).send('EXPIREAT', each, LATER + round) };
    });
    await world.runFor((random.u32() % 60) / 10);
    cluster.crash(victim);
    const replies = await world.settle(Promise.all(changes));
    if (round % 4 === 3) await restartAll();
    else await world.settle(cluster.start(victim));
    await world.runFor(2_000);
    for (const { each, reply } of replies) {
      ok((await run(victim, `GET ${each}`)) === texts.get(each), `${each} in round ${round}`);
      if (reply === 1) equal(await run(victim, `EXPIRETIME ${each}`), LATER + round);
      acknowledgedCount += Number(reply === 1);
    }
  }
  ok(acknowledgedCount > 50 && network.abridgedCount > 20);
});
