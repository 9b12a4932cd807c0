// Direct reads through the queue: on a scripted kernel for the faults, and on the real kernel.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { openSync } from 'node:fs';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import type { DiskFile } from '../host.ts';
import { type AioContext, DirectReads, openAioContext } from './direct-reads.ts';
import { loadFfi } from './ffi.ts';
import { openNodeDisk } from './node-disk.ts';
import { openPageCache } from './page-cache.ts';
import { findReadPath } from './read-path.ts';
import { IN_FLIGHT_MAX, type QueuedFile, ReadQueue, WATCH_MS } from './read-queue.ts';
import { RecentMisses } from './recent-misses.ts';

const LENGTH = 4_100;
const CONTENT = randomBytes(400 * LENGTH);
const offsetsOf = (count: number) => Array.from({ length: count }, (_, at) => 7 + at * LENGTH);
const expectedAt = (offset: number) => CONTENT.subarray(offset, offset + LENGTH);

/** A kernel and a file with CONTENT, none of which is in the page cache. */
class ScriptedKernel implements AioContext, QueuedFile {
  readonly eventDescriptor = 99;
  /** The number of requests in each call of submit(). */
  readonly batches: number[] = [];
  poolReads = 0;
  takesAtMost = Number.POSITIVE_INFINITY;
  isHung = false;
  /** Returns the number of bytes that a read delivers, or a negative error number. */
  resultOf = (_offset: number, length: number) => length;
  readonly #memories: ArrayBuffer[] = [];
  readonly #started: Buffer[] = [];

