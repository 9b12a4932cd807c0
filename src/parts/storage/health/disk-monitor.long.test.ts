import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { OWNER, put, TestServer, textAt } from '../../../../test/support/storage/test-engine.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type Jobs, sleep } from '../../../base/host/host.ts';
import type { DiskFault, Engine } from '../engine.ts';
import { IDENTITY_NAME } from '../files/identity-file.ts';
import { segmentName } from '../log/log-format.ts';
import { type EngineOptions, openEngine } from '../open-engine.ts';
import { PROBE_NAME } from './disk-probe.ts';

/** A memtable holds a few writes, so the log often needs a new segment. */
const TINY: EngineOptions = { memtableBytesMax: 600, tableBytesTarget: 2_000 };
const NOTICED_WITHIN_MS = 15_000;

async function start(options: EngineOptions = {}, seed = 1) {
  const server = new TestServer(seed);
  const host = server.machine.boot();
  const engine = await server.settle(openEngine(host, OWNER, options));
  await server.fill(engine, ['first']);
  const { world, machine } = server;
  const untilFaultIs = (fault: DiskFault | undefined) => {
    return world.runUntil(() => engine.condition().diskFault === fault, NOTICED_WITHIN_MS);
  };
  const eventsOf = (name: string) => world.logLines().filter(({ event }) => event === name);
  return { server, world, host, engine, directory: machine.directory, untilFaultIs, eventsOf };
}

function isAccepted(server: TestServer, engine: Engine, key: string): Promise<boolean> {
  const write = async () => engine.write([put(key, `value of ${key}`)]).durable;
  return server.settle(write()).then(
    () => true,
    () => false,
  );
}

for (const fault of ['failing', 'read-only', 'frozen', 'no-descriptors'] as const) {
  test(`an idle engine notices the fault "${fault}" and its repair`, async () => {
    const { server, world, engine, directory, untilFaultIs, eventsOf } = await start();
    await world.runFor(6_000);
    equal(engine.condition().diskFault, undefined);
    directory.setFault(fault);
    await untilFaultIs(fault);
    await world.runFor(60_000);
    equal(engine.condition().diskFault, fault);
    // The open segment of the log needs no further descriptor.
    if (fault === 'no-descriptors') await server.fill(engine, ['during']);
    else throws(() => engine.write([put('during', 'x')]), { code: 'IO_ERROR' });
    equal(await server.settle(textAt(engine, 'first')), 'value of first');
    directory.setFault(undefined);
    await untilFaultIs(undefined);
    await server.fill(engine, ['after']);
    deepEqual([eventsOf('disk-fault').length, eventsOf('disk-fault-ended').length], [1, 1]);
  });
}

test('a write that hangs shows a frozen disk, and is durable after the thaw', async () => {
  const { server, engine, directory, untilFaultIs } = await start();
  directory.setFault('frozen');
  const { durable } = engine.write([put('held', 'x')]);
  await untilFaultIs('frozen');
  directory.setFault(undefined);
  await server.settle(durable);
  await untilFaultIs(undefined);
  equal(await server.settle(textAt(await server.restart(), 'held')), 'x');
});

test('a log that has met EIO is failing until the restart', async () => {
  const { server, world, engine, directory } = await start();
  directory.setFault('failing');
  await rejects(server.fill(engine, ['lost']), { code: 'LOG_POISONED' });
  directory.setFault(undefined);
  await world.runFor(60_000);
  const { diskFault, state } = engine.condition();
  deepEqual({ diskFault, state }, { diskFault: 'failing', state: 'poisoned' });
  equal((await server.restart()).condition().diskFault, undefined);
});

for (const name of [IDENTITY_NAME, segmentName(1)]) {
  test(`an engine that has lost the file ${name} acknowledges no more writes`, async () => {
    const { server, host, engine, untilFaultIs } = await start();
    await server.settle(host.disk.remove(name));
    await untilFaultIs('failing');
    throws(() => engine.write([put('k', 'x')]), /its data directory is gone/);
  });
}

test('a pause of the process, a slow disk and one failed probe are no faults', async () => {
  const { server, world, engine, directory, eventsOf } = await start();
  directory.setPace({ syncMs: 400 });
  for (let round = 0; round < 20; round++) {
    const { durable } = engine.write([put(`k${round}`, 'x')]);
    await world.runFor(50);
    server.machine.pause();
    await world.runFor(30_000);
    server.machine.resume();
    await server.settle(durable);
  }
  await server.fill(
    engine,
    Array.from({ length: 100 }, (_, index) => `busy${index}`),
  );
  directory.failNextSync(PROBE_NAME);
  await world.runFor(20_000);
  equal(directory.takeSyncFault(PROBE_NAME), false, 'a probe has met the failure');
  deepEqual(eventsOf('disk-fault'), []);
});

