import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimDisk } from '../../../../sim/world/sim-disk.ts';
import { put, TestServer, textAt } from '../../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../../base/errors.ts';
import type { Engine } from '../engine.ts';
import { temporaryNameOf } from '../files/whole-file.ts';
import type { EngineOptions } from '../open-engine.ts';
import { MANIFEST_NAME } from '../tables/manifest.ts';
import type { ScrubPass } from './scrub-job.ts';
import { type NumberedFile, nextStep } from './scrubber.ts';

const PERIOD_MS = 1_200_000;

/** A table has about five keys; values of 500 bytes or more are in value files. */
const OPTIONS: EngineOptions = {
  memtableBytesMax: 1_500,
  tableBytesTarget: 300,
  largeValueBytes: 400,
  verifies: 'all',
  scrubPeriodMs: PERIOD_MS,
};

/**
 * With tables this large, the log is too short to trigger an idle flush, which would replace the
 * log and the manifest.
 */
const NO_IDLE_FLUSH: EngineOptions = { ...OPTIONS, tableBytesTarget: 2 ** 20 };

/** An idle engine whose data is all in tables, without any reads or writes. */
class Scrubbed {
  readonly server = new TestServer();
  engine!: Engine;
  readonly keys = Array.from({ length: 60 }, (_, n) => `key ${n}`);

  static async filled(options: EngineOptions = OPTIONS): Promise<Scrubbed> {
    const scrubbed = new Scrubbed();
    scrubbed.engine = await scrubbed.server.restart(options);
    for (const key of scrubbed.keys) await scrubbed.write(key);
    scrubbed.engine.snapshot().release();
    await scrubbed.server.world.runUntil(() => scrubbed.engine.stats().sealedMemtables === 0);
    await scrubbed.periods(0.01);
    return scrubbed;
  }

  async write(key: string): Promise<void> {
    const { engine, server } = this;
    await server.settle(engine.write([put(key, textOf(key), slotOf(key))]).durable);
  }

  periods(count: number): Promise<void> {
    return this.server.world.runFor(count * PERIOD_MS);
  }

  files(ending: string): string[] {
    return this.server.machine.directory.names().filter((name) => name.endsWith(ending));
  }

  /** Flips a bit in the middle of a file. */
  rot(name: string): void {
    this.server.machine.directory.flipBit(name, this.server.bytesOf(name).length >> 1);
  }

  events(event: string) {
    return this.server.world.logLines().filter((line) => line.event === event);
  }

  /** Reads every key, and counts the correct reads and the reads that fail with CORRUPTION. */
  async read(): Promise<{ right: number; damaged: number }> {
    const counts = { right: 0, damaged: 0 };
    for (const key of this.keys) {
      const reading = textAt(this.engine, key, slotOf(key)).catch((error) => error);
      const found: unknown = await this.server.settle(reading);
      if (hasCode(found, 'CORRUPTION')) counts.damaged += 1;
      else {
        equal(found, textOf(key));
        counts.right += 1;
      }
    }
    return counts;
  }
}

/** Returns the value of a key. Every fourth value is large. */
function textOf(key: string): string {
  const n = Number(key.split(' ')[1]);
  return `${key} `.repeat(n % 4 === 0 ? 80 : 5);
}

function slotOf(key: string): number {
  return Number(key.split(' ')[1]) * 100;
}

test('a pass reads all files, spread evenly over its period', async () => {
  const scrubbed = await Scrubbed.filled();
  const { engine } = scrubbed;
  // The first pass began before there was any data.
  await scrubbed.periods(1);
  equal(engine.stats().scrub.passes, 1);
  const files = [...scrubbed.files('.kvtable'), ...scrubbed.files('.kvvalues')];
  ok(files.length > 8, `${files.length} files`);
  const sizes = files.map((name) => scrubbed.server.bytesOf(name).length);
  const total = sizes.reduce((sum, bytes) => sum + bytes, 0);
  const before = engine.stats().scrub;
  let bytesRead = before.bytesRead;
  for (let part = 0; part < 6; part++) {
    await scrubbed.periods(1 / 6);
    const read = engine.stats().scrub.bytesRead - bytesRead;
    ok(
      read <= total / 6 + 2 * Math.max(...sizes),
      `${read} of ${total} bytes in a sixth of the period`,
    );
    bytesRead += read;
  }
  await scrubbed.periods(0.01);
  const { scrub, damaged } = engine.stats();
  equal(scrub.passes, 2);
  ok(scrub.filesChecked - before.filesChecked >= files.length);
  ok(bytesRead - before.bytesRead >= 0.9 * total);
  equal(scrub.damageFound, 0);
  deepEqual(damaged, []);
  const beganMs = Date.UTC(2026, 0, 1) + PERIOD_MS;
  ok(scrub.checkedAsOfMs >= beganMs && scrub.checkedAsOfMs < beganMs + 0.1 * PERIOD_MS);
});

