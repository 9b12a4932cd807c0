// Tests the storage of large collections: what clients see of their pages, and when these are
// freed.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { pageKey } from '../../../../../src/dynamo/protocol/page-keys.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const MEMBERS = membersFrom(0, 300);

test('a collection is one key of its true size, and no client can name its pages', async () => {
  const scenario = await PageScenario.begin();
  equal(await scenario.send('n1', 'CONFIG', 'SET', 'maxmemory', '1g'), 'OK');
  await scenario.add('n2', 'z', MEMBERS);
  await scenario.world.runFor(500);
  equal(await scenario.send('n3', 'DBSIZE'), 1);
  deepEqual(await scenario.send('n3', 'KEYS', '*'), ['z']);
  match(await scenario.errorOf('n3', 'GET', 'z'), /^WRONGTYPE/);
  const used = Number(/used_memory:(\d+)/.exec(String(await scenario.send('n1', 'INFO')))?.[1]);
  ok(used > 2 * 300 * 200 && used < 4 * 300 * 200, `${used} bytes are counted`);

  const { pages } = await scenario.world.settle(scenario.cluster.durableContents('n1'));
  const keys = [...pages.keys()].map((name) => {
    const [, slot, id, page] = name.split('/').map(Number) as [number, Slot, number, number];
    return pageKey({ slot, id, page });
  });
  equal(await scenario.send('n1', 'EXISTS', ...keys), 0);
  equal(await scenario.send('n1', 'MSET', ...keys.flatMap((key) => [key, 'forged'])), 'OK');
  equal(await scenario.send('n3', 'DBSIZE'), 1 + keys.length);
  await scenario.expect('n1', 'z', MEMBERS);
});

test('the pages of a replaced, deleted, expired, trimmed or renamed key are freed', async () => {
  const scenario = await PageScenario.begin();
  const changes = [
    ['SET', 'set', 'plain'],
    ['DEL', 'del'],
    ['PEXPIRE', 'expire', 100],
    ['ZREMRANGEBYRANK', 'trim', 3, -4],
    ['ZPOPMIN', 'pop', 999],
    ['RENAME', '{a}from', '{a}to'],
    ['RENAME', 'here', 'there'],
  ] as const;
  for (const [, key] of changes) await scenario.add('n1', key, membersFrom(0, 600));
  await scenario.sendAll('n2', changes);
  await scenario.world.runFor(3_000);
  await scenario.expectNoLeftovers();
  for (const key of ['{a}to', 'there']) await scenario.expect('n3', key, membersFrom(0, 600));
  await scenario.expect('n3', 'trim', [...membersFrom(0, 3), ...membersFrom(597, 3)]);
  equal(await scenario.send('n2', 'DEL', 'trim', '{a}to', 'there'), 3);
  await scenario.world.runFor(3_000);
  deepEqual(await scenario.pagesOn('n2'), { all: 0, freed: 0 });
});

test('a transaction in which a head exceeds the limit of objects changes no page', async () => {
  const limits = { ...DEFAULT_KEYSPACE.limits, objectBytesMax: 1_000 };
  const scenario = await PageScenario.begin(1, { keyspaces: [{ ...DEFAULT_KEYSPACE, limits }] });
  await scenario.add('n1', 'z', membersFrom(0, 20));
  const zadd = ['ZADD', 'z', ...membersFrom(20, 200).flatMap((member) => [0, member])];
  const reply = await scenario.sendAll('n1', [['MULTI'], zadd, ['EXEC']]);
  match(JSON.stringify(reply), /VALUE_TOO_LARGE/);
  await scenario.expect('n1', 'z', membersFrom(0, 20));
  await scenario.expectNoLeftovers();
});

test('a leader that has missed pages gets them from a follower', async () => {
  const scenario = await PageScenario.begin(3, {
    antiEntropyMs: 3_600_000,
    purgePauseMs: 3_600_000,
  });
  await scenario.add('n1', 'z', MEMBERS.slice(0, 150));
  await scenario.crash('n3');
  await scenario.add('n1', 'z', MEMBERS.slice(150));
  equal(await scenario.send('n1', 'ZREM', 'z', MEMBERS[70] as string), 1);
  // The next leader retains no entries for n3.
  await scenario.world.runFor(500);
  for (const name of ['n1', 'n2']) scenario.cluster.crash(name);
  await scenario.start('n2');
  await scenario.world.settle(scenario.cluster.start('n1'));
  await scenario.waitForMembers();
  equal(await scenario.send('n2', 'INCR', 'n'), 1);
  await scenario.start('n3');
  equal(await scenario.send('n2', 'INCR', 'n'), 2);
  // Unsettled entries would make n1 a candidate.
  await scenario.world.runFor(200);
  await scenario.crash('n2');
  ok((await scenario.pagesOn('n3')).all < (await scenario.pagesOn('n1')).all);
  await scenario.expect('n3', 'z', MEMBERS.toSpliced(70, 1));
  equal(scenario.cluster.node('n3')?.metrics().groupsLed, 1);
});

test('without a majority a collection is refused, and stays as it is', async () => {
  const scenario = await PageScenario.begin(5);
  await scenario.add('n1', 'z', MEMBERS);
  const [last, ...others] = scenario.cluster.holders('0/z') as [string, ...string[]];
  for (const name of others) await scenario.crash(name);
  const fromMs = scenario.world.nowMs;
  for (const words of ['ZADD z 1 m', 'ZPOPMIN z', 'ZCARD z', 'EXPIRE z 9', 'DEL z']) {
    match(await scenario.errorOf(last, ...words.split(' ')), /^(NOREPLICAS|CLUSTERDOWN)/, words);
  }
  ok(scenario.world.nowMs - fromMs < 500, 'the refusals are quick');
  for (const name of others) await scenario.start(name);
  await scenario.expect(last, 'z', MEMBERS);
  equal(await scenario.send(last, 'TTL', 'z'), -1);
});

test('a command that visits many pages on the disk runs only a few times', async () => {
  const storage = { memtableBytesMax: 64 * 1024, blockCacheBytes: 4_096 };
  const scenario = await PageScenario.begin(1, { storage });
  for (let from = 0; from < 1_500; from += 100)
    await scenario.add('n1', 'z', membersFrom(from, 100));
  await scenario.world.runFor(1_000);
  // A restart empties the page cache.
  scenario.cluster.crash('n1');
  await scenario.start('n1');
  scenario.world.node('n1').directory.setPace({ memoryShare: 0 });
  const reruns = () => scenario.cluster.node('n1')?.metrics().log.reruns.disk as number;
  const before = reruns();
  const scores = await scenario.send('n1', 'ZMSCORE', 'z', ...MEMBERS);
  deepEqual(scores, Array(300).fill('0'));
  ok(reruns() > before && reruns() <= before + 8, `${reruns() - before} repetitions`);
});
