// The worker thread for background jobs may die at any moment, usually because it runs out of
// memory. The result of a job may also be outdated when it arrives.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OWNER, put, scanAll, TestServer } from '../../../test/support/storage/test-engine.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Jobs } from '../../base/host/host.ts';
import type { CompactionJob } from './compaction/compaction-job.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';
import { tableName } from './table-entry.ts';

/** A memtable holds five writes. Every value is large. */
const TINY: EngineOptions = {
  memtableBytesMax: 600,
  tableBytesTarget: 2_000,
  largeValueBytes: 50,
  verifies: 'all',
};

/**
 * Wraps `jobs` so that the first two jobs of each kind write their files and then fail as if their
 * thread had died.
 */
function withDyingThread(jobs: Jobs): Jobs & { readonly deaths: Map<string, number> } {
  const deaths = new Map<string, number>();
  return {
    deaths,
    start(name, order) {
      const job = jobs.start(name, order);
      const before = deaths.get(name) ?? 0;
      if (before === 2) return job;
      deaths.set(name, before + 1);
      const done = job.done.then(() => {
        throw new KvorumError('JOB_FAILED', 'the thread died', 'Wait.');
      });
      return { ...job, done };
    },
    close: () => jobs.close(),
  };
}

test('a thread that dies leaves no files behind', async () => {
  const server = new TestServer();
  const host = server.machine.boot();
  const jobs = withDyingThread(host.jobs);
  const options = { ...TINY, scrubPeriodMs: Number.POSITIVE_INFINITY };
  const engine = await server.settle(openEngine({ ...host, jobs }, OWNER, options));
  for (let n = 0; n < 40; n++) {
    await server.settle(engine.write([put(`k${n % 30}`, `${n} `.repeat(40), n)]).durable);
    await server.world.runFor(500);
  }
  await server.world.runFor(60_000);
  deepEqual([jobs.deaths.get('flush'), jobs.deaths.get('compaction')], [2, 2]);
  const { compactions, tablesPerLevel, valueFiles } = engine.stats();
  ok(compactions > 0);
  const names = server.machine.directory.names();
  const countOf = (ending: string) => names.filter((name) => name.endsWith(ending)).length;
  equal(
    countOf('.kvtable'),
    tablesPerLevel.reduce((sum, count) => sum + count, 0),
  );
  equal(countOf('.kvvalues'), valueFiles);
  equal((await server.settle(scanAll(engine))).length, 40);
});

test('a compaction is discarded if an input becomes a suspect before it is installed', async () => {
  const server = new TestServer();
  const host = server.machine.boot();
  const { directory } = server.machine;
  const tableNames = () => directory.names().filter((name) => name.endsWith('.kvtable'));
  const release = Promise.withResolvers<void>();
  let finished: CompactionJob | undefined;
  const jobs: Jobs = {
    start(name, order) {
      const job = host.jobs.start(name, order);
      if (name !== 'compaction') return job;
      const done = job.done.then(async (result) => {
        finished ??= order as CompactionJob;
        await release.promise;
        return result;
      });
      return { ...job, done };
    },
    close: () => host.jobs.close(),
  };
  const options = { ...TINY, scrubPeriodMs: 2_000 };
  const engine = await server.settle(openEngine({ ...host, jobs }, OWNER, options));
  for (let n = 0; finished === undefined; n++) {
    await server.settle(engine.write([put(`k${n}`, `${n} `.repeat(40), n)]).durable);
    await server.world.runFor(100);
  }
  const input = tableName(finished.inputs[0]!.number);
  const output = tableName(finished.numbersFrom);
  ok(tableNames().includes(output));
  directory.flipBit(input, 30);
  await server.world.runUntil(() => engine.condition().isDamaged, 60_000);
  release.resolve();
  await server.world.runFor(5_000);
  deepEqual([tableNames().includes(input), tableNames().includes(output)], [true, false]);
  deepEqual([engine.stats().damaged[0]?.file, engine.stats().backgroundFailures], [input, 0]);
});
