// Applies chosen lines to a real Redis server. test/cli/change-feed.long.test.ts has the whole
// pipe.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../../test/support/inputs/test-fuzz.ts';
import { call } from '../../../../../test/support/sample-collections.ts';
import { requires } from '../../../../../test/support/tools.ts';
import { TestSource } from '../../../../../test/support/transfer/test-source-server.ts';
import { until } from '../../../../../test/support/until.ts';
import { hasCode } from '../../../../base/errors.ts';
import { openSocket } from '../../../client/open-socket.ts';
import { readCursorFile, writeCursorFile } from '../../entries/cursor-file.ts';
import { parseFeedLine, parseHeader } from '../../entries/feed-lines.ts';
import { JsonSplitter } from '../../entries/json-splitter.ts';
import { ImportTarget } from '../target/import-target.ts';
import { importFeed } from './feed-import.ts';

const HEADER = { consumer: 'a', cluster: 'c', keyspace: 'default', database: 0, savedBy: 'reader' };
const RESET = { reset: 'flush' };
const END = { caughtUp: true };
const NEEDS = requires('redis8');

const format = (lines: readonly object[]) =>
  Buffer.from(lines.map((line) => JSON.stringify(line)).join('\n'));

async function setUp(t: TestContext) {
  const redis = await TestSource.start('redis8');
  t.after(() => redis.stop());
  const cursorFile = join(redis.directory, 'cursor');
  const savedCursor = async () => (await readCursorFile(cursorFile))?.cursor;
  const apply = async (lines: readonly object[], header = {}, isMirror = false) => {
    const nodes = [redis.connection.address];
    const server = new ImportTarget({ nodes, login: undefined, timeoutMs: 60_000 });
    async function* input() {
      yield format([{ follow: { ...HEADER, cursor: await savedCursor(), ...header } }, ...lines]);
    }
    const onLeftOut = (reason: string) => ok(false, reason);
    const options = {
      server,
      keyspace: undefined,
      cursorFile,
      isMirror,
      onLeftOut,
      onNote: onLeftOut,
    };
    await importFeed(input(), options).finally(() => server.close());
  };
  const run = (command: string) => call(redis.connection, ...command.split(' '));
  return { apply, run, savedCursor, cursorFile, address: redis.connection.address };
}

test('the last state of each key wins', NEEDS, async (t) => {
  const { apply, run } = await setUp(t);
  const piece = (key: string, number: number, more: boolean) => {
    return { key, type: 'list', piece: number, more, items: [`${number}`] };
  };
  await apply([
    { key: 'back', deleted: true },
    { key: 'back', value: 'again' },
    { key: 'expired', value: 'old' },
    { key: 'expired', value: 'new', expiresAt: 1e12 },
    { key: 'fields', value: 'old' },
    { key: 'fields', type: 'hash', items: [['a', 'b', 1e12]] },
    piece('broken', 1, true),
    piece('list', 1, true),
    piece('list', 1, true),
    piece('list', 2, false),
    END,
  ]);
  deepEqual(await run('MGET back expired'), ['again', null]);
  deepEqual(await run('HGETALL fields'), []);
  deepEqual(await run('LRANGE list 0 -1'), ['1', '2']);
  equal(await run('EXISTS broken'), 0);
});

test('a cursor covers only what the target has', NEEDS, async (t) => {
  const { apply, run, savedCursor, cursorFile } = await setUp(t);
  await rejects(apply([{ key: 'a', value: '1' }, { cursor: '1' }]), /the export has stopped/);
  await run('CONFIG SET maxmemory 1');
  await rejects(apply([{ key: 'b', value: '2' }, { cursor: '2' }]), /OOM/);
  equal(await savedCursor(), '1');
  await rejects(apply([END], { cursor: '2' }), /does not resume from the cursor file/);
  await rejects(apply([END], { savedBy: 'export' }), /would skip the lines/);
  await apply([RESET, END]);
  equal(await savedCursor(), undefined);
  await writeCursorFile(cursorFile, { consumer: 'a', cursor: '3', target: 'an earlier run/0' });
  await rejects(apply([END]), /it has restarted/);
});

test(
  'a reset deletes foreign keys only with --mirror, and only of its prefix',
  NEEDS,
  async (t) => {
    const { apply, run, cursorFile } = await setUp(t);
    await run('MSET a*1 x ab x');
    await apply([RESET, END], { prefix: 'a*' }, true);
    await rm(cursorFile);
    await rejects(apply([RESET, END]), /has keys, such as ab/);
    deepEqual(await run('KEYS *'), ['ab']);
  },
);

test('a Redis that an import still follows is not emptied', NEEDS, async (t) => {
  const { apply, run, address } = await setUp(t);
  await run('SET kept a');
  await rejects(apply([RESET, END], { awaitsCutover: true }, true), /has had no cutover/);
  const importer = await openSocket(address, { timeoutMs: 60_000 });
  importer.resume().write('CLIENT SETNAME kvorum-import\r\n');
  await until('it has a name', async () => /kvorum-import/.test(String(await run('CLIENT LIST'))));
  importer.write('PSYNC ? -1\r\n');
  await until('it is a replica', async () => (await run('CLIENT LIST TYPE replica')) !== '');
  await rejects(
    apply([RESET, END], {}, true).finally(() => importer.destroy()),
    /follows the target/,
  );
  equal(await run('GET kept'), 'a');
});

test('any line is parsed, or rejected as bad input', async () => {
  const lines = [
    { follow: HEADER },
    RESET,
    END,
    { cursor: '1' },
    { key: { base64: '/w==' }, deleted: true },
  ];
  const property = fc.property(mutants(lines.map((line) => format([line]))), (bytes) => {
    for (const parse of [parseHeader, parseFeedLine]) {
      try {
        for (const object of new JsonSplitter('pipe').split(Buffer.from(bytes)))
          parse(object, 'pipe');
      } catch (error) {
        if (!hasCode(error, 'BAD_OPTION')) throw error;
      }
    }
  });
  await fc.assert(property);
});
