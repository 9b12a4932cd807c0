import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import {
  OWNER,
  put,
  scanAll,
  TestServer,
  textAt,
} from '../../../../test/support/storage/test-engine.ts';
import { crc32 } from '../../../base/checksum.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type EngineOptions, openEngine } from '../open-engine.ts';
import { batchChecksum, encodeSegmentHeader, LOG_FORMAT, segmentName } from './log-format.ts';
import { recoverLog } from './log-recovery.ts';

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const LAST = segmentName(3);
/** Each segment has two batches of one put. The reserved disk space prevents preallocation. */
const SMALL_SEGMENTS: EngineOptions = {
  segmentBytesMax: 60,
  reserve: { kind: 'share', share: 0.9 },
};

/** Returns a server whose log has three segments of two batches each, all acknowledged. */
async function filledServer({ closes = false } = {}): Promise<TestServer> {
  const server = new TestServer();
  const engine = await server.restart(SMALL_SEGMENTS);
  await server.fill(engine, KEYS);
  equal(engine.stats().logSegments, 3);
  if (closes) await server.settle(engine.close());
  server.machine.crash();
  return server;
}

/** Returns the offset of a segment's second batch. Both batches have the same length. */
function secondBatch(segment: Buffer): number {
  return 16 + (segment.length - 16) / 2;
}

/**
 * Returns a copy of the first batch of segment 3, with a checksum that is valid at the second
 * position.
 */
function secondCopyOfFirst(segment: Buffer): Buffer {
  const batch = Buffer.from(segment.subarray(16, secondBatch(segment)));
  batch.writeUInt32BE(batchChecksum(batch, 3, secondBatch(segment)), 4);
  return batch;
}

interface Case {
  readonly name: string;
  readonly file?: string;
  readonly closes?: boolean;
  readonly spoil: ((bytes: Buffer) => Buffer) | 'remove';
  /** Content of an additional file, named as the segment after the last one. */
  readonly next?: Buffer;
  /** The keys expected after recovery, or the expected error. */
  readonly expect: string | { readonly code: string; readonly message: RegExp };
}

const corruptionError = (message: RegExp) => ({ code: 'CORRUPTION', message });

function flipped(bytes: Buffer, offset: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[offset] = (copy[offset] as number) ^ 0x10;
  return copy;
}

function withFormat(header: Buffer, format: number): Buffer {
  const copy = Buffer.from(header);
  copy.writeUInt32BE(format, 4);
  copy.writeUInt32BE(crc32(copy.subarray(0, 12)), 12);
  return copy;
}

const NEXT = segmentName(4);
/** Returns a preallocated segment, optionally with the start of a first batch. */
function preallocatedSegment(...batch: number[]): Buffer {
  return Buffer.concat([encodeSegmentHeader(4), Buffer.from(batch), Buffer.alloc(5000)]);
}
const appendZeros = (b: Buffer) => Buffer.concat([b, Buffer.alloc(5000)]);

