import { equal, ok, rejects } from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { getPriority, tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type JobsHost, jobsContract } from '../../../test/support/host/jobs.contract.ts';
import { requires } from '../../../test/support/tools.ts';
import { until } from '../../../test/support/until.ts';
import { hasCode } from '../errors.ts';
import { openNodeDisk } from './disk/node-disk.ts';
import { nodeClock } from './node-clock.ts';
import { nodeJobs } from './node-jobs.ts';

const MODULE = new URL('../../../test/support/host/test-job.ts', import.meta.url).href;
const MODULES = { test: MODULE, other: MODULE };

async function withJobs(body: (host: JobsHost) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-jobs-'));
  const jobs = nodeJobs({ directory, modules: MODULES });
  // Keep the process alive, because the clock's timers do not.
  const awake = setInterval(() => undefined, 1000);
  try {
    await body({ jobs, disk: await openNodeDisk(directory), clock: nodeClock() });
  } finally {
    clearInterval(awake);
    await jobs.close();
    await rm(directory, { recursive: true, force: true });
  }
}

jobsContract('node jobs', withJobs);

test('a thread that dies rejects its job, and the next job gets a new thread', () =>
  withJobs(async ({ jobs }) => {
    const next = { kind: 'echo', bytes: Buffer.from('a') };
    const [died, echo] = [jobs.start('test', { kind: 'die' }), jobs.start('test', next)];
    await rejects(died.done, (error) => {
      ok(hasCode(error, 'JOB_FAILED') && /"test" died: exit code 7/.test(error.message));
      return true;
    });
    ok(await echo.done);
  }));

test('a thread that is started in advance loads the modules before the first job', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-jobs-'));
  const marker = join(directory, 'loaded');
  const source = `import fs from 'node:fs'; fs.writeFileSync(${JSON.stringify(marker)}, '');`;
  const modules = { ...MODULES, marking: `data:text/javascript,${encodeURIComponent(source)}` };
  const jobs = nodeJobs({ directory, modules });
  t.after(() => jobs.close().then(() => rm(directory, { recursive: true })));
  jobs.startThread();
  await until('the module is loaded', () => existsSync(marker));
  ok(await jobs.start('test', { kind: 'echo', bytes: Buffer.from('a') }).done);
});

test('a foreign message of the thread is not taken for a result', () =>
  withJobs(async ({ jobs }) => {
    for (const message of [null, { name: 'test', kind: 'done' }]) {
      equal(await jobs.start('test', { kind: 'post', message }).done, 'posted');
    }
  }));

test('a module that cannot be loaded is a rejection, not a crash', () =>
  withJobs(async ({ jobs }) => {
    await rejects(jobs.start('unknown', {}).done);
    equal(await jobs.start('test', { kind: 'steps', file: 'a', steps: 1, bytes: 1 }).done, 'did 1');
  }));

test('a module that could not be loaded once is loaded again for the next job', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-jobs-'));
  const path = join(directory, 'job.mjs');
  const jobs = nodeJobs({ directory, modules: { late: pathToFileURL(path).href } });
  t.after(() => jobs.close().then(() => rm(directory, { recursive: true })));
  await writeFile(path, "throw new Error('too many open files');");
  await rejects(jobs.start('late', {}).done, /too many open files/);
  await writeFile(path, "export const runJob = async () => 'loaded';");
  equal(await jobs.start('late', {}).done, 'loaded');
});

test('a job does not create a data directory that has been removed', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-jobs-'));
  const jobs = nodeJobs({ directory, modules: MODULES });
  t.after(() => jobs.close());
  await rm(directory, { recursive: true });
  const order = { kind: 'steps', file: 'a', steps: 1, bytes: 1 };
  await rejects(jobs.start('test', order).done, { code: 'IO_ERROR' });
  equal(existsSync(directory), false);
});

test('the node keeps the directory lock while its jobs run', () =>
  withJobs(async ({ jobs, disk }) => {
    const lock = await disk.lock();
    await jobs.start('test', { kind: 'steps', file: 'a', steps: 1, bytes: 1 }).done;
    await rejects(disk.lock(), (error) => hasCode(error, 'DIRECTORY_LOCKED'));
    await lock.release();
  }));

test('the result of an aborted job is not mistaken for that of the next job', () =>
  withJobs(async ({ jobs }) => {
    // This first job starts the worker thread.
    await jobs.start('test', { kind: 'echo', bytes: Buffer.alloc(1) }).done;
    const memory = new Int32Array(new SharedArrayBuffer(4));
    const late = jobs.start('test', { kind: 'mark', memory: memory.buffer });
    // Block this thread while the result arrives.
    Atomics.wait(memory, 0, 0, 200);
    late.abort();
    const next = jobs.start('test', { kind: 'steps', file: 'a', steps: 1, bytes: 1 });
    await rejects(late.done, (error) => hasCode(error, 'JOB_FAILED'));
    equal(await next.done, 'did 1');
  }));

test('jobs run at a lower priority than the event loop', requires('linux'), () =>
  withJobs(async ({ jobs }) => {
    const before = getPriority();
    equal(await jobs.start('test', { kind: 'priority' }).done, Math.min(before + 5, 19));
    equal(getPriority(), before);
  }),
);
