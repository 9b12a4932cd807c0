// Tests the writing of large collections, with a Redis server as the target.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { requires } from '../../../test/support/tools.ts';
import { TestSource } from '../../../test/support/transfer/test-source-server.ts';
import type { CollectionPart } from '../../datatypes/collection-part.ts';
import { BATCH_LIMITS } from './collection-reader.ts';
import { writeCollection } from './collection-writer.ts';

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
