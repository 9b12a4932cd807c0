import { equal, match, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import {
  EVERYTHING,
  OWNER,
  put,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { crc32 } from '../../base/checksum.ts';
import { hasCode, type KvorumError } from '../../base/errors.ts';
import type { Engine } from './engine.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';
import {
  type DiskReserve,
  isSpaceLow,
  reservedBytes,
  resumesAtBytes,
  sizeLimitsOn,
} from './space-watch.ts';

/** Size of the disk reserve, which is more than a compaction needs in these tests. */
const RESERVED = 80_000;

const OPTIONS: EngineOptions = {
  memtableBytesMax: 600,
  segmentBytesMax: 600,
  tableBytesTarget: 2_000,
  verifies: 'all',
  reserve: { kind: 'bytes', bytes: RESERVED },
};

function isLow(error: unknown): error is KvorumError {
  return hasCode(error, 'DISK_FULL') && error.message.includes('are free on this node');
}

/** Returns an incompressible value. */
function textOf(n: number): string {
  const words = Array.from({ length: 30 }, (_, place) => crc32(Buffer.from(`${n} ${place}`)));
  return words.map((word) => word.toString(36)).join('');
}

function slotOf(n: number): number {
  return (n * 997) % 16_384;
}

/**
 * Writes until a write is rejected. Returns the number of accepted writes, which are all durable.
 */
async function fill(server: TestServer, engine: Engine, from: number): Promise<number> {
  for (let accepted = from; ; accepted++) {
    try {
      await server.settle(
        engine.write([put(`k${accepted}`, textOf(accepted), slotOf(accepted))]).durable,
      );
      await server.world.runFor(20);
    } catch (error) {
      ok(isLow(error), String(error));
      return accepted;
    }
  }
}

test('below the reserve only writes are rejected, and they resume when space is free', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  const { directory } = server.machine;
  directory.setCapacity(3 * RESERVED);
  const accepted = await fill(server, engine, 0);
  equal(engine.stats().state, 'disk-full');
  // The node rejected the write before the disk did.
  equal(engine.stats().backgroundFailures, 0);
  ok(directory.freeBytes() > RESERVED / 2, `${directory.freeBytes()} bytes are left`);

  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  for (let n = 0; n < accepted; n++) {
    equal(await server.settle(textAt(engine, `k${n}`, slotOf(n))), textOf(n));
  }
  // Compaction frees space too. From here on the test sets the free space.
  await server.world.runFor(5_000);
  const leave = (bytes: number) => directory.setCapacity(directory.usedBytes() + bytes);
  leave(0.95 * RESERVED);
  await server.world.runFor(10_000);
  throws(() => engine.write([put('no', 'x')]), isLow);
  leave(1.2 * RESERVED);
  await server.world.runFor(2_000);
  throws(
    () => engine.write([put('no', 'x')]),
    isLow,
    'above the reserve, but below the resume threshold',
  );
  leave(2 * RESERVED);
  await server.world.runUntil(() => engine.stats().state === 'open', 2_000);
  const more = await fill(server, engine, accepted);
  ok(more > accepted + 10);
  const again = await server.restart(OPTIONS);
  equal((await server.settle(scanAll(again))).length, more);
});

test('a drop is accepted below the reserve and frees the space of its slots', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  server.machine.directory.setCapacity(3 * RESERVED);
  await fill(server, engine, 0);
  await server.settle(engine.drop(EVERYTHING).durable);
  await server.world.runUntil(() => engine.stats().state === 'open', 5_000);
  const accepted = await fill(server, engine, 0);
  ok(accepted > 50, `${accepted} writes`);
  equal((await server.settle(scanAll(engine))).length, accepted);
});

test('deletes are accepted down to half of the reserve, and let writes resume', async () => {
  const server = new TestServer();
  const engine = await server.restart(OPTIONS);
  const { directory } = server.machine;
  directory.setCapacity(3 * RESERVED);
  const accepted = await fill(server, engine, 0);
  const remove = async (n: number) => {
    const change = { ...put(`k${n}`, '', slotOf(n)), kind: 'removal', growth: -1 } as const;
    return server.settle(engine.write([change], 0, 'upkeep').durable);
  };
  // These deletes are too few to trigger a normal compaction.
  for (let n = 0; n < accepted; n += 7) await remove(n);
  await server.world.runUntil(() => engine.stats().state === 'open', 30_000);
  equal((await server.settle(scanAll(engine))).length, accepted - Math.ceil(accepted / 7));

  // In the first round compaction still finds something to free.
  for (let times = 0; times < 2; times++) {
    directory.setCapacity(directory.usedBytes() + 0.45 * RESERVED);
    await server.world.runFor(10_000);
  }
  const refused: unknown = await remove(1).catch((error) => error);
  ok(isLow(refused), String(refused));
  match(refused.message, /the last 39 KB are reserved .* it serves reads but rejects all writes$/);
  match(refused.fix, /Deletes resume when 49 KB are free/);
});