const CASES: readonly Case[] = [
  { name: 'an intact log', spoil: (b) => b, expect: 'abcdef' },
  {
    name: 'zeros after the end',
    spoil: (b) => Buffer.concat([b, Buffer.alloc(9000)]),
    expect: 'abcdef',
  },
  { name: 'a zeroed last batch', spoil: (b) => b.fill(0, secondBatch(b)), expect: 'abcde' },
  {
    name: 'a batch at the wrong offset',
    spoil: (b) => Buffer.concat([b.subarray(0, secondBatch(b)), b.subarray(16, secondBatch(b))]),
    expect: 'abcde',
  },
  { name: 'a corrupt last batch', spoil: (b) => flipped(b, b.length - 3), expect: 'abcde' },
  {
    name: 'a corrupt last batch after a clean close',
    closes: true,
    spoil: (b) => flipped(b, b.length - 3),
    expect: corruptionError(/closed cleanly/),
  },
  {
    name: 'a truncated last segment after a clean close',
    closes: true,
    spoil: (b) => b.subarray(0, -1),
    expect: corruptionError(/closed cleanly/),
  },
  {
    name: 'a log truncated between batches after a clean close',
    closes: true,
    spoil: (b) => b.subarray(0, secondBatch(b)),
    expect: corruptionError(
      /log-0000000003.kvlog: the log ends with write 5, but was closed at write 6/,
    ),
  },
  {
    name: 'a duplicated batch with a valid checksum',
    spoil: (b) => Buffer.concat([b.subarray(0, secondBatch(b)), secondCopyOfFirst(b)]),
    expect: corruptionError(/log-0000000003.kvlog: .*begins with write 5 instead of 6/),
  },
  {
    name: 'a corrupt batch followed by a valid batch',
    spoil: (b) => flipped(b, 40),
    expect: corruptionError(
      /log-0000000003.kvlog: bytes 16 to \d+ are damaged, and a whole batch follows/,
    ),
  },
  {
    name: 'a corrupt length followed by a valid batch',
    spoil: (b) => flipped(b, 24),
    expect: corruptionError(/a whole batch follows/),
  },
  {
    name: 'a truncated tail in an earlier segment',
    file: segmentName(1),
    spoil: (b) => b.subarray(0, -1),
    expect: corruptionError(
      /log-0000000001.kvlog: bytes \d+ to \d+ are damaged, and log-0000000002/,
    ),
  },
  {
    name: 'a missing middle segment',
    file: segmentName(2),
    spoil: 'remove',
    expect: corruptionError(/log-0000000002.kvlog: missing, though log-0000000003.kvlog exists/),
  },
  {
    name: 'a missing first segment',
    file: segmentName(1),
    spoil: 'remove',
    expect: corruptionError(/log-0000000001.kvlog: missing/),
  },
  {
    name: 'an earlier segment truncated between batches',
    file: segmentName(2),
    spoil: (b) => b.subarray(0, secondBatch(b)),
    expect: corruptionError(/log-0000000003.kvlog: .*begins with write 5 instead of 4/),
  },
  { name: 'an empty last segment', spoil: (b) => b.subarray(0, 0), expect: 'abcd' },
  { name: 'half a header in the last segment', spoil: (b) => b.subarray(0, 9), expect: 'abcd' },
  { name: 'a header of zeros', spoil: () => Buffer.alloc(16), expect: 'abcd' },
  { name: 'a header and nothing else', spoil: (b) => b.subarray(0, 16), expect: 'abcd' },
  {
    name: 'a bad header before batches',
    spoil: (b) => flipped(b, 5),
    expect: corruptionError(/header/),
  },
  {
    name: 'a newer format',
    spoil: (b) => withFormat(b, LOG_FORMAT + 1),
    expect: { code: 'NEWER_FORMAT', message: /log-0000000003.kvlog has format 4/ },
  },
  {
    name: 'an older format',
    spoil: (b) => withFormat(b, 1),
    expect: { code: 'OLDER_FORMAT', message: /log-0000000003.kvlog has format 1/ },
  },
  {
    name: 'zeros after the batches of an earlier segment',
    file: segmentName(2),
    spoil: appendZeros,
    expect: 'abcdef',
  },
  {
    name: 'a zeroed last batch in an earlier segment',
    file: segmentName(2),
    spoil: (b) => b.fill(0, secondBatch(b)),
    expect: corruptionError(/log-0000000003.kvlog: .*begins with write 5 instead of 4/),
  },
  {
    name: 'a zeroed batch before the last batch',
    spoil: (b) => b.fill(0, 16, secondBatch(b)),
    expect: corruptionError(/bytes 16 to \d+ are damaged, and a whole batch follows/),
  },
  {
    name: 'trailing zeros after a clean close',
    closes: true,
    spoil: appendZeros,
    expect: 'abcdef',
  },
  {
    name: 'a preallocated segment',
    spoil: appendZeros,
    next: preallocatedSegment(),
    expect: 'abcdef',
  },
  {
    name: 'a preallocated segment that a clean close could not remove',
    closes: true,
    spoil: (b) => b,
    next: preallocatedSegment(),
    expect: 'abcdef',
  },
  {
    name: 'a torn batch before a preallocated segment',
    spoil: (b) => appendZeros(b.subarray(0, -1)),
    next: preallocatedSegment(),
    expect: 'abcde',
  },
  {
    name: 'a torn batch in a preallocated segment',
    spoil: appendZeros,
    next: preallocatedSegment(0xf5, 0x4b),
    expect: 'abcdef',
  },
  {
    name: 'a corrupt last batch before a segment that is in use',
    spoil: (b) => flipped(b, b.length - 3),
    next: preallocatedSegment(0xf5, 0x4b),
    expect: corruptionError(
      /log-0000000003.kvlog: .*damaged, and log-0000000004.kvlog was begun after it/,
    ),
  },
  {
    name: 'a corrupt last batch before a segment that was not preallocated',
    spoil: (b) => flipped(b, b.length - 3),
    next: encodeSegmentHeader(4),
    expect: corruptionError(
      /log-0000000003.kvlog: .*damaged, and log-0000000004.kvlog was begun after it/,
    ),
  },
  {
    name: 'a corrupt last batch before a partially created segment',
    spoil: (b) => flipped(b, b.length - 3),
    next: Buffer.alloc(7),
    expect: corruptionError(
      /log-0000000003.kvlog: .*damaged, and log-0000000004.kvlog was begun after it/,
    ),
  },
  {
    name: 'a missing identity file',
    file: 'identity',
    spoil: 'remove',
    expect: corruptionError(/identity: missing, though log-0000000001.kvlog exists/),
  },
  {
    name: 'a corrupt identity file',
    file: 'identity',
    spoil: (b) => flipped(b, 30),
    expect: corruptionError(/identity: its checksum/),
  },
];

