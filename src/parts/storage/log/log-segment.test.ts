import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { put, scanAll, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { trackOpenFiles } from '../../../../test/support/storage/track-open-files.ts';
import type { Engine } from '../engine.ts';
import type { EngineOptions } from '../open-engine.ts';
import { diskFull } from '../storage-errors.ts';
import { SEGMENT_HEADER_BYTES, segmentName } from './log-format.ts';
import { LogSegment, UNFINISHED_NAME } from './log-segment.ts';

/** The next segment is preallocated once the current segment reaches a quarter of this size. */
const OPTIONS: EngineOptions = { segmentBytesMax: 4_000 };

function segments(server: TestServer): string[] {
  return server.machine.directory.names().filter((name) => name.startsWith('log'));
}

function bytesOf(server: TestServer, number: number): Buffer {
  return server.bytesOf(segmentName(number));
}

async function write(server: TestServer, engine: Engine, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    await server.settle(engine.write([put(`k${n}`, 'v'.repeat(80))]).durable);
  }
}

test('a lightly used log preallocates no segment', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  await write(server, engine, 5);
  await server.world.runFor(1_000);
  deepEqual(segments(server), [segmentName(1)]);
});

test('a busy log continues in a preallocated, zero-filled segment', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  while (segments(server).length === 1) {
    await write(server, engine, 1);
    await server.world.runFor(1_000);
  }
  deepEqual(segments(server), [segmentName(1), segmentName(2)]);
  const ready = bytesOf(server, 2);
  equal(ready.length, 4_000);
  match(ready.subarray(0, 4).toString(), /KVLG/);
  ok(ready.subarray(16).every((byte) => byte === 0));
  // The log leaves the first segment, which grows with every batch, as soon as the next segment is
  // ready. A preallocated segment is used until it is full.
  await write(server, engine, 1);
  equal(bytesOf(server, 2).length, 4_000);
  equal(engine.stats().logSegments, 2);
  await write(server, engine, 30);
  await server.world.runFor(1_000);
  equal(bytesOf(server, 2).length, 4_000);
  equal(bytesOf(server, 3).length, 4_000, 'preallocated when the second segment was half full');
  equal(engine.stats().logSegments, 2);
  const again = await server.restart(OPTIONS);
  equal((await scanAll(again)).length, 30);
  equal(again.stats().bytesCut, 0);
});

test('close removes the unused segment, and trailing zeros are not data loss', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  await write(server, engine, 40);
  await server.world.runFor(1_000);
  await server.settle(engine.close());
  const [last = ''] = segments(server).toReversed();
  equal(server.bytesOf(last).length, 4_000);
  ok(!segments(server).includes(UNFINISHED_NAME));
  const again = await server.restart(OPTIONS);
  equal((await scanAll(again)).length, 40);
  await write(server, again, 1);
  equal(server.bytesOf(last).length, 4_000, 'the log continues in the same segment');
});

test('a flush switches to the preallocated segment and drops earlier ones', async () => {
  const server = new TestServer();
  const engine = await server.restart({ ...OPTIONS, memtableBytesMax: 2_000 });
  await write(server, engine, 11);
  await server.world.runFor(1_000);
  await write(server, engine, 20);
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await server.world.runFor(1_000);
  ok(engine.stats().flushes > 0);
  ok(!segments(server).includes(segmentName(1)));
  const again = await server.restart(OPTIONS);
  equal((await server.settle(scanAll(again))).length, 20);
});

test('the log continues without preallocation if preallocation fails', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  server.machine.directory.failNextSync(UNFINISHED_NAME);
  await write(server, engine, 60);
  equal(engine.stats().state, 'open');
  const warnings = server.world
    .logLines()
    .filter(({ event }) => event === 'segment-not-made-ready');
  equal(warnings.length, 1);
  ok(!segments(server).includes(UNFINISHED_NAME));
  equal((await scanAll(await server.restart(OPTIONS))).length, 60);
});

test('no segment is preallocated when disk space is low', async () => {
  const server = new TestServer();
  server.machine.directory.setCapacity(10_300);
  const engine = await server.restart({ ...OPTIONS, reserve: { kind: 'bytes', bytes: 5_000 } });
  await write(server, engine, 15);
  await server.world.runFor(1_000);
  deepEqual(segments(server), [segmentName(1)]);
});

test('no file stays open if the disk is too full to create the copy of a segment', async (t) => {
  const server = new TestServer();
  await server.restart();
  server.machine.crash();
  const { disk } = server.machine.boot();
  const openNames = trackOpenFiles(t, disk);
  t.mock.method(disk, 'create', () => Promise.reject(diskFull()));
  const segment = await server.settle(LogSegment.secure(disk, 1, SEGMENT_HEADER_BYTES));
  await server.settle(segment.close());
  deepEqual(openNames, []);
});
