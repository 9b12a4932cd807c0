// Tests strings that are stored in pages where they meet the other mechanisms of a cluster.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { isPageSpan } from '../../../../../src/dynamo/protocol/page-keys.ts';
import { READS_UNTIL_HOT } from '../../../../../src/dynamo/replication/hot-keys/hot-key-cache.ts';
import { StringAssembly } from '../../../../../src/dynamo/replication/strings/string-assembly.ts';
import { bytesOfPage } from '../../../../../src/log/leader/pages/anchor.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { keepSpread } from '../../../../runs/spread-keyspaces.ts';
import { runStrings } from '../../../../runs/string-run.ts';
import { checkPagesAtRest, SMALL_STORAGE } from '../../../../runs/tree-run.ts';
import { KeyspaceScenario } from '../../../../scenarios/test-keyspace-scenario.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const TEXT = 'abcdefghij'.repeat(30_000);
const WEAK = { ...DEFAULT_KEYSPACE, r: 1, w: 1 };
const NO_REPAIR = { antiEntropyMs: 3_600_000 };

function run(s: PageScenario, name: string, commands: string): Promise<Value> {
  return s.sendAll(
    name,
    commands.split('; ').map((each) => each.split(' ')),
  );
}

/** Gives the key a text in pages. */
async function fill(s: PageScenario, key: string, { text = TEXT, database = 0 } = {}) {
  const commands = `SELECT ${database}; SET ${key} ${text}; SETRANGE ${key} 0 ${text[0]}`;
  equal(await run(s, 'n1', commands), text.length);
  await s.world.runFor(100);
}

/** Unlike equal(), this does not print long strings. */
function expectText(reply: Value, text: string): void {
  ok(reply === text, JSON.stringify(reply).slice(0, 200));
}

/** Returns the numbers of the pages that n3 has on its disk, but with other bytes than n1. */
async function listStalePages({ cluster, world }: PageScenario): Promise<number[]> {
  const current = await world.settle(cluster.durableContents('n1'));
  const { pages } = await world.settle(cluster.durableContents('n3'));
  return [...pages]
    .filter(([name, page]) => !bytesOfPage(page)!.equals(bytesOfPage(current.pages.get(name)!)!))
    .map(([name]) => Number(name.split('/').at(-1)));
}

function countLoggedBytes({ cluster }: PageScenario): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().engine.logBytesWritten, 0);
}

const SMALL_READS = [
  'STRLEN k',
  'TTL k; STRLEN k; EXISTS k',
  'TYPE k',
  'EXISTS k k',
  'OBJECT ENCODING k',
  'GETBIT k 900001',
  'GETRANGE k -5 -1',
  'BITCOUNT k 5000 5100',
  'BITPOS k 1 -90 -1 BIT',
  'BITFIELD_RO k GET u8 0 GET u8 #299999',
];
const SMALL_WRITES = [
  'SETBIT k 900001 0',
  'APPEND k x',
  'SETRANGE k 70000 x',
  'BITFIELD k INCRBY u8 #9000 1',
  'EXPIRE k 9000',
];

test('no node reads, sends or logs a whole string for a few bytes', async (t) => {
  const s = await PageScenario.begin(4, { keyspaces: [DEFAULT_KEYSPACE, LINEAR], ...NO_REPAIR });
  let bytes = 0;
  s.world.network.onFrame = (_from, _to, frame) => {
    bytes += frame.length;
  };
  const { get, peek } = LogStructuredEngine.prototype;
  t.mock.method(
    LogStructuredEngine.prototype,
    'peek',
    function (this: LogStructuredEngine, ...[key, found]: Parameters<typeof peek>) {
      const peeked = peek.call(this, key, found);
      if (peeked === 'found' && isPageSpan(key)) bytes += found.length;
      return peeked;
    },
  );
  t.mock.method(
    LogStructuredEngine.prototype,
    'get',
    function (this: LogStructuredEngine, at: Parameters<typeof get>[0]) {
      const stored = get.call(this, at);
      if (!(stored instanceof Promise)) bytes += stored?.value.length ?? 0;
      return stored;
    },
  );
  const listCostly = async (database: number, commands: readonly string[]) => {
    const costly: string[] = [];
    for (const name of s.cluster.names) {
      for (const command of commands) {
        bytes = -countLoggedBytes(s);
        const reply = await run(s, name, `SELECT ${database}; ${command}`);
        ok(typeof reply !== 'object' || Array.isArray(reply), command);
        if (bytes + countLoggedBytes(s) > TEXT.length / 4) costly.push(`${name} ${command}`);
      }
    }
    return costly;
  };
  await s.send('n1', 'SET', 'k', TEXT);
  await listCostly(0, new Array(2 * READS_UNTIL_HOT).fill('GETBIT k 0'));
  deepEqual(await listCostly(0, SMALL_READS), []);
  await s.send('n1', 'SET', 'k', `new${TEXT}`);
  for (const name of s.cluster.names) equal(await run(s, name, 'GETRANGE k 0 2'), 'new');
  for (const database of [0, LINEAR.number]) {
    await fill(s, 'k', { database });
    deepEqual(await listCostly(database, [...SMALL_READS, 'WATCH k', ...SMALL_WRITES]), []);
    ok((await listCostly(database, ['GET k'])).length > 0);
  }
});