test('corruption in an unread table is found, and the table becomes suspect', async () => {
  const scrubbed = await Scrubbed.filled();
  const [table = ''] = scrubbed.files('.kvtable');
  // The byte is in the first block. Reads would take the filter and the index from the cache.
  scrubbed.server.machine.directory.flipBit(table, 20);
  await scrubbed.periods(2.01);
  const { damaged, scrub, corruptReads } = scrubbed.engine.stats();
  equal(corruptReads, 0);
  equal(scrub.damageFound, 1);
  deepEqual(
    damaged.map(({ file, extent }) => [file, extent]),
    [[table, 'part']],
  );
  const [said] = scrubbed.events('damage-found');
  equal(said?.fields.file, table);
  match(String(said?.fields.why), /checksum|wrong|damaged/);
  const { right, damaged: refused } = await scrubbed.read();
  ok(refused > 0 && right > 40, `${right} correct reads, ${refused} failed reads`);
  await scrubbed.periods(1);
  equal(scrubbed.engine.stats().scrub.damageFound, 1, 'known corruption is not counted again');
  // The corruption is still known after a restart.
  scrubbed.engine = await scrubbed.server.restart(OPTIONS);
  deepEqual(
    scrubbed.engine.stats().damaged.map(({ file, extent }) => [file, extent]),
    [[table, 'part']],
  );
});

test('a suspect is counted once, after it is listed, even if the disk fails', async () => {
  const scrubbed = await Scrubbed.filled();
  const { engine, server } = scrubbed;
  await scrubbed.periods(1);
  const [table = ''] = scrubbed.files('.kvtable');
  scrubbed.rot(table);
  server.machine.directory.failNextSync(temporaryNameOf(MANIFEST_NAME));
  await server.world.runUntil(() => engine.stats().scrub.damageFound > 0);
  deepEqual(
    engine.stats().damaged.map(({ file }) => file),
    [table],
  );
  equal(engine.stats().backgroundFailures, 1);
  await scrubbed.periods(1);
  equal(engine.stats().scrub.damageFound, 1);
});

test('corruption in a value file affects only the corrupt values', async () => {
  const scrubbed = await Scrubbed.filled();
  const [values = ''] = scrubbed.files('.kvvalues');
  scrubbed.rot(values);
  await scrubbed.periods(2.01);
  equal(scrubbed.engine.stats().scrub.damageFound, 1);
  ok(
    scrubbed.engine
      .stats()
      .damaged.every(({ file, extent }) => file === values && extent === 'part'),
  );
  const { right, damaged } = await scrubbed.read();
  ok(damaged === 1 && right === 59, `${right} correct reads, ${damaged} failed reads`);
});

test('a missing file counts as corruption', async () => {
  const scrubbed = await Scrubbed.filled();
  const [table = ''] = scrubbed.files('.kvtable');
  const { directory } = scrubbed.server.machine;
  directory.change({ kind: 'remove', name: table });
  await scrubbed.periods(2.01);
  equal(scrubbed.engine.stats().scrub.damageFound, 1);
  equal(scrubbed.events('damage-found')[0]?.fields.why, 'the file is missing');
});

test('a corrupt log is repaired by flushing its writes to a table', async () => {
  const scrubbed = await Scrubbed.filled(NO_IDLE_FLUSH);
  await scrubbed.write('key 1');
  await scrubbed.write('key 2');
  const [segment = ''] = scrubbed.files('.kvlog');
  scrubbed.server.machine.directory.flipBit(segment, 40);
  await scrubbed.periods(1.01);
  equal(scrubbed.engine.stats().scrub.damageFound, 1);
  deepEqual(scrubbed.engine.stats().damaged, []);
  await scrubbed.write('key 3');
  await scrubbed.periods(0.01);
  ok(!scrubbed.files('.kvlog').includes(segment));
  scrubbed.engine = await scrubbed.server.restart(OPTIONS);
  deepEqual(await scrubbed.read(), { right: 60, damaged: 0 });
});

test('a log segment that a flush is removing is not reported as missing', async (t) => {
  const scrubbed = await Scrubbed.filled(NO_IDLE_FLUSH);
  const { engine } = scrubbed;
  await scrubbed.write('key 1');
  const [segment = ''] = scrubbed.files('.kvlog');
  const { remove } = SimDisk.prototype;
  const acknowledged = Promise.withResolvers<void>();
  t.mock.method(SimDisk.prototype, 'remove', async function (this: SimDisk, name: string) {
    await remove.call(this, name);
    if (name === segment) await acknowledged.promise;
  });
  engine.snapshot().release();
  await scrubbed.write('key 2');
  await scrubbed.periods(0.01);
  engine.snapshot().release();
  await scrubbed.periods(0.01);
  ok(!scrubbed.files('.kvlog').includes(segment));
  await scrubbed.periods(1);
  acknowledged.resolve();
  equal(engine.stats().scrub.passes, 1);
  equal(engine.stats().scrub.damageFound, 0);
});

test('a corrupt manifest is rewritten', async () => {
  const scrubbed = await Scrubbed.filled(NO_IDLE_FLUSH);
  scrubbed.rot(MANIFEST_NAME);
  await scrubbed.periods(1.01);
  equal(scrubbed.engine.stats().scrub.damageFound, 1);
  scrubbed.engine = await scrubbed.server.restart(OPTIONS);
  deepEqual(await scrubbed.read(), { right: 60, damaged: 0 });
});

