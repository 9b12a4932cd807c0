// Contract tests for Jobs; disk.contract.ts describes how they are registered. The job is
// test-job.ts, under the names "test" and "other".

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../src/base/errors.ts';
import { type Clock, type Disk, type Jobs, sleep } from '../../../src/base/host/host.ts';
import type { TestRequest } from './test-job.ts';

export interface JobsHost {
  readonly jobs: Jobs;
  readonly disk: Disk;
  readonly clock: Clock;
}

export type WithJobs = (body: (host: JobsHost) => Promise<void>) => Promise<void>;

export function jobsContract(kind: string, withJobs: WithJobs): void {
  for (const [guarantee, body] of Object.entries(guarantees)) {
    test(`${kind}: ${guarantee}`, () => withJobs(body));
  }
}

const STEPS: TestRequest = { kind: 'steps', file: 'a', steps: 10, bytes: 1000 };

const guarantees: Record<string, (host: JobsHost) => Promise<void>> = {
  'requests and results are copied, and Buffers become byte arrays': async ({ jobs }) => {
    const bytes = Buffer.from('hello');
    const job = jobs.start('test', { kind: 'echo', bytes });
    bytes.fill(0);
    const result = (await job.done) as { isBuffer: boolean; bytes: Uint8Array };
    deepEqual(result, { isBuffer: false, bytes: new Uint8Array(Buffer.from('hello')) });
    ok(!Buffer.isBuffer(result.bytes));
  },

  'a job works on the directory of the node': async ({ jobs, disk }) => {
    equal(await jobs.start('test', STEPS).done, 'did 10');
    const file = await disk.open('a');
    equal(file.size(), 10);
    await file.close();
  },

  'a SharedArrayBuffer is shared with the job thread': async ({ jobs }) => {
    const memory = new SharedArrayBuffer(4);
    await jobs.start('test', { kind: 'mark', memory }).done;
    deepEqual(new Uint8Array(memory), new Uint8Array([1, 0, 0, 0]));
  },

  'jobs with the same name run sequentially, in start order': async ({ jobs, disk }) => {
    const ended: string[] = [];
    const runs = ['a', 'b', 'c'].map(async (file) => {
      await jobs.start('test', { ...STEPS, file }).done;
      ended.push(file);
    });
    await Promise.all(runs);
    deepEqual(ended, ['a', 'b', 'c']);
    deepEqual(await disk.list(), ['a', 'b', 'c']);
  },

  'jobs with different names run concurrently': async ({ jobs }) => {
    const paused = jobs.start('test', STEPS);
    paused.setPace(0);
    equal(await jobs.start('other', { ...STEPS, file: 'b' }).done, 'did 10');
    paused.cancel();
    equal(await paused.done, 'cancelled after 1');
  },

  'a failure keeps its code and fix, a bug its message; the next job runs': async ({ jobs }) => {
    await rejects(jobs.start('test', { kind: 'fail' }).done, (error) => {
      ok(hasCode(error, 'DISK_FULL'));
      return error.message === 'no space left for a' && error.fix === 'Free some.';
    });
    await rejects(jobs.start('test', { kind: 'bug' }).done, /assertion failed: a test/);
    equal(await jobs.start('test', STEPS).done, 'did 10');
  },

  'a job keeps to its rate limit': async ({ jobs, clock }) => {
    // This first job starts the worker thread.
    await jobs.start('test', { kind: 'echo', bytes: Buffer.alloc(1) }).done;
    const fromMs = clock.monotonicMs();
    const job = jobs.start('test', STEPS);
    job.setPace(50_000);
    equal(await job.done, 'did 10');
    const ms = clock.monotonicMs() - fromMs;
    ok(ms >= 150, `10,000 bytes at 50,000 a second took ${ms} ms`);
  },

  'a paused job continues only once it is resumed': async ({ jobs, clock }) => {
    const job = jobs.start('test', STEPS);
    job.setPace(0);
    let isDone = false;
    void job.done.then(() => {
      isDone = true;
    });
    await sleep(clock, 300);
    equal(isDone, false);
    job.setPace(Number.POSITIVE_INFINITY);
    equal(await job.done, 'did 10');
  },

  'a cancelled job cleans up and reports it, even while paused': async ({ jobs, clock }) => {
    // This first job starts the worker thread.
    await jobs.start('test', { kind: 'echo', bytes: Buffer.alloc(1) }).done;
    const job = jobs.start('test', STEPS);
    job.setPace(0);
    await sleep(clock, 300);
    job.cancel();
    job.cancel();
    equal(await job.done, 'cancelled after 1');
    job.setPace(1);
    job.cancel();
  },

  'an aborted job fails even if it hangs, and the next queued job runs': async ({ jobs }) => {
    const hanging = jobs.start('test', { kind: 'hang' });
    const [waiting, next] = [jobs.start('test', STEPS), jobs.start('test', STEPS)];
    waiting.abort();
    hanging.abort();
    hanging.abort();
    const isFailed = (error: unknown) => hasCode(error, 'JOB_FAILED');
    await Promise.all([rejects(hanging.done, isFailed), rejects(waiting.done, isFailed)]);
    equal(await next.done, 'did 10');
    next.abort();
    equal(await next.done, 'did 10');
  },

  'after close() jobs reject with CLOSED, including running jobs': async ({ jobs }) => {
    const job = jobs.start('test', STEPS);
    job.setPace(0);
    const later = jobs.start('test', STEPS);
    const isClosed = (error: unknown) => hasCode(error, 'CLOSED');
    const rejections = [rejects(job.done, isClosed), rejects(later.done, isClosed)];
    await jobs.close();
    await jobs.close();
    await Promise.all([...rejections, rejects(jobs.start('test', STEPS).done, isClosed)]);
  },
};
