// Reads RDB files saved by real servers, and corrupt variants of them.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../../test/support/inputs/test-repeats.ts';
import { requires } from '../../../../../test/support/tools.ts';
import { piecesOf, readRedisPieces } from '../../../../../test/support/transfer/test-found.ts';
import {
  fillWithEveryType,
  LIBRARY,
  type Listing,
  SOURCE_TOOLS,
  TestSource,
} from '../../../../../test/support/transfer/test-source-server.ts';

refuseLargeAllocations(32 * 1024 * 1024);

for (const tool of SOURCE_TOOLS) {
  describe(`a file of ${tool}`, requires(tool), () => {
    let saved: Buffer;
    let expected: Listing;

    before(async () => {
      // With this policy each key has an opcode for its access frequency.
      const source = await TestSource.start(tool, '--maxmemory-policy', 'allkeys-lfu');
      try {
        await fillWithEveryType(source, tool);
        await source.run('SAVE');
        expected = await source.list();
        saved = await readFile(join(source.directory, 'dump.rdb'));
      } finally {
        await source.stop();
      }
    });

    it('has every key and function of the server, in pieces of any length', () => {
      for (const length of [saved.length, 1, 1_000]) {
        const { listing, content } = readRedisPieces(piecesOf(saved, length));
        assert.deepEqual(listing, expected);
        assert.deepEqual([...content.libraries], [['greetings', Buffer.from(LIBRARY)]]);
        assert.deepEqual(content.omissions.counts(), {});
      }
    });

    it('is refused with one wrong byte, without its end, or with unknown bytes after it', () => {
      const damaged = Buffer.from(saved);
      damaged[saved.indexOf('lasting')] = 0x4c;
      assert.throws(() => readRedisPieces([damaged]), /checksum/);
      assert.throws(() => readRedisPieces([saved.subarray(0, -1)]), /is truncated/);
      const endMark = Buffer.from('0123456789abcdef'.repeat(3).slice(0, 40));
      assert.equal(readRedisPieces([saved, endMark]).truncatedBytes, 0);
      assert.throws(() => readRedisPieces([saved, endMark, endMark]), /unknown bytes/);
      assert.throws(() => readRedisPieces([saved, saved]), /corrupt/);
    });

    it('is either read or rejected when it is corrupt, with little memory', async () => {
      const property = fc.property(mutants([saved]), (bytes) => {
        readOrExpectedError(
          () => readRedisPieces(piecesOf(bytes, 5_000)),
          ['BAD_OPTION', 'NEWER_FORMAT'],
        );
      });
      await fc.assert(property, casesOf(100));
    });
  });
}

describe('records that the installed servers cannot be made to write', () => {
  const STRING = '\x00\x01k\x01v';
  const read = (header: string, body: string) => {
    return readRedisPieces([Buffer.from(`${header}${body}\xff${'\0'.repeat(8)}`, 'latin1')]);
  };

  it('metadata of a key and data of a module are named', () => {
    const id = Buffer.from('scdtype00AA', 'base64url').toString('latin1');
    const moduleAux = (fields: string) => `\xf7\x81${id}\x02\x02${fields}\x00`;
    const metadata = '\xf3\x01meta\x02\x05\x00';
    const body = `${moduleAux('\x02\x00')}${moduleAux('\x05\x01x')}${metadata}${STRING}`;
    const { listing, content } = read('REDIS0013', body);
    assert.deepEqual(listing, { '0:k': 'v@0' });
    assert.deepEqual(content.omissions.lines(), [
      'data of a module: 1 (scdtype00)',
      "a module's metadata of a key: 1 (k)",
    ]);
  });

  it('search indexes in an unknown format are noted, and do not stop an import', () => {
    const id = Buffer.from('ft_index0AA', 'base64url').toString('latin1');
    const { listing, content } = read('REDIS0013', `\xf7\x81${id}\x02\x02\x05\x01x\x00${STRING}`);
    assert.deepEqual(listing, { '0:k': 'v@0' });
    assert.deepEqual(content.omissions.lines(), []);
    assert.match([...content.notes].join(), /has search indexes.*Run FT.CREATE on the target/);
  });

  it('the same opcode is a slot import in a file of Valkey', () => {
    const { listing, content } = read('VALKEY080', `\xf3\x03job\x02\x00\x05\x09\x09${STRING}`);
    assert.deepEqual(listing, { '0:k': 'v@0' });
    assert.match(content.gap ?? '', /one node of a cluster/);
  });

  it('a hash with a template is read unless it is packed', () => {
    const body = `\xf2\x07\x02\x01a\x01b\x20\x01h\x07\x01x\x01y\x1e\x01i\x02lp${STRING}`;
    const expected = {
      '0:h': 'hash ["a x","b y"]@0',
      '0:i': 'packed hash with a template',
      '0:k': 'v@0',
    };
    assert.deepEqual(read('REDIS0015', body).listing, expected);
  });

  it('an expiry of 0 is in the past, and one beyond 53 bits is far away', () => {
    const expiry = (bytes: string) => read('REDIS0010', `\xfc${bytes}${STRING}`).listing;
    assert.deepEqual(expiry('\0'.repeat(8)), { '0:k': 'v@1' });
    assert.deepEqual(expiry(`${'\0'.repeat(7)}\x7f`), { '0:k': `v@${Number.MAX_SAFE_INTEGER}` });
  });

  it('a newer version is read up to an unknown type, and is not called corrupt', () => {
    assert.deepEqual(read('VALKEY099', STRING).listing, { '0:k': 'v@0' });
    assert.throws(() => read('REDIS0042', '\x63\x01k'), { code: 'NEWER_FORMAT' });
    assert.throws(() => read('REDIS0010', '\x63\x01k'), /corrupt/);
  });
});
