// Counts what SCAN, KEYS and RANDOMKEY cost in large slots and with filters, and checks that
// RANDOMKEY is uniform.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { isThorough } from '../../../../../test/support/inputs/test-repeats.ts';
import {
  assertSameKeys,
  keysOf,
  ListingScenario,
} from '../../../../scenarios/test-listing-scenario.ts';

/** A listing reads from this many replicas. */
const R = 2;

function assertBetween(value: number, min: number, max: number): void {
  ok(value >= min && value <= max, `${value} is not between ${min} and ${max}`);
}

async function pickKeys(s: ListingScenario, count: number): Promise<string[]> {
  const keys: string[] = [];
  while (keys.length < count) keys.push(String(await s.send('n1', 'RANDOMKEY')));
  return keys;
}

test('in a large slot', async (t) => {
  const s = await ListingScenario.start(3);
  const jobs = keysOf('{mail}:job:', isThorough ? 20_000 : 8_000);
  const measurePage = async () => {
    const { cursor } = await s.page('n1', 0);
    return await s.measure(() => s.page('n1', cursor));
  };
  await s.sendForEach(jobs.slice(0, 500), 'SET', 'done');
  const small = await measurePage();
  await s.sendForEach(jobs.slice(500), 'SET', 'done');

  await t.test('a page costs as much as in a small slot', async () => {
    const large = await measurePage();
    equal(large.result.keys.length, small.result.keys.length);
    assertBetween(large.entries, R * large.result.keys.length, 1.2 * small.entries);
    deepEqual([small.requests, large.requests, large.keyReads], [3, 3, 0]);
  });

  await t.test('SCAN, KEYS and GETKEYSINSLOT read each key about once', async () => {
    const slot = String(slotOf(Buffer.from('mail')));
    for (const list of [
      async () => (await s.scan()).keys,
      () => s.send('n1', 'KEYS', '*'),
      () => s.send('n1', 'CLUSTER', 'GETKEYSINSLOT', slot, '99999'),
    ]) {
      const { result, entries } = await s.measure<unknown>(list);
      assertSameKeys(result, jobs);
      assertBetween(entries / jobs.length, R, 1.3 * R);
    }
  });

  await t.test('a pattern with a literal prefix skips the other keys', async () => {
    const { result, entries } = await s.measure(() => s.send('n1', 'KEYS', '{mail}:job:567*'));
    assertSameKeys(result, ['{mail}:job:567', ...keysOf('{mail}:job:567', 10)]);
    assertBetween(entries, 1, R * 600);
  });

  await t.test('a page without a match ends after a bounded number of keys', async () => {
    const { result, entries } = await s.measure(() => s.page('n1', 0, ['MATCH', '*x']));
    ok(result.cursor > 0);
    assertBetween(entries, R * 1_000, R * 5_000);
  });

  await t.test('RANDOMKEY reads a few blocks, and reaches all parts of the slot', async () => {
    const { result, entries, sampledBlocks } = await s.measure(() => pickKeys(s, 200));
    assertBetween(new Set(result).size, 190, 200);
    const sorted = jobs.toSorted();
    const quarters = Map.groupBy(result, (key) =>
      Math.floor((4 * sorted.indexOf(key)) / jobs.length),
    );
    equal(quarters.size, 4);
    for (const { length } of quarters.values()) assertBetween(length, 30, 70);
    assertBetween(sampledBlocks / 200, 1, 16);
    assertBetween(entries / 200, 1, R * 150);
  });
});

test('the replicas apply MATCH and TYPE, and read no large value', async () => {
  const s = await ListingScenario.start(3);
  const large = keysOf('large:', 40);
  const hashes = keysOf('hash:', 30);
  const users = keysOf('user:', 10_000);
  await s.sendForEach(large, 'SET', 'x'.repeat(20_000));
  await s.sendForEach(hashes, 'HSET', 'field', 'value');
  await s.sendForEach(keysOf('set:', 30), 'SADD', 'member');
  await s.sendForEach(users, 'SET', 'value');
  for (const [options, expected] of [
    ['MATCH user:12*', users.filter((key) => key.startsWith('user:12'))],
    ['MATCH *777', users.filter((key) => key.endsWith('777'))],
    ['TYPE hash', hashes],
    ['TYPE string MATCH [lh]*', large],
  ] as const) {
    const cost = await s.measure(() => s.scan({ options: options.split(' ') }));
    assertSameKeys(cost.result.keys, expected);
    assertBetween(cost.requests, 1, expected.length / 10 + 4);
    assertBetween(cost.entries, 1, 1.6 * R * users.length);
    deepEqual([cost.keyReads, cost.largeValues], [0, 0], options);
  }
});

test('a listing by prefix costs about its result, although its keys are in all slots', async () => {
  const s = await ListingScenario.start(3);
  const keys = keysOf('key:', 8_000);
  await s.sendForEach(keys, 'SET', 'v'.repeat(300));
  for (const prefix of ['key:123', 'key:45', 'other']) {
    const expected = keys.filter((key) => key.startsWith(prefix));
    const cost = await s.measure(() =>
      s.scan({ options: ['MATCH', `${prefix}*`, 'COUNT', '1000'] }),
    );
    assertSameKeys(cost.result.keys, expected);
    equal(cost.result.cursors.length, 1);
    assertBetween(cost.entries, 0, R * (1.5 * expected.length + 30));
    assertBetween(cost.blocks, 0, R * (expected.length + 10));
  }
});

test('a listing skips the pages of large collections', async () => {
  const s = await ListingScenario.start(1);
  const lists = keysOf('list:', 15);
  await s.sendForEach(lists, 'RPUSH', ...keysOf('x'.repeat(500), 1_000));
  const { result, entries } = await s.measure(() => s.page('n1', 0, ['COUNT', '20']));
  assertSameKeys(result.keys, lists);
  assertBetween(entries / lists.length, 1, 25);
});

test('a few keys take one page, also on nine nodes', async () => {
  const s = await ListingScenario.start(9);
  await s.sendForEach(keysOf('user:', 5), 'SET', 'value');
  const { cursor, keys } = await s.page('n1', 0);
  assertSameKeys(keys, keysOf('user:', 5));
  equal(cursor, 0);
});

test('RANDOMKEY weighs nodes and slots by their live keys', async () => {
  const s = await ListingScenario.start(6);
  equal(await s.send('n1', 'RANDOMKEY'), null);
  const tag = keysOf('t', 99).find((each) => !s.cluster.holders(`0/${each}`).includes('n1'));
  const groups = [`{${tag}}:a`, `\0\0\0{${tag}}`, '{other}:', 'spread:'];
  const deleted = keysOf(`{${tag}}:deleted`, 1_500);
  await s.sendForEach([...deleted, ...groups.flatMap((each) => keysOf(each, 200))], 'SET', 'v');
  await s.sendForEach(deleted, 'DEL');
  // Neither the obsolete entries of a key nor the pages of a collection may count.
  for (let round = 0; round < 3; round++) {
    await s.sendForEach(keysOf(`{${tag}}:a`, 200), 'SET', 'v');
    await s.send('n1', 'RPUSH', `{${tag}}:a-list`, ...keysOf('x'.repeat(300), 1_000));
  }
  const picked = await pickKeys(s, 400);
  const byGroup = Map.groupBy(picked, (key) => groups.find((each) => key.startsWith(each)) ?? key);
  assertSameKeys([...byGroup.keys()], groups);
  for (const { length } of byGroup.values()) assertBetween(length, 70, 130);
  assertBetween(new Set(picked).size, 280, 400);
});