test('a transient read failure does not count as corruption', async () => {
  const scrubbed = await Scrubbed.filled();
  const [table = ''] = scrubbed.files('.kvtable');
  scrubbed.server.machine.directory.failNextRead(table);
  await scrubbed.periods(2.01);
  const { damaged, scrub } = scrubbed.engine.stats();
  equal(scrub.passes, 2);
  equal(scrub.damageFound, 0);
  deepEqual(damaged, []);
});

test('scrubbing resumes from its saved progress after a restart', async () => {
  const scrubbed = await Scrubbed.filled();
  await scrubbed.periods(1);
  const files = scrubbed.files('.kvtable').length + scrubbed.files('.kvvalues').length;
  let checked = 0;
  for (let hour = 0; hour < 24; hour += 3) {
    await scrubbed.periods(1 / 8);
    checked += scrubbed.engine.stats().scrub.filesChecked;
    scrubbed.engine = await scrubbed.server.restart(OPTIONS);
  }
  await scrubbed.periods(0.1);
  const { scrub } = scrubbed.engine.stats();
  const [, last] = scrubbed.events('scrubbed');
  ok(last !== undefined, 'the second pass finished');
  ok(scrub.checkedAsOfMs > 0, 'the progress survives restarts');
  // Each restart repeats what was checked since the progress was last saved: a file or two.
  ok(checked + scrub.filesChecked <= files + 2 * 8, `${checked} checks of ${files} files`);
});

test('a file that compaction removes during a scrub is not reported as corrupt', async () => {
  const scrubbed = await Scrubbed.filled({ ...OPTIONS, scrubPeriodMs: 2_000 });
  for (let round = 0; round < 40; round++) {
    for (const key of scrubbed.keys) await scrubbed.write(key);
  }
  const { compactions, scrub } = scrubbed.engine.stats();
  ok(compactions > 40 && scrub.filesChecked > 40, `${compactions}, ${scrub.filesChecked}`);
  equal(scrub.damageFound, 0);
});

test('an infinite period disables scrubbing, and close does not wait for it', async () => {
  const idle = await Scrubbed.filled({ ...OPTIONS, scrubPeriodMs: Number.POSITIVE_INFINITY });
  await idle.periods(3);
  equal(idle.engine.stats().scrub.filesChecked, 0);
  const scrubbed = await Scrubbed.filled();
  await scrubbed.periods(1);
  const beforeMs = scrubbed.server.world.nowMs;
  await scrubbed.server.settle(scrubbed.engine.close());
  ok(scrubbed.server.world.nowMs - beforeMs < 1_000);
});

const PERIOD = 1000;
const PASS: ScrubPass = { beganMs: 5000, next: 0, end: 100 };

function file(number: number, bytes: number): NumberedFile {
  return { kind: 'table', number, bytes };
}

/** Returns `number@due` for each remaining step of a pass. */
function steps(files: readonly NumberedFile[], from = PASS): string[] {
  const said: string[] = [];
  for (let pass = from; ;) {
    const step = nextStep(pass, files, PERIOD);
    if (step.kind === 'end') return [...said, `end@${step.dueMs}`];
    said.push(`${step.file.number}@${step.dueMs}`);
    pass = { ...pass, next: step.file.number + 1 };
  }
}

test('files are scheduled in number order, in proportion to their size', () => {
  deepEqual(steps([file(7, 50), file(3, 25), file(9, 25)]), [
    '3@5000',
    '7@5250',
    '9@5750',
    'end@6000',
  ]);
});

test('a pass without files ends after its period', () => {
  deepEqual(steps([]), ['end@6000']);
});

test('files created during a pass are left for the next pass', () => {
  const files = [file(3, 50), file(99, 50), file(100, 1_000)];
  deepEqual(steps(files), ['3@5000', '99@5500', 'end@6000']);
});

test('a pass resumes at the next unchecked file', () => {
  const files = [file(3, 50), file(4, 25), file(9, 25)];
  deepEqual(steps(files, { ...PASS, next: 4 }), ['4@5500', '9@5750', 'end@6000']);
});

test('a pass stays within its period when compaction replaces files', () => {
  let files = [1, 2, 3, 4, 5, 6].map((number) => file(number, 100));
  let pass: ScrubPass = { beganMs: 0, next: 0, end: 7 };
  let lastDueMs = 0;
  const read: number[] = [];
  for (;;) {
    const step = nextStep(pass, files, PERIOD);
    ok(step.dueMs <= PERIOD);
    if (step.kind === 'end') break;
    lastDueMs = step.dueMs;
    read.push(step.file.number);
    pass = { ...pass, next: step.file.number + 1 };
    // Files 2 and 3 are compacted into file 8.
    if (step.file.number === 2) files = [...files.filter((f) => f.number % 5 > 3), file(8, 200)];
  }
  deepEqual(read, [1, 2, 4]);
  equal(lastDueMs < PERIOD, true);
});
