// Tests that each path of an import keeps the idempotent producers of a stream.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { requires } from '../../../../../test/support/tools.ts';
import { TestSource } from '../../../../../test/support/transfer/test-source-server.ts';
import { BATCH_LIMITS, type CollectionPart } from '../../../../parts/datatypes/collection-part.ts';
import { encodeCommand } from '../../../client/resp-connection.ts';
import { CollectionReader, DumpBudget, type Send } from '../../entries/collection-reader.ts';
import type { StagedCollection } from '../../entries/entry.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { type StagedValue, StagingBuilder, stagedParts } from '../../entries/staged-collections.ts';
import { AofReplay } from '../files/aof-replay.ts';
import { RedisFileReader } from '../files/redis-file.ts';
import { prepareCollection, writeCollection } from './collection-writer.ts';

const KEY = Buffer.from('s');

it(
  'a stream keeps its producers through DUMP and through commands',
  requires('redis8'),
  async (t) => {
    const server = await TestSource.start('redis8');
    const { keys } = new SourceContent();
    t.after(() => server.stop());
    t.after(() => keys.close());
    const send: Send = (...words) => server.run(...words);
    const read = async (sendRead: Send) => {
      const parts: CollectionPart[] = [];
      const budget = new DumpBudget(BATCH_LIMITS.bytes);
      const reader = new CollectionReader({ send: sendRead, key: KEY, type: 'stream', budget });
      await reader.read((some) => void parts.push(...some));
      return parts;
    };
    const addAll = async () => {
      const adding = ['p a', 'p b', 'q a'].map((message) =>
        `XADD s IDMP ${message} * f v`.split(' '),
      );
      return String(await Promise.all(adding.map((words) => send(...words))));
    };
    await server.runAll(['XGROUP CREATE s g 0 MKSTREAM', 'XCFGSET s IDMP-DURATION 9000']);
    const ids = await addAll();
    await server.runAll(['XREADGROUP GROUP g c STREAMS s >']);
    const builder = new StagingBuilder(keys, 'stream');
    builder.addAll(await read(send));
    const staged = { keyspace: '0', key: KEY, expiresAt: 0, ...(builder.finish() as StagedValue) };
    const ready = prepareCollection(keys, staged satisfies StagedCollection);
    for (const dump of [ready.dump, undefined]) {
      await send('FLUSHALL');
      const target: Parameters<typeof writeCollection>[0] = {
        send: (_, { words }) => send(...words),
      };
      await writeCollection(target, { ...ready, dump }, { overwrites: false });
      assert.equal(await addAll(), ids);
      assert.match(String(await send('XINFO', 'STREAM', KEY)), /duration,9000,.*iids-added,3,/);
    }
    // A collection of unknown size is read in pages, which have only the state of the producers.
    const paged = await read(async (...words) => (words[0] === 'MEMORY' ? null : send(...words)));
    const state = { durationSeconds: 9_000, size: 100, added: 3, duplicates: 3 };
    assert.deepEqual(paged.at(-1), { kind: 'producers', ...state });
  },
);

it('an append-only file restores the producers of a stream', (t) => {
  const content = new SourceContent();
  t.after(() => content.keys.close());
  const reader = new RedisFileReader('file', content, new AofReplay(content));
  const ms = 9_000_000_000_000n;
  for (const line of [
    ...[`XADD s ${ms}-0 f v`, 'XCFGSET s IDMP-MAXSIZE 7', `XIDMPRECORD s p a ${ms}-0`],
    ...[`XADD s MAXLEN 0 IDMP q b ${ms}-1 f v`, `XIDMPRECORD s p a ${ms}-1`],
  ]) {
    reader.push(encodeCommand(line.split(' ')));
  }
  reader.end();
  const [p, a, q, b] = [...'paqb'].map((letter) => Buffer.from(letter));
  const stream = content.keys.get('0', KEY) as StagedValue;
  assert.deepEqual([...stagedParts(content.keys, stream)].slice(-3), [
    { kind: 'producers', durationSeconds: 100, size: 7, added: 2, duplicates: 0 },
    { kind: 'message', producer: p, name: a, id: ms << 64n },
    { kind: 'message', producer: q, name: b, id: (ms << 64n) + 1n },
  ]);
});
