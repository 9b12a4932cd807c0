// A scan of large slots returns every key that exists throughout, whichever nodes get its cursors,
// and whatever happens to the nodes meanwhile.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CURSOR_FORMAT } from '../../../../../src/cluster/keyspace/listing/cursor-numbers.ts';
import { startOfSlot } from '../../../../../src/cluster/keyspace/listing/key-positions.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import {
  assertSameKeys,
  keysOf,
  ListingScenario,
} from '../../../../scenarios/test-listing-scenario.ts';

const JOBS = keysOf(`{mail}:${'a-long-common-prefix:'.repeat(10)}`, 750);

async function startWithJobs(size: number): Promise<ListingScenario> {
  const s = await ListingScenario.start(size);
  await s.sendForEach(JOBS, 'SET', 'done');
  return s;
}

test('six nodes take turns while the client deletes the keys that it gets', async () => {
  const s = await startWithJobs(6);
  const others = ['', ...keysOf('user:', 100), ...keysOf('\0\0\0{mail}', 150)];
  await s.sendForEach(others, 'SET', 'v');
  await s.send('n1', 'RPUSH', '{mail}', ...keysOf('x'.repeat(300), 100));
  const { keys } = await s.scan({ afterPage: (_, page) => s.sendForEach(page, 'DEL') });
  assertSameKeys(keys, [...JOBS, ...others, '{mail}']);
  deepEqual((await s.scan()).keys, []);
  equal(await s.send('n1', 'RANDOMKEY'), null);
});

test('a cursor survives a restart of its node, and can be sent twice', async () => {
  const s = await startWithJobs(3);
  const first = await s.page('n1', 0);
  const second = await s.page('n1', first.cursor);
  const afterPage = async (pages: number) => {
    if (pages !== 3) return;
    await s.world.runFor(100);
    await s.restart('n1');
  };
  assertSameKeys((await s.scan({ nodes: ['n1'], afterPage })).keys, JOBS);
  deepEqual((await s.page('n1', first.cursor)).keys, second.keys);
});

test('after a restart of all nodes, a scan repeats its slot and misses no key', async () => {
  const s = await startWithJobs(3);
  const afterPage = async (pages: number) => {
    if (pages !== 2) return;
    for (const name of s.cluster.names) await s.restart(name);
    // The cursors of another scan must not be taken for the lost cursor.
    await s.scan({ options: ['COUNT', '300'] });
  };
  const { keys } = await s.scan({ afterPage });
  assertSameKeys([...new Set(keys)], JOBS);
  equal(keys.length, JOBS.length + 200);
});

test('a scan continues when a replica freezes, and when another node then restarts', async () => {
  const s = await startWithJobs(3);
  const frozen = s.cluster.holders('0/mail').find((name) => name !== 'n1') as string;
  const afterPage = async (pages: number) => {
    if (pages === 2) s.world.node(frozen).pause();
    if (pages !== 4) return;
    await s.world.runFor(100);
    await s.restart('n1');
  };
  const { keys, cursors } = await s.scan({ nodes: ['n1'], afterPage });
  assertSameKeys(keys, JOBS);
  equal(cursors.length, 8);
});

test('a replica that has missed writes changes no listing', async () => {
  const s = await startWithJobs(3);
  const hashes = JOBS.slice(0, 20);
  s.cluster.crash('n3');
  await s.world.runFor(10_000);
  await s.sendForEach(JOBS.slice(0, 300), 'DEL');
  await s.sendForEach(hashes, 'HSET', 'field', 'value');
  await s.world.settle(s.cluster.start('n3'));
  loseRequests(s.world, ({ kind }) => /^(log-append|store-|compare-digests)/.test(kind));
  await s.world.runFor(1_000);
  const slot = String(await s.send('n3', 'CLUSTER', 'KEYSLOT', 'mail'));
  equal(await s.send('n3', 'CLUSTER', 'COUNTKEYSINSLOT', slot), JOBS.length);
  const scanType = async (type: string) => {
    return (await s.scan({ nodes: ['n3'], options: ['TYPE', type] })).keys;
  };
  const live = [...hashes, ...JOBS.slice(300)];
  for (let call = 0; call < 10; call++) ok(live.includes(String(await s.send('n3', 'RANDOMKEY'))));
  assertSameKeys(await scanType('string'), JOBS.slice(300));
  assertSameKeys(await scanType('hash'), hashes);
});

test('a cursor whose serial number comes round again skips no key', async (t) => {
  const { serials } = CURSOR_FORMAT;
  Object.assign(CURSOR_FORMAT, { serials: 2 });
  t.after(() => Object.assign(CURSOR_FORMAT, { serials }));
  const s = await startWithJobs(3);
  const slow = await s.page('n1', 0);
  const second = await s.page('n1', slow.cursor);
  await s.world.runFor(100);
  await s.restart('n1');
  for (let scan = 0; scan < 2; scan++) await s.page('n1', 0, ['COUNT', '500']);
  await s.world.runFor(100);
  const { keys } = await s.page('n2', slow.cursor, ['COUNT', '200']);
  assertSameKeys(keys, [...slow.keys, ...second.keys]);
});

test('a script pages through a large slot, and sees its own writes', async () => {
  const s = await startWithJobs(3);
  const script = `
    for _, key in ipairs(ARGV) do redis.call('SET', key .. '+', 'new') end
    local cursor, found = 0, {}
    repeat
      local page = redis.call('SCAN', tostring(cursor), 'MATCH', '{mail}*', 'TYPE', 'string')
      cursor = tonumber(page[1])
      for _, key in ipairs(page[2]) do
        found[#found + 1] = key
        redis.call('DEL', key)
      end
    until cursor == 0
    return {found, redis.call('KEYS', '*'), redis.call('RANDOMKEY')}`;
  const reply = await s.send('n2', 'EVAL', script, '1', '{mail}', ...JOBS);
  ok(Array.isArray(reply), JSON.stringify(reply));
  assertSameKeys(reply[0], [...JOBS, ...JOBS.map((key) => `${key}+`)]);
  deepEqual(reply.slice(1), [[], null]);
});

test('fast scans do not evict the cursor of a slow scan, but abandoned scans do', async () => {
  const s = await ListingScenario.start(1);
  const node = s.cluster.node('n1');
  ok(node !== undefined);
  const position = { ...startOfSlot(7), after: Buffer.alloc(16_000) };
  const slow = node.saveCursor(LATEST, position, 0);
  const slower = node.saveCursor(LATEST, position, 0);
  for (let page = 0, fast = 0; page < 500; page++) fast = node.saveCursor(LATEST, position, fast);
  deepEqual(await node.loadCursor(LATEST, slow), position);
  for (let scan = 0; scan < 500; scan++) node.saveCursor(LATEST, position, 0);
  deepEqual(await node.loadCursor(LATEST, slower), startOfSlot(7));
});
