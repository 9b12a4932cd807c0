import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { FRAME_BYTES_MAX } from '../../../base/host/host.ts';
import { compress, compressedBytesMax } from '../../../base/lz4.ts';
import {
  countFragments,
  EnvelopeReader,
  FRAGMENT_BYTES,
  tryWriteCompressed,
  WHOLE_BYTES_MAX,
  writeFragment,
} from './envelope.ts';

const TEXT = Buffer.alloc(2 * FRAGMENT_BYTES + 700, '\u000ea frame with a sentence that repeats');

function cut(frame: Buffer, id = 1): Buffer[] {
  return Array.from({ length: countFragments(frame.length) }, (_, index) => {
    const w = new ByteWriter();
    writeFragment(w, frame, { id, index });
    return w.copy();
  });
}

function compressed(bytes: Buffer): Buffer | undefined {
  const w = new ByteWriter();
  return tryWriteCompressed(w, bytes) ? w.copy() : undefined;
}

test('the envelopes have the bytes of their examples', () => {
  equal(cut(Buffer.of(14, 1), 258)[0]?.toString('hex'), '81' + '00000102' + '02' + '00' + '0e01');
  const block = '1f0e0100ffff43' + '500e0e0e0e0e';
  equal(compressed(Buffer.alloc(602, 14))?.toString('hex'), `80da04${block}`);
});

test('a frame without an envelope is returned as it is', () => {
  equal(new EnvelopeReader().read(TEXT, 'n1'), TEXT);
});

test('short frames and noise are not compressed', () => {
  const noise = Buffer.alloc(4_000);
  for (let at = 0; at < noise.length; at += 4) noise.writeUInt32BE(crc32(noise), at);
  deepEqual([compressed(TEXT.subarray(0, 400)), compressed(noise)], [undefined, undefined]);
});

test('fragments may be compressed, reordered, duplicated and mixed with others', () => {
  const [first, second, third] = cut(TEXT) as [Buffer, Buffer, Buffer];
  const reader = new EnvelopeReader();
  const other = Buffer.from(TEXT).reverse();
  for (const fragment of cut(other).slice(1)) equal(reader.read(fragment, 'n2'), undefined);
  for (const fragment of [third, third, first]) equal(reader.read(fragment, 'n1'), undefined);
  deepEqual(reader.read(compressed(second) as Buffer, 'n1'), TEXT);
  deepEqual(reader.read(cut(other)[0] as Buffer, 'n2'), other);
  equal(reader.incompleteBytes, 0);
});

test('frames that stay incomplete take bounded memory, and are dropped in the end', () => {
  const reader = new EnvelopeReader();
  const [first] = cut(TEXT) as [Buffer];
  for (let sender = 0; sender < 1_000; sender++) reader.read(first, `n${sender}`);
  equal(reader.incompleteBytes, 256 * FRAGMENT_BYTES);
  reader.dropAbandoned();
  reader.read(cut(TEXT)[1] as Buffer, 'n999');
  reader.dropAbandoned();
  equal(reader.incompleteBytes, 2 * FRAGMENT_BYTES);
});

test('an envelope cannot announce more than a frame or a block may have', () => {
  const large = Buffer.alloc(WHOLE_BYTES_MAX + 1);
  const block = Buffer.alloc(compressedBytesMax(large.length));
  const w = new ByteWriter();
  w.u8(128);
  w.varint(large.length);
  w.raw(block.subarray(0, compress(large, block)));
  throws(() => new EnvelopeReader().read(w.view(), 'n1'), { code: 'BAD_BYTES' });
  w.clear();
  writeFragment(w, Buffer.allocUnsafe(FRAME_BYTES_MAX + 1), { id: 1, index: 0 });
  throws(() => new EnvelopeReader().read(w.view(), 'n1'), { code: 'BAD_BYTES' });
});

test('a mutated envelope is opened or rejected with BAD_BYTES', async () => {
  const fragments = cut(TEXT);
  const packed = [TEXT.subarray(0, 900), ...fragments].map((each) => compressed(each) as Buffer);
  const reader = new EnvelopeReader();
  const property = fc.property(mutants([...packed, fragments[2] as Buffer]), (bytes) => {
    const frame = readOrExpectedError(() => reader.read(bytes, 'n1'), ['BAD_BYTES']);
    ok((frame?.length ?? 0) <= FRAME_BYTES_MAX);
  });
  await fc.assert(property, casesOf(1_000));
});