  addressOf(memory: ArrayBuffer): bigint {
    if (!this.#memories.includes(memory)) this.#memories.push(memory);
    return (BigInt(this.#memories.indexOf(memory)) << 32n) + 48n;
  }

  submit(count: number, pointers: bigint): number {
    this.batches.push(count);
    const taken = Math.min(count, this.takesAtMost);
    for (let at = 0; at < taken; at++) {
      this.#started.push(this.#bytesAt(this.#bytesAt(pointers).readBigUInt64LE(8 * at)));
    }
    return taken === 0 ? -1 : taken;
  }

  getEvents(_countMax: number, address: bigint): number {
    const ended = this.isHung ? [] : this.#started.splice(0).reverse();
    for (const [at, request] of ended.entries()) {
      const buffer = request.readBigUInt64LE(24);
      const offset = Number(request.readBigUInt64LE(40));
      const result = this.resultOf(offset, Number(request.readBigUInt64LE(32)));
      equal(buffer % 4096n, 0n, 'the buffer is aligned');
      CONTENT.copy(this.#bytesAt(buffer), 0, offset, offset + Math.max(0, result));
      request.copy(this.#bytesAt(address), 32 * at, 0, 8);
      this.#bytesAt(address).writeBigInt64LE(BigInt(result), 32 * at + 16);
    }
    return ended.length;
  }

  close = () => undefined;
  prefetch = () => undefined;
  isCached = () => false;
  readCached = () => false;
  takeDirectDescriptor = () => 3;

  async read(offset: number): Promise<Buffer> {
    this.poolReads += 1;
    return expectedAt(offset);
  }

  #bytesAt(address: bigint): Buffer {
    const memory = this.#memories[Number(address >> 32n)] as ArrayBuffer;
    return Buffer.from(memory, Number(address & 0xffffffffn) - 48);
  }
}

function startQueue(t: TestContext) {
  const kernel = new ScriptedKernel();
  t.mock.method(DirectReads.prototype, 'wait', (onReady: () => void) => setImmediate(onReady));
  const queue = new ReadQueue({ hasPageCache: true, openAioContext: () => kernel });
  const file = { readLater: queue.add.bind(queue, kernel) };
  return { file, kernel, queue };
}

/** Reads all offsets at once, and checks the bytes. */
async function readAll(file: Pick<DiskFile, 'readLater'>, offsets: readonly number[]) {
  const reads = offsets.map((offset) => {
    return new Promise((resolve) => {
      file.readLater(offset, LENGTH, (bytes) => {
        resolve(bytes instanceof Error ? bytes : bytes.equals(expectedAt(offset)));
      });
    });
  });
  deepEqual(new Set(await Promise.all(reads)), new Set([true]));
}

test('the reads of a tick start with one call, and a bounded number is in flight', async (t) => {
  const { file, kernel } = startQueue(t);
  await readAll(file, offsetsOf(2 * IN_FLIGHT_MAX + 5));
  deepEqual([kernel.batches, kernel.poolReads], [[IN_FLIGHT_MAX, IN_FLIGHT_MAX, 5], 0]);
});

test('a direct read that fails, is short or is not taken is repeated on the pool', async (t) => {
  const { file, kernel } = startQueue(t);
  const results = new Map([
    [0, -5],
    [4_096, -11],
    [8_192, 4_096],
  ]);
  kernel.resultOf = (offset, length) => results.get(offset) ?? length;
  kernel.takesAtMost = 8;
  await readAll(file, offsetsOf(10));
  equal(kernel.poolReads, 3 + 2);
});

test('a device with large sectors rejects only the first batch', async (t) => {
  const { file, kernel } = startQueue(t);
  kernel.resultOf = (offset, length) => (offset % 4_096 > 0 || length % 4_096 > 0 ? -22 : length);
  await readAll(file, offsetsOf(10));
  await readAll(file, offsetsOf(300));
  equal(kernel.poolReads, 10);
});

test('reads go on if the system refuses a context or every batch', async (t) => {
  const { file, kernel } = startQueue(t);
  kernel.takesAtMost = 0;
  await readAll(file, offsetsOf(300));
  const batchCount = kernel.batches.length;
  const refused = new ReadQueue({ hasPageCache: true, openAioContext: () => undefined });
  await readAll({ readLater: refused.add.bind(refused, kernel) }, offsetsOf(10));
  await readAll(file, offsetsOf(10));
  deepEqual([kernel.batches.length, kernel.poolReads], [batchCount, 320]);
});

test('there is no context if the system refuses to start or to collect reads', (t) => {
  let refused: bigint | undefined;
  const functions = {
    syscall: (call: bigint) => (call === refused ? -1n : 0n),
    eventfd: () => openSync(devNull, 'r'),
  };
  const ffi = { dlopen: () => ({ functions }), getRawPointer: () => 0n };
  t.mock.method(process, 'getBuiltinModule', () => ffi);
  const allowed = openAioContext(1);
  allowed?.close();
  equal(allowed !== undefined, loadFfi() !== undefined);
  const [submit, getEvents] = process.arch === 'arm64' ? [2n, 4n] : [209n, 208n];
  for (refused of [submit, getEvents]) equal(openAioContext(1), undefined, `call ${refused}`);
});

test('a hung device does not keep up, unlike a device behind a stalled event loop', async (t) => {
  let nowMs = 0;
  t.mock.timers.enable({ apis: ['setTimeout'] });
  t.mock.method(performance, 'now', () => nowMs);
  const { file, kernel, queue } = startQueue(t);
  const lookAfter = (ms: number) => {
    nowMs += ms;
    t.mock.timers.tick(WATCH_MS);
    return queue.isKeepingUp(30);
  };
  equal(queue.isKeepingUp(30), false, 'no read waits');
  kernel.isHung = true;
  const reading = readAll(file, offsetsOf(300));
  await nextTick();
  deepEqual([1_000, 1_000, WATCH_MS].map(lookAfter), [true, true, false]);
  kernel.isHung = false;
  equal(lookAfter(WATCH_MS), true);
  await reading;
});

test('a miss is repeated if it is recent, and rarely by chance', () => {
  const misses = new RecentMisses(1024 ** 3);
  const countRepeated = (file: number, count: number) => {
    return offsetsOf(count).filter((offset) => misses.note(file, offset)).length;
  };
  ok(countRepeated(1, 1_000) < 10 && countRepeated(1, 1_000) > 950);
  ok(countRepeated(2, 400_000) < 2_000 && countRepeated(1, 1_000) < 50);
});

test('a first miss bypasses the real page cache, and a repeated miss fills it', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-direct-reads-'));
  const handle = await open(join(directory, 'a'), 'w+');
  const file = await handle
    .write(CONTENT)
    .then(async () => (await openNodeDisk(directory)).open('a'));
  t.after(async () => {
    await Promise.all([file.close(), handle.close()]);
    await rm(directory, { recursive: true });
  });
  await handle.sync();
  dropPages(handle.fd);
  const offsets = offsetsOf(399).filter((_, at) => at % 3 === 0);
  const countCached = () => {
    return offsets.filter((offset) => openPageCache()?.has(handle.fd, offset, LENGTH)).length;
  };
  const isBatched = (await findReadPath(directory)).way === 'batched';
  // The first miss opens the file for direct reads.
  const opened = () => (file as unknown as QueuedFile).takeDirectDescriptor(1) !== undefined;
  while (isBatched && !opened()) await nextTick();
  await readAll(file, offsets);
  if (isBatched) ok(countCached() < 5, `${countCached()} blocks are cached`);
  await readAll(file, offsets);
  if (isBatched) ok(countCached() > offsets.length - 5, `${countCached()} blocks are cached`);
});

function dropPages(fd: number): void {
  const POSIX_FADV_DONTNEED = 4;
  const signature = { arguments: ['int32', 'int64', 'int64', 'int32'], return: 'int32' } as const;
  const library = loadFfi()?.dlopen(null, { posix_fadvise: signature });
  library?.functions.posix_fadvise(fd, 0n, 0n, POSIX_FADV_DONTNEED);
}