test('a string is read without a leader, also by a node without a replica', async () => {
  const s = await PageScenario.begin(4, { storage: SMALL_STORAGE });
  await fill(s, 'k');
  loseRequests(s.world, ({ kind }) => kind.startsWith('log-'));
  for (const name of s.cluster.names) {
    expectText(await run(s, name, 'GET k'), TEXT);
    expectText(String(await run(s, name, 'MGET k none')), `${TEXT},`);
    ok(JSON.stringify(await run(s, name, 'KV.GET k')).includes(TEXT));
    deepEqual(await run(s, name, 'SCAN 0 TYPE string COUNT 10000'), ['0', ['k']]);
  }
});

test('a replica with a stale page reads the page elsewhere', async () => {
  const s = await PageScenario.begin(3, NO_REPAIR);
  await fill(s, 'k');
  await s.crash('n3');
  await run(s, 'n1', 'SETRANGE k 0 new');
  await s.world.runFor(100);
  const fetchedPages: number[] = [];
  loseRequests(s.world, (request, from) => {
    if (from === 'n3' && request.kind === 'read-string-pages') fetchedPages.push(...request.pages);
    return /^(log-|compare-digests)/.test(request.kind);
  });
  await s.start('n3');
  equal(await run(s, 'n3', 'STRLEN k'), TEXT.length);
  const stalePages = await listStalePages(s);
  ok(stalePages.length > 0, 'n3 has no stale page');
  deepEqual(fetchedPages, []);
  expectText(await run(s, 'n3', 'GET k'), `new${TEXT.slice(3)}`);
  deepEqual(new Set(fetchedPages), new Set(stalePages));
});

test('reads never leave a stale replica unable to serve a string alone', async () => {
  const s = await PageScenario.begin(3, NO_REPAIR);
  const keys = ['local', 'remote', 'whole'];
  const text = TEXT.slice(0, 40_000);
  for (const key of keys) await fill(s, key, { text });
  await s.crash('n3');
  for (const key of keys) await run(s, 'n1', `SETRANGE ${key} 0 new; APPEND ${key} x`);
  await s.world.runFor(100);
  loseRequests(s.world, ({ kind }) => /^(log-|compare-digests)/.test(kind));
  await s.start('n3');
  await s.crash('n2');
  equal(await run(s, 'n3', 'GETRANGE local 0 2'), 'new');
  equal(await run(s, 'n1', 'STRLEN remote'), text.length + 1);
  const edited = `new${text.slice(3)}x`;
  expectText(await run(s, 'n3', 'GET whole'), edited);
  await s.crash('n1');
  for (const key of keys) {
    const request = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from(key), r: 1 };
    const read = await s.world.settle(s.cluster.node('n3')!.get(request));
    ok(read.kind === 'found', `${key}: ${read.kind}`);
    expectText(String(read.values[0]?.value), key === 'whole' ? edited : text);
  }
});

test('edits neither starve nor tear the reads of a node that gets no entries', async () => {
  const s = await PageScenario.begin(3, NO_REPAIR);
  await s.crash('n3');
  await fill(s, 'k');
  const { network } = s.world;
  network.onFrame = (from, to, frame) => {
    if (from !== 'n3' && to !== 'n3') return;
    const isLost = requestsIn(frame).some(({ kind }) => kind.startsWith('log-'));
    network.setLink(from, to, { delayMsMin: 40, lossChance: Number(isLost) });
  };
  await s.start('n3');
  let isFinished = false;
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (let count = 0; !isFinished; count++) {
      const letter = 65 + (count % 26);
      // The edit in the middle moves on, so that a reader cannot know which page it will need.
      const offsets = [0, 4_096 * (1 + (count % 71)), 299_990];
      await client.send('BITFIELD', 'k', ...offsets.flatMap((at) => ['SET', 'u8', 8 * at, letter]));
      await s.world.sleep(5);
    }
  };
  const writing = write();
  await s.world.runFor(500);
  for (let count = 0; count < 3; count++) {
    const value = await run(s, 'n3', 'GET k');
    ok(typeof value === 'string', JSON.stringify(value));
    equal(value[0], value[299_990]);
  }
  isFinished = true;
  await s.world.settle(writing);
});