test('a probe whose steps each wait for a busy event loop shows no frozen disk', async (t) => {
  const { host, world, eventsOf } = await start();
  const open = host.disk.open.bind(host.disk);
  const lateOpen = t.mock.method(host.disk, 'open', async (name: string) => {
    await sleep(host.clock, 3_500);
    return await open(name);
  });
  await world.runFor(60_000);
  ok(lateOpen.mock.callCount() >= 10);
  deepEqual(eventsOf('disk-fault'), []);
});

test('repeated failures of reads are a fault, which ends with them', async () => {
  const { server, world, directory } = await start(TINY);
  const keys = Array.from({ length: 40 }, (_, index) => `k${index}`);
  await server.fill(await server.restart(TINY), keys);
  await world.runFor(5_000);
  const engine = await server.restart({ ...TINY, blockCacheBytes: 0 });
  // The failures must hit neither the opening of a table nor the first estimate of dead bytes.
  await server.settle(textAt(engine, 'k0'));
  await world.runFor(5_000);
  for (let count = 0; count < 3; count++) {
    equal(engine.condition().diskFault, undefined);
    directory.failNextRead();
    await rejects(async () => server.settle(textAt(engine, 'k0')), { code: 'IO_ERROR' });
    await world.runFor(1_100);
  }
  equal(engine.condition().diskFault, 'failing');
  await server.fill(engine, ['writes go on']);
  await world.runUntil(() => engine.condition().diskFault === undefined, NOTICED_WITHIN_MS);
});

for (const [why, fault, endsWithinMs] of [
  ['Worker initialization failure: EMFILE', 'no-descriptors', 2_000],
  ['Cannot read package config package.json: too many open files.', 'no-descriptors', 2_000],
  ['out of memory', 'failing', 61_000],
] as const) {
  test(`flushes that keep failing are a fault until one succeeds: ${why}`, async () => {
    const server = new TestServer();
    const host = server.machine.boot();
    let isFailing = true;
    const jobs: Jobs = {
      start(name, order) {
        const job = host.jobs.start(name, order);
        if (!isFailing) return job;
        const done = job.done.then(() => Promise.reject(new KvorumError('JOB_FAILED', why, '')));
        return { ...job, done };
      },
      close: () => host.jobs.close(),
    };
    const engine = await server.settle(openEngine({ ...host, jobs }, OWNER));
    await server.fill(engine, ['first']);
    engine.snapshot().release();
    await server.world.runFor(120_000);
    const { diskFault, state } = engine.condition();
    deepEqual({ diskFault, state }, { diskFault: fault, state: 'open' });
    isFailing = false;
    await server.world.runUntil(() => engine.condition().diskFault === undefined, endsWithinMs);
    equal(engine.stats().flushes, 1);
  });
}

for (const fault of ['read-only', 'no-descriptors', 'frozen'] as const) {
  test(`a busy engine outlasts the fault "${fault}", whenever it begins`, async () => {
    let rejected = 0;
    for (let seed = 1; seed <= 25; seed++) {
      const { server, world, host, engine, directory, untilFaultIs } = await start(TINY, seed);
      const acknowledged: string[] = [];
      host.clock.after(5 + (host.random.u32() % 30_000) / 1_000, () => {
        directory.setFault(fault);
        host.clock.after(8_000, () => directory.setFault(undefined));
      });
      for (let index = 0; index < 150; index++) {
        if (await isAccepted(server, engine, `k${index}`)) acknowledged.push(`k${index}`);
        else {
          rejected += 1;
          await world.runFor(500);
        }
      }
      await world.runFor(10_000);
      await untilFaultIs(undefined);
      await server.fill(engine, ['last']);
      const { damageFound, isDamaged } = engine.condition();
      deepEqual([damageFound, isDamaged, engine.stats().sealedMemtables <= 1], [0, false, true]);
      const restarted = await server.restart(TINY);
      for (const key of [...acknowledged, 'last']) {
        equal(await server.settle(textAt(restarted, key)), `value of ${key}`, `seed ${seed}`);
      }
    }
    ok(rejected > 0, 'the fault has reached the writes');
  });
}
