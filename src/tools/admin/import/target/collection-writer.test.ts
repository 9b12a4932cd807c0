// Tests the writing of large collections, with a Redis server as the target.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { requires } from '../../../../../test/support/tools.ts';
import { describeParts } from '../../../../../test/support/transfer/test-collection-lines.ts';
import { SAMPLE_PARTS } from '../../../../../test/support/transfer/test-sample-parts.ts';
import { TestSource } from '../../../../../test/support/transfer/test-source-server.ts';
import { COLLECTION_TYPES, isSingleValueType } from '../../../../base/data-types.ts';
import {
  BATCH_LIMITS,
  type CollectionPart,
  fieldPart,
} from '../../../../parts/datatypes/collection-part.ts';
import { CollectionReader, DumpBudget, type Send } from '../../entries/collection-reader.ts';
import { prepareParts, writeCollection } from './collection-writer.ts';

it('a collection is not renamed if its first batch was evicted', requires('redis7'), async (t) => {
  const server = await TestSource.start('redis7');
  t.after(() => server.stop());
  const parts = Array.from({ length: 2 * BATCH_LIMITS.count }, (_, number): CollectionPart => {
    return { kind: 'element', value: Buffer.from(String(number)) };
  });
  const list = { keyspace: '0', key: Buffer.from('mail'), type: 'list', expiresAt: 0 } as const;
  const collection = { ...list, dump: undefined, bytes: 0, parts: () => parts };
  let evictionsLeft = 1;
  const target: Parameters<typeof writeCollection>[0] = {
    async send(_, { words }) {
      const reply = await server.connection.send(...words);
      if (words[0] === 'PEXPIRE' && evictionsLeft-- > 0) await server.run('FLUSHALL');
      return reply;
    },
  };
  const write = () => writeCollection(target, collection, { overwrites: false });
  await assert.rejects(write(), /mail was evicted or deleted/);
  assert.equal(await server.run('DBSIZE'), 0);
  assert.equal(await write(), 'written');
  assert.equal(await server.run('LLEN', 'mail'), parts.length);
});

it(
  'a large hash keeps its expiries, and loses the expired fields',
  requires('redis8'),
  async (t) => {
    const server = await TestSource.start('redis8');
    t.after(() => server.stop());
    const send: Send = (...words) => server.run(...words);
    const target: Parameters<typeof writeCollection>[0] = {
      send: (_, { words }) => send(...words),
    };
    const key = Buffer.from('sessions');
    const write = (parts: readonly CollectionPart[], overwrites: boolean) => {
      const hash = {
        keyspace: '0',
        key,
        type: 'hash',
        expiresAt: 0,
        dump: undefined,
        bytes: 0,
      } as const;
      return writeCollection(target, { ...hash, parts: () => parts }, { overwrites });
    };
    const fieldsOf = (prefix: string, expiryOf: (number: number) => number | undefined) => {
      return Array.from({ length: 500 }, (_, number) => {
        return fieldPart(Buffer.from(`${prefix}${number}`), key, expiryOf(number));
      });
    };
    const expired = fieldsOf('expired', () => 9);
    const live = [...fieldsOf('a', (number) => 4e12 + number), ...fieldsOf('b', () => undefined)];
    assert.equal(await write([...expired, ...live], false), 'written');
    const read: CollectionPart[] = [];
    // A collection of unknown size is read in pages.
    const withoutSize: Send = async (...words) => (words[0] === 'MEMORY' ? null : send(...words));
    const reader = new CollectionReader({
      send: withoutSize,
      key,
      type: 'hash',
      budget: new DumpBudget(BATCH_LIMITS.bytes),
    });
    await reader.read((parts) => void read.push(...parts));
    assert.ok(reader.isPaged);
    assert.equal(describeParts('hash', read), describeParts('hash', live));
    assert.equal(await write([...expired, ...live], false), 'same');
    assert.equal(await write(expired, true), 'written');
    assert.equal(await server.run('DBSIZE'), 0);
  },
);

it('a stream keeps the pending entries that were removed', requires('redis7'), async (t) => {
  const server = await TestSource.start('redis7');
  t.after(() => server.stop());
  const send: Send = (...words) => server.run(...words);
  const stream = { keyspace: '0', key: Buffer.from('s'), type: 'stream', expiresAt: 0 } as const;
  const read = async () => {
    const parts: CollectionPart[] = [];
    const budget = new DumpBudget(BATCH_LIMITS.bytes);
    await new CollectionReader({ ...stream, send, budget }).read(
      (some) => void parts.push(...some),
    );
    return parts.map((part) => (part.kind === 'consumer' ? { ...part, seenAt: 0 } : part));
  };
  for (const removals of [
    ['XTRIM s MAXLEN 5'],
    ['XTRIM s MAXLEN 0'],
    ['XDEL s 1 4 9'],
    ['XDEL s 6', 'XTRIM s MINID 3', 'XSETID s 20 ENTRIESADDED 6'],
  ]) {
    await server.runAll([
      'DEL s',
      ...Array.from({ length: 9 }, (_, at) => `XADD s ${at + 1} field value`),
      'XGROUP CREATE s all 0',
      'XREADGROUP GROUP all ann STREAMS s >',
      'XGROUP CREATE s some 2',
      'XREADGROUP GROUP some bob COUNT 4 STREAMS s >',
      ...removals,
    ]);
    const parts = await read();
    const collection = { ...stream, dump: undefined, bytes: 0, parts: () => parts };
    await writeCollection({ send: (_, { words }) => send(...words) }, collection, {
      overwrites: true,
    });
    assert.deepEqual(await read(), parts);
  }
});

it(
  'the paths for small and large collections agree on all types',
  requires('redis8'),
  async (t) => {
    const server = await TestSource.start('redis8');
    t.after(() => server.stop());
    const send: Send = (...words) => server.run(...words);
    const withoutSize: Send = async (...words) => (words[0] === 'MEMORY' ? null : send(...words));
    const target: Parameters<typeof writeCollection>[0] = {
      send: (_, { words }) => send(...words),
    };
    const budget = new DumpBudget(BATCH_LIMITS.bytes);
    const key = Buffer.from('key');
    const expiresAt = 5e12;
    // This server has no modules. test/cli/json-transfer.long.test.ts covers their types.
    for (const type of COLLECTION_TYPES.filter((each) => !isSingleValueType(each))) {
      const small = prepareParts({ keyspace: '0', key, type, expiresAt }, () => SAMPLE_PARTS[type]);
      assert.ok(small.dump);
      for (const collection of [small, { ...small, dump: undefined }]) {
        await send('SET', key, 'earlier value');
        assert.equal(await writeCollection(target, collection, { overwrites: true }), 'written');
        assert.equal(await send('PEXPIRETIME', key), expiresAt);
        for (const isPaged of [false, true]) {
          const reader = new CollectionReader({
            send: isPaged ? withoutSize : send,
            key,
            type,
            budget,
          });
          const read: CollectionPart[] = [];
          await reader.read((parts) => void read.push(...parts));
          assert.equal(reader.isPaged, isPaged);
          assert.equal(describeParts(type, read), describeParts(type, SAMPLE_PARTS[type]));
        }
      }
    }
  },
);
