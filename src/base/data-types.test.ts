// Takes every data type through the formats in which it leaves a cluster and comes back.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { foundInJson } from '../../test/support/transfer/test-found.ts';
import { SAMPLE_PARTS } from '../../test/support/transfer/test-sample-parts.ts';
import { typeOfHead } from '../parts/datatypes/head.ts';
import { finish } from '../parts/datatypes/steps.ts';
import { dumpOfCollection, unsealDump } from '../parts/rdb/dump.ts';
import { readRestoredParts } from '../parts/rdb/restored-parts.ts';
import { formatEntryLine } from '../server/export-format/entry-lines.ts';
import { stageDump, stagedParts } from '../tools/admin/entries/staged-collections.ts';
import { StagingArea } from '../tools/admin/entries/staging-area.ts';
import { parseChange } from '../tools/client/change.ts';
import { COLLECTION_TYPES } from './data-types.ts';

const HEAD_FORMAT = 2;

for (const type of COLLECTION_TYPES) {
  const parts = SAMPLE_PARTS[type];

  it(`a ${type} is rebuilt from its dump`, (t) => {
    const staging = new StagingArea();
    t.after(() => staging.close());
    const staged = stageDump(staging, finish(dumpOfCollection(type, parts)));
    assert.ok(staged !== undefined && 'type' in staged);
    assert.equal(staged.type, type);
    assert.deepEqual([...stagedParts(staging, staged)], parts);
  });

  it(`a load reads the dump of a ${type}`, () => {
    const source = unsealDump(finish(dumpOfCollection(type, parts)));
    assert.ok(source !== undefined);
    const options = { bytesMax: 1_000, nowMs: 0 };
    assert.deepEqual(finish(readRestoredParts(source, options)), { type, parts });
  });

  it(`the import and the client read the JSON line of a ${type}`, () => {
    const key = Buffer.from('key');
    const piece = { keyspace: '0', key, type, expiresAt: 0, parts, number: 1, hasMore: false };
    const line = formatEntryLine(piece);
    assert.deepEqual(foundInJson([Buffer.from(line)]), [piece]);
    assert.equal(parseChange(line).kind, type);
  });
}

it('the types keep their stored numbers', () => {
  const types = [0, 1, 2, 3, 4, 5].map((number) => typeOfHead(Buffer.of(HEAD_FORMAT, number)));
  assert.deepEqual(types, ['hash', 'set', 'zset', 'list', 'stream', 'json']);
});

it('an unknown type is an error in a head, an import and the feed', () => {
  assert.throws(() => typeOfHead(Buffer.of(HEAD_FORMAT, COLLECTION_TYPES.length)), /unknown type/);
  for (const type of ['graph', 'toString']) {
    const line = JSON.stringify({ key: 'key', type, items: ['a'] });
    assert.throws(() => foundInJson([Buffer.from(line)]), /need a "type"/);
    assert.throws(() => parseChange(line), /unknown type/);
  }
});