for (const { name, file = LAST, closes = false, spoil, next, expect } of CASES) {
  test(`recovery: ${name}`, async () => {
    const server = await filledServer({ closes });
    const spoiled = spoil === 'remove' ? undefined : Buffer.from(spoil(server.bytesOf(file)));
    if (spoiled === undefined) await server.remove(file);
    else await server.replace(file, spoiled);
    if (next !== undefined) await server.replace(NEXT, next);
    const outcome = await server.restart().catch((error: KvorumError) => error);
    if (typeof expect === 'string') {
      ok(!(outcome instanceof Error), String(outcome));
      equal((await scanAll(outcome)).map(({ key }) => String(key)).join(''), expect);
      equal(outcome.durableSequence(), expect.length);
      ok(!server.machine.directory.names().includes(NEXT), 'the unused segment is removed');
      await server.fill(outcome, ['x', 'y', 'z']);
      const again = await server.restart(SMALL_SEGMENTS);
      equal((await scanAll(again)).map(({ key }) => String(key)).join(''), `${expect}xyz`);
      return;
    }
    ok(outcome instanceof KvorumError, 'recovery fails');
    equal(outcome.code, expect.code);
    match(outcome.message, expect.message);
    if (spoiled !== undefined) deepEqual(server.bytesOf(file), spoiled, 'the file is unchanged');
  });
}

test('a tail torn at any byte is truncated, and the log accepts new writes', async () => {
  const whole = (await filledServer()).bytesOf(LAST);
  for (let length = secondBatch(whole); length < whole.length; length++) {
    const server = await filledServer();
    await server.replace(LAST, whole.subarray(0, length));
    const engine = await server.restart();
    // Trailing zeros cannot be told apart from preallocated space, so they are not counted.
    let bytesCut = length - secondBatch(whole);
    while (bytesCut > 0 && whole[secondBatch(whole) + bytesCut - 1] === 0) bytesCut -= 1;
    equal(engine.stats().bytesCut, bytesCut);
    equal(
      server.world.logLines().some(({ event }) => event === 'log-tail-cut'),
      bytesCut > 0,
    );
    equal(await textAt(engine, 'f'), undefined);
    await server.fill(engine, ['new']);
    const again = await server.restart();
    const keys = (await scanAll(again)).map(({ key }) => String(key));
    deepEqual(keys, ['a', 'b', 'c', 'd', 'e', 'new'], `cut at ${length}`);
    equal(again.stats().bytesCut, 0);
  }
});

test("a batch larger than the reader's window is recovered", async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const large = 'x'.repeat(9 * 1024 * 1024);
  const puts = [put('small', 'before'), put('large', large), put('tail', 'after')];
  await server.settle(engine.write(puts).durable);
  await server.fill(engine, ['z']);
  const again = await server.restart();
  equal(again.stats().batchesRecovered, 2);
  equal(await textAt(again, 'large'), large);
  equal(await textAt(again, 'tail'), 'after');
  equal(await textAt(again, 'z'), 'value of z');
});

test('a bug during replay is not reported as corruption', async () => {
  const server = await filledServer();
  const bug = new Error('assertion failed: there is room');
  const target = {
    apply: () => {
      throw bug;
    },
    drop: () => undefined,
    noteTime: () => undefined,
  };
  const expectation = { closedAt: undefined, firstSegment: 1, flushedSequence: 0, isNamed: true };
  const recovering = recoverLog(server.machine.boot(), expectation, { target });
  await rejects(server.settle(recovering), (error) => error === bug);
});

test('a write whose sync failed does not poison the log after a restart', async () => {
  const server = new TestServer();
  const host = server.machine.boot();
  const engine = await server.settle(openEngine(host, OWNER));
  await server.fill(engine, ['a']);
  server.machine.directory.failNextSync(segmentName(1));
  await server.settle(engine.write([put('b', 'unsynced')]).durable.catch(() => 'poisoned'));
  await server.settle(engine.close().catch(() => 'poisoned'));
  // The process restarts but the machine does not: the page cache still shows "b".
  const restarted = await server.settle(openEngine(host, OWNER));
  equal(await textAt(restarted, 'b'), 'unsynced');
  await server.fill(restarted, ['c']);
  const afterPowerCut = await server.restart();
  equal(await textAt(afterPowerCut, 'b'), 'unsynced');
  equal(await textAt(afterPowerCut, 'c'), 'value of c');
});