test('the error reports the free space, the reserve and what to do', async () => {
  const server = new TestServer();
  server.machine.directory.setCapacity(10_000);
  const engine = await server.restart(OPTIONS);
  const refusal = await Promise.try(() => engine.write([put('a', 'x')])).catch((error) => error);
  ok(isLow(refusal), String(refusal));
  match(
    refusal.message,
    /9\.\d KB of 9\.8 KB are free .*, and the last 78 KB are reserved for deletes, flushes/,
  );
  match(refusal.fix, /when 98 KB are free/);
  const [line] = server.world.logLines().filter(({ event }) => event === 'disk-space-low');
  equal(line?.level, 'error');
  const { disk, diskReservedBytes } = engine.stats();
  equal(disk?.totalBytes, 10_000);
  equal(diskReservedBytes, RESERVED);
});

test('writes are accepted if the free space cannot be determined', async () => {
  const server = new TestServer();
  const host = server.machine.boot();
  let failures = 0;
  const space = async () => {
    failures += 1;
    throw new Error('statfs is not allowed here');
  };
  const disk = new Proxy(host.disk, {
    get: (target, name) => (name === 'space' ? space : Reflect.get(target, name).bind(target)),
  });
  const engine = await server.settle(openEngine({ ...host, disk }, OWNER, OPTIONS));
  await server.fill(engine, ['a', 'b']);
  await server.world.runFor(5_000);
  equal(engine.stats().state, 'open');
  equal(engine.stats().disk, undefined);
  ok(failures > 3);
  const warnings = server.world.logLines().filter(({ event }) => event === 'disk-space-unknown');
  equal(warnings.length, 1, 'the warning is logged only once');
});

const GIB = 1024 ** 3;

test('the reserve is 5 % of a small disk, 2 GiB of a large disk, or as configured', () => {
  const cases: readonly (readonly [number, DiskReserve | undefined, number])[] = [
    [20 * GIB, undefined, GIB],
    [40 * GIB, undefined, 2 * GIB],
    [4000 * GIB, undefined, 2 * GIB],
    [100 * GIB, { kind: 'share', share: 0.1 }, 10 * GIB],
    [100 * GIB, { kind: 'bytes', bytes: 7 }, 7],
    [100 * GIB, { kind: 'bytes', bytes: 0 }, 0],
  ];
  for (const [total, reserve, expected] of cases) equal(reservedBytes(total, reserve), expected);
});

test('writes stop below the reserve and resume only at 25 % above it', () => {
  const steps = [200, 101, 100, 99, 100, 110, 124, 125, 110, 100, 99, 0, 125];
  const lows = '...xxxx.' + '..xx.';
  let isLow = false;
  for (const [place, freeBytes] of steps.entries()) {
    isLow = isSpaceLow(freeBytes, 100, isLow);
    equal(isLow ? 'x' : '.', lows[place], `${freeBytes} free, step ${place}`);
  }
  equal(resumesAtBytes(100), 125);
});

test("a small disk's reserve fits the flushes of three nodes and one compaction step", () => {
  for (const gib of [0.1, 0.4, 1, 10, 39]) {
    const limits = sizeLimitsOn(gib * GIB);
    const reserved = reservedBytes(gib * GIB, undefined);
    ok(3 * limits.memtableBytesMax <= reserved / 4 + 1, `${gib} GiB: memtables`);
    ok(6 * limits.tableBytesTarget <= reserved / 4 + 1, `${gib} GiB: tables`);
  }
  const { tableBytesTarget, segmentBytesMax } = sizeLimitsOn(40 * GIB);
  ok(
    Math.min(tableBytesTarget, segmentBytesMax) >= GIB / 16,
    'the limits have no effect on larger disks',
  );
});

test('without a reserve space is never low', () => {
  for (const wasLow of [false, true]) {
    equal(isSpaceLow(0, 0, wasLow), false);
  }
});
