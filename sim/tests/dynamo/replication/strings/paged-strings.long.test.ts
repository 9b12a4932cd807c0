// Counts what the reads of paged strings and the changes of a large value's expiry cost, and tests
// the shortcuts that keep these counts low.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { isPage, isPageSpan } from '../../../../../src/dynamo/protocol/page-keys.ts';
import { Coordinator } from '../../../../../src/dynamo/replication/coordinator/coordinator.ts';
import { READS_UNTIL_HOT } from '../../../../../src/dynamo/replication/hot-keys/hot-key-cache.ts';
import { BatchPages } from '../../../../../src/log/leader/write-set/batch-pages.ts';
import { WriteSet } from '../../../../../src/log/leader/write-set/write-set.ts';
import { StringBuilder } from '../../../../../src/parts/datatypes/strings/paged-string.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const NO_REPAIR = { antiEntropyMs: 3_600_000 };

function textOf(length: number): string {
  return ''.padEnd(length, 'abcdefghijk');
}

/** Sends the commands one after the other, and returns the last reply. */
async function run(s: PageScenario, name: string, commands: string): Promise<Value> {
  const client = s.cluster.connect(name);
  let reply: Value = null;
  for (const each of commands.split('; '))
    reply = await s.world.settle(client.send(...each.split(' ')));
  client.close();
  await s.world.runFor(20);
  return reply;
}

function storePaged(key: string, text: string): string {
  return `SET ${key} ${text}; SETRANGE ${key} 0 ${text[0]}; EXPIRE ${key} 9000`;
}

/** Unlike equal(), this does not print long strings. */
function expectText(reply: Value, text: string): void {
  ok(String(reply) === text, JSON.stringify(reply).slice(0, 200));
}

/** Returns the bytes that all nodes log, and that they send to each other. */
async function countBytes({ cluster, world }: PageScenario, work: () => Promise<unknown>) {
  const sumLogged = () =>
    cluster.running().reduce((sum, node) => sum + node.metrics().engine.logBytesWritten, 0);
  const before = sumLogged();
  let sent = 0;
  world.network.onFrame = (_from, _to, frame) => {
    sent += frame.length;
  };
  await work();
  return { logged: sumLogged() - before, sent };
}

test('the first change of the expiry neither logs nor sends the value', async () => {
  const keyspaces = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE, LINEAR];
  const s = await PageScenario.begin(4, { keyspaces, ...NO_REPAIR });
  const changes = [
    'EXPIRE k 9500 GT',
    'PEXPIREAT k 4000000000000',
    'PERSIST k',
    'MULTI; PEXPIRE k 7000000; EXEC',
  ];
  const storeWhole = (key: string, text: string) => `SET ${key} ${text} EX 9000`;
  for (const [{ number }, length, store] of [
    [DEFAULT_KEYSPACE, 20_000, storeWhole],
    [SIBLINGS_KEYSPACE, 50_000, storeWhole],
    [LINEAR, 50_000, storeWhole],
    [DEFAULT_KEYSPACE, 40_000, storePaged],
    [DEFAULT_KEYSPACE, 500_000, storeWhole],
  ] as const) {
    const text = textOf(length);
    const loggedCopies: number[] = [];
    const sentCopies: number[] = [];
    for (const name of s.cluster.names) {
      const expect = async (command: string, reply: string) => {
        expectText(await run(s, name, `SELECT ${number}; ${command}`), reply);
      };
      const countAfterSet = async (command: string, reply: string) => {
        await run(s, name, `SELECT ${number}; ${store('k', text)}`);
        await s.world.runFor(500);
        return countBytes(s, () => expect(command, reply));
      };
      for (const change of changes) {
        const { logged, sent } = await countAfterSet(change, '1');
        ok(logged + sent < 10_000, `${change} of ${length} on ${name}: ${logged} + ${sent} bytes`);
      }
      const { logged, sent } = await countAfterSet('GETEX k EX 7000', text);
      loggedCopies.push(Math.floor(logged / length));
      sentCopies.push(Math.floor(sent / length));
      await expect('TTL k', '7000');
      await expect('GET k', text);
    }
    // Each replica logs the reply to a forwarded write, and no object has a paged string's bytes.
    deepEqual(loggedCopies.sort(), store === storePaged ? [0, 3, 3, 3] : [0, 0, 0, 0]);
    deepEqual(sentCopies.sort(), store === storePaged ? [0, 3, 3, 3] : [0, 1, 1, 1]);
  }
});

test('a renewed string expires on all nodes, and leaves no pages', async () => {
  const s = await PageScenario.begin(4);
  const text = textOf(40_000);
  await run(s, 'n1', `${storePaged('k', `old${text}`)}; ${storePaged('k', text)}; EXPIRE k 20`);
  for (const name of s.cluster.names)
    expectText(await run(s, name, 'GET k; GET k; GET k; GET k; GET k'), text);
  await s.world.runFor(20_000);
  for (let second = 0; second < 8; second++) {
    for (const name of s.cluster.names) equal(await run(s, name, 'GET k'), null);
    await s.world.runFor(1_000);
  }
  await s.expectNoLeftovers(60_000);
});

