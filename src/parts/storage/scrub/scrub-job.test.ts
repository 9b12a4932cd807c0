import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { put, TestServer } from '../../../../test/support/storage/test-engine.ts';
import {
  entriesUpTo,
  entry,
  pointerEntry,
  removal,
} from '../../../../test/support/storage/test-table.ts';
import { TestValues } from '../../../../test/support/storage/test-values.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import type { Disk, JobPace } from '../../../base/host/host.ts';
import { LogBatch, segmentName } from '../log/log-format.ts';
import { LogSegment } from '../log/log-segment.ts';
import { tableName } from '../table-entry.ts';
import { valuesName } from '../values/value-file.ts';
import {
  decodeScrubProgress,
  encodeScrubProgress,
  readScrubProgress,
  type ScrubProgress,
  type ScrubRequest,
  type ScrubVerdict,
  scrub,
  writeScrubProgress,
} from './scrub-job.ts';

/** A JobPace that records the bytes spent and reports cancellation after `stepsMax` calls. */
class CountedPace implements JobPace {
  readonly spent: number[] = [];
  readonly #stepsMax: number;

  constructor(stepsMax = Number.POSITIVE_INFINITY) {
    this.#stepsMax = stepsMax;
  }

  get isCancelled(): boolean {
    return this.spent.length >= this.#stepsMax;
  }

  async spend(bytes: number): Promise<void> {
    this.spent.push(bytes);
  }
}

class TestScrub extends TestValues {
  check(order: ScrubRequest, pace: JobPace = new CountedPace()): Promise<ScrubVerdict> {
    return this.run(() => scrub(this.disk, order, pace));
  }

  /**
   * Flips a bit in each byte before `end`, one at a time, and returns the offsets at which the
   * corruption went undetected.
   */
  async findUndetectedFlips(order: ScrubRequest, name: string, end?: number): Promise<number[]> {
    const { directory } = this.machine;
    const size = directory.bytesOf(name)?.length ?? 0;
    const silent: number[] = [];
    for (let at = 0; at < (end ?? size); at++) {
      directory.flipBit(name, at, at % 8);
      if ((await this.check(order)).kind !== 'bad') silent.push(at);
      directory.flipBit(name, at, at % 8);
    }
    equal((await this.check(order)).kind, 'sound', 'the restored file is intact');
    return silent;
  }
}

test('a flipped bit in any byte of a table or value file is detected', async () => {
  const tests = new TestScrub();
  const [pointer] = await tests.run(() =>
    tests.writeValues(2, [Buffer.alloc(300, 'large value '), Buffer.from('another')]),
  );
  ok(pointer !== undefined);
  const entries = [entry('a', 'value of a'), pointerEntry('b', pointer), removal('c')];
  await tests.run(() => tests.write(1, entries));
  await tests.run(() => tests.write(3, entriesUpTo(40, 20), { compression: true }));
  deepEqual(await tests.findUndetectedFlips({ kind: 'values', number: 2 }, valuesName(2)), []);
  deepEqual(await tests.findUndetectedFlips({ kind: 'table', number: 1 }, tableName(1)), []);
  deepEqual(await tests.findUndetectedFlips({ kind: 'table', number: 3 }, tableName(3)), []);
});

test('a flipped bit in the durable part of a log segment is detected', async () => {
  const tests = new TestScrub();
  const segment = await tests.run(() => LogSegment.create(tests.disk, 4));
  const append = (key: string, sequence: number) => {
    const batch = new LogBatch(sequence, new ByteWriter(), false);
    batch.add([put(key, `value of ${key}`)], 0);
    return tests.run(() =>
      segment.write(batch.sealedFor(4, segment.size)).then(() => segment.noteWritten()),
    );
  };
  await append('a', 1);
  await append('b', 2);
  const order = { kind: 'log', number: 4, bytes: segment.size } as const;
  await append('c', 3);
  deepEqual(await tests.findUndetectedFlips(order, segmentName(4), order.bytes), []);
  tests.machine.directory.flipBit(segmentName(4), order.bytes + 20);
  equal((await tests.check(order)).kind, 'sound');
  equal((await tests.check({ ...order, bytes: segment.size })).kind, 'bad');
});

test('reads are paced in steps, and cancellation applies at the next step', async () => {
  const tests = new TestScrub();
  const info = await tests.run(() => tests.write(1, entriesUpTo(2_000, 500)));
  const pace = new CountedPace();
  const order = { kind: 'table', number: 1 } as const;
  deepEqual(await tests.check(order, pace), { kind: 'sound', bytesRead: info.bytes });
  equal(
    pace.spent.reduce((sum, bytes) => sum + bytes, 0),
    info.bytes,
  );
  ok(pace.spent.length > 3 && Math.max(...pace.spent) < 300 * 1024, `${pace.spent}`);
  const cancelled = new CountedPace(2);
  await rejects(tests.check(order, cancelled), (error) => hasCode(error, 'CLOSED'));
  equal(cancelled.spent.length, 2);
});

test('an unreadable sector counts as corruption, but other OS errors do not', async () => {
  const tests = new TestScrub();
  await tests.run(() => tests.write(1, [entry('a', 'value of a')]));
  const order = { kind: 'table', number: 1 } as const;
  const failing = (code: string): Disk => ({
    ...tests.disk,
    list: () => tests.disk.list(),
    open: async () => {
      const cause = Object.assign(new Error(code), { code });
      throw new KvorumError('IO_ERROR', `open: ${code}`, 'Look at the disk.', cause);
    },
  });
  const verdict = await tests.run(() => scrub(failing('EIO'), order, new CountedPace()));
  ok(verdict.kind === 'bad');
  match(verdict.why, /EIO/);
  await rejects(
    tests.run(() => scrub(failing('EMFILE'), order, new CountedPace())),
    (error) => hasCode(error, 'IO_ERROR'),
  );
  deepEqual(await tests.check({ kind: 'table', number: 9 }), { kind: 'missing' });
});

const PROGRESS: ScrubProgress = {
  pass: { beganMs: 1_800_000_000_000, next: 41, end: 300 },
  checkedAsOfMs: 1_799_400_000_000,
};

test('saved scrub progress is read back', async () => {
  const server = new TestServer();
  const { disk } = server.machine.boot();
  equal(await server.settle(readScrubProgress(disk)), undefined);
  await server.settle(writeScrubProgress(disk, PROGRESS));
  deepEqual(await server.settle(readScrubProgress(disk)), PROGRESS);
});

test('corrupt or truncated scrub progress is ignored without an error', () => {
  const bytes = encodeScrubProgress(PROGRESS);
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const flipped = Buffer.from(bytes);
    flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7));
    equal(decodeScrubProgress(flipped), undefined, `bit ${bit}`);
  }
  for (let length = 0; length < bytes.length; length++) {
    equal(decodeScrubProgress(bytes.subarray(0, length)), undefined);
  }
});
