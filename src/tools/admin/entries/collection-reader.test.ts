// Tests what the reader of a large hash does if the server does not tell the expiries of fields.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { BATCH_LIMITS, type CollectionPart } from '../../../parts/datatypes/collection-part.ts';
import { CollectionReader, DumpBudget, type Send } from './collection-reader.ts';

const [FIELD, VALUE] = [Buffer.from('field'), Buffer.from('value')];

/** Reads a hash from a server on which HPEXPIRETIME fails with the given error. */
async function readHash(code: ErrorCode, message: string): Promise<CollectionPart[]> {
  const send: Send = async (name) => {
    if (name === 'HPEXPIRETIME') throw new KvorumError(code, message, 'Try again.');
    return name === 'HSCAN' ? [Buffer.from('0'), [FIELD, VALUE]] : null;
  };
  const budget = new DumpBudget(BATCH_LIMITS.bytes);
  const reader = new CollectionReader({ send, key: Buffer.from('key'), type: 'hash', budget });
  const read: CollectionPart[] = [];
  await reader.read((parts) => void read.push(...parts));
  return read;
}

it('a hash is read from an old server', async () => {
  const parts = [{ kind: 'field', field: FIELD, value: VALUE }];
  assert.deepEqual(await readHash('BAD_OPTION', "ERR unknown command 'HPEXPIRETIME'"), parts);
});

it('a hash is not read without its expiries if the server refuses to tell them', async () => {
  await assert.rejects(readHash('NOT_PERMITTED', 'this user has no permissions'), /permissions/);
  await assert.rejects(readHash('BAD_OPTION', 'BUSY Redis is busy running a script'), /BUSY/);
  await assert.rejects(readHash('NOT_UPGRADED', 'a node has never been reached'), /reached/);
});
