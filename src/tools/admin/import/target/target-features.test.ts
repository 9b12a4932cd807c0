// Writes collections with recent features to real servers of several releases.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { runKvorum } from '../../../../../test/support/cluster-fixture.ts';
import { requires } from '../../../../../test/support/tools.ts';
import {
  SOURCE_TOOLS,
  TestSource,
} from '../../../../../test/support/transfer/test-source-server.ts';
import { type CollectionPart, fieldPart } from '../../../../parts/datatypes/collection-part.ts';
import { prepareParts } from './collection-writer.ts';
import { EntryWriter } from './entry-writer.ts';
import { ImportTarget } from './import-target.ts';

const LATER = 4e12;
const key = Buffer.from('key');

for (const tool of SOURCE_TOOLS) {
  test(
    `${tool} gets all that it can store, and the rest is reported`,
    requires(tool),
    async (t) => {
      const server = await TestSource.start(tool);
      const nodes = [server.connection.address];
      const target = new ImportTarget({ nodes, login: undefined, timeoutMs: 60_000 });
      t.after(() => Promise.all([target.close(), server.stop()]));
      await target.open('0');
      const writer = new EntryWriter(target, { overwrites: true, allowsLoss: true });
      const write = async (type: 'hash' | 'stream', parts: readonly CollectionPart[]) => {
        let result = '';
        const collection = prepareParts({ keyspace: '0', key, type, expiresAt: 0 }, () => parts);
        await writer.write(collection, (outcome) => {
          result = typeof outcome === 'string' ? outcome : 'reported';
        });
        await writer.settled();
        return result;
      };
      // The second value makes a collection too large for RESTORE.
      for (const value of [key, Buffer.alloc(1024 * 1024)]) {
        const fields = [fieldPart(Buffer.from('expired'), key, 9), fieldPart(key, value, LATER)];
        equal(await write('hash', fields), tool === 'redis7' ? 'reported' : 'written');
        deepEqual(await server.run('HGETALL', key), [key, value]);
        if (tool !== 'redis7') {
          deepEqual(await server.run('HPEXPIRETIME', key, 'FIELDS', 1, key), [LATER]);
        }
        const id = BigInt(LATER) << 64n;
        const outcome = await write('stream', [
          { kind: 'entry', id, fields: [key, value] },
          { kind: 'state', lastId: id, maxDeletedId: 0n, entriesAdded: 2n },
          { kind: 'producers', durationSeconds: 900, size: 7, added: 1, duplicates: 0 },
          { kind: 'message', producer: key, name: key, id: id - 1n },
        ]);
        equal(outcome, tool === 'redis8' ? 'written' : 'reported');
        // This repeats the message, whose entry was trimmed.
        if (tool === 'redis8') await server.run('XADD', key, 'IDMP', key, key, '*', key, key);
        equal(await server.run('XLEN', key), 1);
      }
    },
  );
}

test('a field loses its expiry only with --skip-unsupported', requires('redis7'), async (t) => {
  const server = await TestSource.start('redis7');
  t.after(() => server.stop());
  const hash = { key: 'session', type: 'hash', items: [['token', 'a', LATER]] };
  const header = { follow: { consumer: 'a', cluster: 'c', keyspace: 'default', database: 0 } };
  for (const { lines, flags } of [
    { lines: [{ key: 'other', value: '1' }, hash], flags: [] },
    { lines: [header, hash, { caughtUp: true }], flags: ['--follow'] },
  ]) {
    const args = ['import', '--url', `redis://${server.connection.address}/0`, ...flags];
    const stdin = lines.map((line) => JSON.stringify(line)).join('\n');
    const refused = await runKvorum(args, { stdin });
    equal(await server.run('DBSIZE'), 0);
    match(refused.stderr, /expiries of hash fields/);
    match(refused.stderr, /session/);
    const allowed = await runKvorum([...args, '--skip-unsupported'], { stdin });
    match(allowed.stdout + allowed.stderr, /the fields never expire/);
    deepEqual([refused.code, allowed.code], [2, 6]);
    equal(await server.run('HLEN', 'session'), 1);
    await server.run('FLUSHDB');
  }
});

test('a target without JSON gets no key before a document fails', requires('redis7'), async (t) => {
  const server = await TestSource.start('redis7');
  t.after(() => server.stop());
  const document = { key: 'bike', type: 'json', items: ['{}'] };
  const stdin = [{ key: 'a', value: '1' }, document].map((line) => JSON.stringify(line)).join('\n');
  const args = ['import', '--url', `redis://${server.connection.address}/0`];
  const refused = await runKvorum(args, { stdin });
  match(refused.stderr, /without JSON\.SET.*bike.*Nothing was written/s);
  equal(await server.run('DBSIZE'), 0);
  const allowed = await runKvorum([...args, '--skip-unsupported'], { stdin });
  deepEqual([refused.code, allowed.code], [2, 6]);
  equal(await server.run('DBSIZE'), 1);
});
