import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteReader } from '../../bytes.ts';
import { hasCode } from '../../errors.ts';
import type { Address } from '../../ids.ts';
import { FRAME_BYTES_MAX } from '../host.ts';
import { FrameReader, FrameWriter, frameOf, preambleOf, readPreamble } from './frame-stream.ts';

refuseLargeAllocations(2 * FRAME_BYTES_MAX);

function readAll(chunks: readonly Buffer[]): Buffer[] {
  const frames: Buffer[] = [];
  const reader = new FrameReader((frame) => frames.push(Buffer.from(frame)));
  for (const chunk of chunks) reader.read(chunk);
  return frames;
}

test('frames survive any chunking of the stream', async () => {
  const payloads = fc.array(fc.uint8Array({ maxLength: 3000 }), { maxLength: 20 });
  const chunkSizes = fc.array(fc.integer({ min: 1, max: 4000 }), { minLength: 1, maxLength: 50 });
  await fc.assert(
    fc.property(payloads, chunkSizes, (frames, sizes) => {
      const writer = new FrameWriter(16);
      for (const frame of frames) writer.write(frame);
      const chunks: Buffer[] = [];
      for (let at = 0, n = 0; at < writer.length; n++) {
        const size = sizes[n % sizes.length] as number;
        chunks.push(writer.view().subarray(at, at + size));
        at += size;
      }
      deepEqual(readAll(chunks), frames.map(Buffer.from));
    }),
  );
});

test('frames can be read byte by byte', () => {
  const stream = Buffer.concat([frameOf(Buffer.from('one')), frameOf(Buffer.alloc(0))]);
  const bytes = Array.from(stream, (byte) => Buffer.from([byte]));
  deepEqual(readAll(bytes).map(String), ['one', '']);
});

test('a frame with a flipped bit is never accepted', () => {
  const frame = frameOf(Buffer.from('a payload'));
  for (let bit = 0; bit < frame.length * 8; bit++) {
    const bad = Buffer.from(frame);
    bad[bit >> 3] = (bad[bit >> 3] as number) ^ (1 << (bit & 7));
    const received: Buffer[] = [];
    try {
      received.push(...readAll([bad]));
    } catch (error) {
      equal(hasCode(error, 'BAD_BYTES'), true, String(error));
    }
    deepEqual(received, [], `bit ${bit}`);
  }
});

test('a mutated stream gives frames that were sent, or BAD_BYTES', async () => {
  const sent = ['', 'a', 'one and another', 'v'.repeat(3000)].map((text) => Buffer.from(text));
  const stream = Buffer.concat(sent.map((payload) => frameOf(payload)));
  const texts = new Set(sent.map(String));
  const property = fc.property(
    mutants([stream]),
    fc.integer({ min: 1, max: 4000 }),
    (bytes, cut) => {
      const received: string[] = [];
      const reader = new FrameReader((frame) => received.push(frame.toString()));
      readOrExpectedError(() => {
        reader.read(bytes.subarray(0, cut));
        reader.read(bytes.subarray(cut));
      }, ['BAD_BYTES']);
      for (const frame of received) ok(texts.has(frame));
    },
  );
  await fc.assert(property, casesOf(2_000));
});

test('a mutated preamble is parsed or rejected', async () => {
  const samples = ['10.0.0.1:9001', '[::1]:1'].map((text) =>
    preambleOf(text as Address).subarray(8),
  );
  const property = fc.property(mutants(samples), (bytes) => {
    readOrExpectedError(() => readPreamble(bytes), ['BAD_BYTES', 'BAD_OPTION']);
  });
  await fc.assert(property, casesOf(2_000));
});

test('an oversized frame is rejected by its header, and never sent', () => {
  const header = Buffer.alloc(8);
  header.writeUInt32BE(FRAME_BYTES_MAX + 1);
  throws(
    () => readAll([header]),
    (error) => hasCode(error, 'BAD_BYTES'),
  );
  throws(() => new FrameWriter().write(Buffer.alloc(FRAME_BYTES_MAX + 1)), /too long/);
});

test('a preamble names its sender; anything else is rejected', () => {
  const payload = preambleOf('10.0.0.1:9001' as Address).subarray(8);
  deepEqual(readPreamble(payload), { sender: '10.0.0.1:9001', knowsSecret: false });
  const otherFormat = Buffer.from(payload);
  otherFormat[5] = 99;
  throws(() => readPreamble(otherFormat), /format 99/);
  const cases = [Buffer.alloc(0), Buffer.from('GET / HTTP/1.1'), payload.subarray(0, -1)];
  for (const bytes of cases) throws(() => readPreamble(bytes));
});

test('the secret flag is encoded so that releases without secrets ignore it', () => {
  for (const host of ['10.0.0.1', 'a'.repeat(200)]) {
    const sender = `${host}:9001` as Address;
    const payload = preambleOf(sender, true).subarray(8);
    deepEqual(readPreamble(payload), { sender, knowsSecret: true });
    const reader = new ByteReader(payload);
    deepEqual([reader.raw(4).toString(), reader.u16(), reader.text()], ['KVRM', 1, sender]);
    reader.end();
  }
});

test('a writer never reuses a buffer that the socket is still reading', () => {
  const writer = new FrameWriter(64);
  const frame = (text: string) => Buffer.from(text.repeat(50));
  const sent: { readonly view: Buffer; readonly copy: Buffer }[] = [];
  const send = (text: string) => {
    writer.write(frame(text));
    sent.push({ view: writer.view(), copy: Buffer.from(writer.view()) });
  };
  for (let round = 0; round < 5; round++) {
    send(`a${round}`);
    writer.switchBuffer();
    writer.write(frame('waits'));
    deepEqual(sent.at(-1)?.view, sent.at(-1)?.copy);
    writer.written();
    writer.clear();
  }
});