test('without a majority a string is read and changed, and its pages are freed later', async () => {
  const s = await PageScenario.begin(3, { keyspaces: [WEAK] });
  const text = TEXT.slice(0, 40_000);
  for (const key of 'abcdef') await fill(s, key, { text });
  for (const name of ['n2', 'n3']) await s.crash(name);
  expectText(await run(s, 'n1', 'GET a'), text);
  equal(await run(s, 'n1', 'APPEND a x'), text.length + 1);
  equal(await run(s, 'n1', 'EXPIRE b 9000'), 1);
  equal(await run(s, 'n1', 'DEL c'), 1);
  expectText(await run(s, 'n1', 'GETSET d x'), text);
  equal(await run(s, 'n1', 'RENAME e f'), 'OK');
  for (const name of ['n2', 'n3']) await s.start(name);
  await s.world.runFor(5_000);
  await s.expectNoLeftovers(60_000);
  const expected = [`${text}x`, text, null, 'x', null, text];
  expectText(String(await run(s, 'n2', 'MGET a b c d e f')), String(expected));
});

test('a plain SET that races with edits replaces the string, whose pages are freed', async () => {
  const s = await PageScenario.begin();
  await fill(s, 'k');
  const appends = ['n1', 'n2', 'n3'].map((name) =>
    s.cluster.connect(name).send('APPEND', 'k', '+'),
  );
  await s.world.settle(Promise.all([...appends, s.cluster.connect('n2').send('SET', 'k', 'new')]));
  match(String(await run(s, 'n3', 'GET k')).slice(0, 9), /^new\+{0,3}$/);
  await s.expectNoLeftovers(40_000);
});

test('transactions across groups edit, copy and watch strings', async () => {
  const other = { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'other' };
  const s = await PageScenario.begin(6, { keyspaces: [keepSpread(DEFAULT_KEYSPACE), other] });
  const groupOf = (key: string) => String(s.cluster.holders(`0/${key}`).sort());
  const far = [...'bcdefgh'].find((key) => groupOf(key) !== groupOf('a'));
  await s.send('n1', 'SET', 'a', TEXT);
  const commands = `MULTI; APPEND a x; COPY a ${far}; APPEND ${far} y; GETRANGE a -2 -1; EXEC`;
  deepEqual(await run(s, 'n2', commands), [300_001, 1, 300_002, 'jx']);
  expectText(await run(s, 'n3', `MOVE ${far} 1; SELECT 1; GET ${far}`), `${TEXT}xy`);
  await run(s, 'n1', 'SETBIT sparse 400000 1');
  deepEqual(await run(s, 'n4', 'WATCH sparse; MULTI; STRLEN sparse; EXEC'), [50_001]);
  equal(await run(s, 'n4', 'WATCH sparse; APPEND sparse x; MULTI; STRLEN sparse; EXEC'), null);
  await s.expectNoLeftovers(40_000);
});

test('a string counts with its length for eviction and for object-max', async () => {
  const limits = { ...DEFAULT_KEYSPACE.limits, objectBytesMax: 400_000 };
  const s = await PageScenario.begin(3, { keyspaces: [{ ...DEFAULT_KEYSPACE, limits }] });
  await run(s, 'n1', 'CONFIG SET maxmemory 800000 maxmemory-policy allkeys-lru');
  for (const key of ['old', 'newer', 'newest']) {
    await fill(s, key);
    await s.world.runFor(3_000);
  }
  equal(await run(s, 'n2', 'EXISTS old'), 0);
  ok(Number(await run(s, 'n2', 'MEMORY USAGE newest')) > TEXT.length);
  await run(s, 'n1', 'CONFIG SET maxmemory 0');
  match(await s.errorOf('n2', 'SETRANGE', 'newest', 399_999, 'x'), /VALUE_TOO_LARGE/);
  await s.expectNoLeftovers(40_000);
});

test('no string gets pages where it could get siblings', async () => {
  const s = await PageScenario.begin();
  await fill(s, 'k', { database: SIBLINGS_KEYSPACE.number });
  equal((await s.pagesOn('n1')).all, 0);
  await fill(s, 'k');
  ok((await s.pagesOn('n1')).all > 0);
});