test('changes of the expiry move no string into pages', async () => {
  const s = await PageScenario.begin();
  equal(await run(s, 'n1', `SET k ${textOf(40_000)}; EXPIRE k 70; EXPIRE k 80; EXPIRE k 90`), 1);
  equal((await s.pagesOn('n1')).all, 0);
});

test('a replica that has missed a string and its renewals serves it without a leader', async () => {
  const s = await PageScenario.begin(3, NO_REPAIR);
  const text = textOf(50_000);
  await s.crash('n3');
  await run(s, 'n1', `${storePaged('k', text)}; EXPIREAT k 4000000000`);
  ok((await s.pagesOn('n1')).all > 0);
  loseRequests(s.world, ({ kind }) => /^(log-|compare-digests)/.test(kind));
  await s.start('n3');
  await s.crash('n1');
  expectText(await run(s, 'n3', 'GET k'), text);
  equal(await run(s, 'n3', 'EXPIRETIME k'), 4_000_000_000);
});

test('paged strings take the fast path on nodes with and without a replica', async (t) => {
  const s = await PageScenario.begin(4, NO_REPAIR);
  const text = textOf(50_000);
  await run(s, 'n1', storePaged('k', text));
  const unbatched = t.mock.method(Coordinator.prototype, 'get');
  for (const name of s.cluster.names) {
    equal(await run(s, name, 'STRLEN k'), text.length);
    for (const read of ['GET k', 'MGET k', 'GETRANGE k 0 -1', 'GET k', 'EXPIRE k 9000', 'GET k']) {
      expectText(await run(s, name, read), read.startsWith('EXPIRE') ? '1' : text);
    }
    equal(await run(s, name, 'GETRANGE k 4095 4097'), text.slice(4095, 4098));
  }
  equal(unbatched.mock.callCount(), 0);
});

test('a hot paged string is assembled and sent once for each edit', async (t) => {
  const s = await PageScenario.begin(4, NO_REPAIR);
  const fills = t.mock.method(StringBuilder.prototype, 'fill');
  for (const length of [50_000, 1_100_000]) {
    const key = `k${length}`;
    await run(s, 'n1', `SETRANGE ${key} ${length} x`);
    for (const name of s.cluster.names) {
      for (let count = 0; count < READS_UNTIL_HOT; count++) await run(s, name, `GET ${key}`);
      await run(s, 'n1', `SETRANGE ${key} 0 ${name}`);
      const read = async () =>
        expectText(await run(s, name, `GET ${key}`), `${name.padEnd(length, '\0')}x`);
      await read();
      fills.mock.resetCalls();
      ok((await countBytes(s, read)).sent < 10_000, `${key} on ${name}`);
      equal(fills.mock.callCount(), 0, `${key} on ${name}`);
    }
  }
});

test('a leader reads a string without records of its pages, and sees its own edits', async (t) => {
  const s = await PageScenario.begin();
  const text = textOf(100_000);
  await run(s, 'n1', storePaged('k', text));
  const reads = t.mock.method(BatchPages.prototype, 'read');
  for (const command of ['GETEX k EX 9000', 'MULTI; GET k; EXEC', 'BITOP OR to k k; GET to']) {
    expectText(await run(s, 'n2', command), text);
  }
  equal(reads.mock.callCount(), 0);
  const edited = await run(s, 'n2', 'MULTI; GET k; SETRANGE k 0 X; GET k; EXEC');
  expectText(edited, `${text},${text.length},X${text.slice(1)}`);
});

test('pages on disk are read together', async (t) => {
  const s = await PageScenario.begin(1);
  const text = textOf(100_000);
  const keys = [...'abcdefghijkl'].map((name) => `{k}${name}`);
  for (const key of keys) await run(s, 'n1', storePaged(key, text));
  // After a restart no leader has hot pages. The device is then needed for every page.
  await s.crash('n1');
  await s.start('n1');
  await run(s, 'n1', 'INCR {k}count');
  const engine = LogStructuredEngine.prototype;
  const { get, peek } = engine;
  let pageReads = 0;
  t.mock.method(engine, 'peek', function (this: typeof engine, ...args: Parameters<typeof peek>) {
    return isPageSpan(args[0]) ? 'on-disk' : peek.apply(this, args);
  });
  t.mock.method(engine, 'get', function (this: typeof engine, at: Parameters<typeof get>[0]) {
    if (!isPage(at)) return get.call(this, at);
    pageReads += 1;
    return s.world.sleep(1).then(() => get.call(this, at));
  });
  expectText(await run(s, 'n1', 'GET {k}a'), text);
  equal(pageReads, 1, 'only the index page is looked up');
  const repetitions = t.mock.method(WriteSet.prototype, 'discard');
  deepEqual(await run(s, 'n1', `MULTI; BITOP OR {k}to ${keys.join(' ')}; EXEC`), [text.length]);
  equal(repetitions.mock.callCount(), 2, 'the command runs again once for each level of pages');
  expectText(await run(s, 'n1', 'GET {k}to'), text);
});
