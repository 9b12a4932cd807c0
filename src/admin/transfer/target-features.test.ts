// Writes collections with recent features to real servers of several releases.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../../../test/support/tools.ts';
import { SOURCE_TOOLS, TestSource } from '../../../test/support/transfer/test-source-server.ts';
import { type CollectionPart, fieldPart } from '../../datatypes/collection-part.ts';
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
      const writer = new EntryWriter(target, { overwrites: true });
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