test('a string survives a change of the conflict rule, and is whole as a sibling', async () => {
  const s = await KeyspaceScenario.start(3);
  for (const key of ['a', 'b']) await s.send('n1', 'SETRANGE', key, 40_000, 'x');
  const text = 'x'.padStart(40_001, '\0');
  await s.alter('default', { 'conflict-rule': 'siblings' });
  await s.untilAtRest();
  const at = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from('a') };
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  equal((await s.world.settle(s.node().write({ ...at, change, context: [] }))).kind, 'ok');
  const { objects } = await s.world.settle(s.cluster.durableContents('n1'));
  expectText(String(objects.get('0/a')?.siblings.map(({ value }) => value)), `${text},new`);
  await s.alter('default', { merge: 'max' });
  await s.untilAtRest();
  expectText(await s.send('n2', 'GET', 'b'), text);
  equal(await s.send('n2', 'APPEND', 'b', 'y'), 40_002);
  expectText(await s.send('n3', 'GET', 'b'), `${text}y`);
  deepEqual(await checkPagesAtRest(s.cluster), []);
});

test('a pause of the coordinator leaves no sibling beside a string in pages', async () => {
  const s = await KeyspaceScenario.start(3, { requestMs: 3_000 });
  for (const name of s.cluster.names) await s.send('n1', 'SETRANGE', `{k}${name}`, 40_000, 'x');
  await s.alter('default', { 'conflict-rule': 'siblings' });
  await s.untilAtRest();
  const [primary] = s.cluster.holders('0/k') as [string];
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  const setDelay = (delayMsMin: number) => {
    for (const to of s.cluster.names) s.world.network.setLink(primary, to, { delayMsMin });
  };
  for (const entry of s.cluster.names) {
    await s.world.runFor(6_000);
    const at = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from(`{k}${entry}`) };
    // The pause begins during the quorum read.
    setDelay(50);
    const writing = s.node(entry).write({ ...at, change, context: [] });
    await s.world.runFor(5);
    setDelay(0.1);
    s.world.node(primary).pause();
    await s.world.runFor(1_100);
    s.world.node(primary).resume();
    const outcome = await s.world.settle(writing);
    equal(outcome.kind, 'ok', JSON.stringify({ entry, primary, outcome }));
    const { objects } = await s.world.settle(s.cluster.durableContents(primary));
    const values = objects.get(`0/{k}${entry}`)?.siblings.map(({ value }) => value);
    expectText(String(values), `${'x'.padStart(40_001, '\0')},new`);
  }
});

test('concurrent reads share an assembly, and other types are refused', async (t) => {
  const s = await PageScenario.begin(1);
  await fill(s, 'k');
  const assemblies = t.mock.method(StringAssembly.prototype, 'run');
  const request = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from('k') };
  await s.world.settle(Promise.all([1, 2, 3].map(() => s.cluster.node('n1')?.get(request))));
  equal(assemblies.mock.callCount(), 1);
  match(await s.errorOf('n1', 'HLEN', 'k'), /^WRONGTYPE/);
  match(await s.errorOf('n1', 'BLPOP', 'k', 1), /^WRONGTYPE/);
});

test('under random faults no read is torn or stale, and no page is left over', async () => {
  for (const seed of [1, 2]) {
    const { acknowledged, findings, reads } = await runStrings(seed);
    deepEqual(findings, [], `seed ${seed}`);
    ok(acknowledged > 20 && reads > 20);
  }
});

test('a string that is edited during a slow flush does not outlive its pages', async () => {
  const s = await PageScenario.begin();
  const { cluster, world } = s;
  for (const key of 'abc') await fill(s, key, { text: TEXT.slice(0, 40_000) });
  // The last step reaches n1 and n2 only after they have elected a leader again.
  const isDelayed = Promise.withResolvers<void>();
  world.network.onFrame = (from, to, frame) => {
    if (!requestsIn(frame).some(({ kind }) => kind === 'flush')) return;
    world.network.setLink(from, to, { delayMsMin: 1_800 });
    isDelayed.resolve();
  };
  const flushing = cluster.node('n3')!.flush(DEFAULT_KEYSPACE.number);
  await world.settle(isDelayed.promise);
  await world.runFor(1_100);
  for (const key of 'abc') equal(await run(s, 'n1', `APPEND ${key} x`), 40_001);
  world.network.healAll();
  // The repetition of the flush, which would erase the heads, fails.
  const heal = loseRequests(world, ({ kind }) => kind === 'begin-flush');
  equal(await world.settle(flushing), false);
  heal();
  await world.runFor(2_000);
  const replies: Value[] = [];
  for (const read of ['GET a', 'STRLEN b', 'GETRANGE c -3 -1'])
    replies.push(await run(s, 'n2', read));
  deepEqual(replies, [null, 0, '']);
});
