// BullMQ on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

import { deepEqual, equal } from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';

const WORKERS = 8;
const PRODUCERS = 8;
/** The pause of the role `keep-adding` leaves most of the processor time to the test. */
const PAUSE_MS = Number(process.env.JOB_PAUSE_MS ?? 40);
const [role, first, end] = process.argv.slice(2);
const connection = { url: process.env.REDIS_URL };

if (role === 'work') {
  const run = async ({ data }) => appendFileSync(process.env.DONE_FILE, `${data.number}\n`);
  const workers = Array.from({ length: WORKERS }, () => new Worker('numbers', run, { connection }));
  process.on('SIGTERM', () => Promise.all(workers.map((worker) => worker.close())));
} else if (role === 'add') {
  const queue = new Queue('numbers', { connection });
  let next = Number(first);
  const produce = async () => {
    while (next < Number(end)) await queue.add('note', { number: next++ });
  };
  await Promise.all(Array.from({ length: PRODUCERS }, produce));
  await queue.close();
} else if (role === 'keep-adding') await keepAdding();
else await runExample();

/** Adds jobs until SIGTERM, and then prints the number after that of the last job. */
async function keepAdding() {
  const queue = new Queue('numbers', { connection });
  let isStopped = false;
  process.on('SIGTERM', () => (isStopped = true));
  let next = Number(first);
  while (!isStopped) {
    await queue.add('note', { number: next++ });
    await sleep(PAUSE_MS);
  }
  await queue.close();
  process.stdout.write(`end ${next}\n`);
}

/** Uses results, delays, priorities, retries, flows, schedules and the removal of a queue. */
async function runExample() {
  const queue = new Queue('paint', { connection });
  const events = new QueueEvents('paint', { connection });
  const flows = new FlowProducer({ connection });
  await events.waitUntilReady();
  const add = (color, options) => queue.add('car', { color }, options);
  const jobs = [await add('gray', { priority: 9 }), await add('red', { priority: 1 })];
  const painted = [];
  const paint = async (job) => {
    if (job.data.color === 'gold' && job.attemptsMade === 0) throw new Error('out of paint');
    await job.updateProgress(50);
    painted.push(job.data.color);
    return job.name === 'car'
      ? job.data.color
      : Object.values(await job.getChildrenValues()).sort();
  };
  const worker = new Worker('paint', paint, { connection });
  jobs.push(await add('blue', { delay: 200 }), await add('gold', { attempts: 2, backoff: 50 }));
  const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
  deepEqual(results, ['gray', 'red', 'blue', 'gold']);
  equal(painted.indexOf('red') < painted.indexOf('gray'), true);
  const children = ['black', 'white'].map((color) => ({
    name: 'car',
    queueName: 'paint',
    data: { color },
  }));
  const { job: fleet } = await flows.add({ name: 'fleet', queueName: 'paint', data: {}, children });
  deepEqual(await fleet.waitUntilFinished(events), ['black', 'white']);
  deepEqual(await queue.getJobCounts('completed', 'failed'), { completed: 7, failed: 0 });
  const repeated = Promise.withResolvers();
  worker.on('completed', (job) => job.opts.repeat?.count === 2 && repeated.resolve());
  await queue.upsertJobScheduler('often', { every: 200 }, { name: 'car', data: { color: 'tan' } });
  await repeated.promise;
  equal(await queue.removeJobScheduler('often'), true);
  await worker.close();
  await queue.upsertJobScheduler('nightly', { pattern: '0 3 * * *' });
  equal((await queue.getJobSchedulers()).length, 1);
  await queue.obliterate({ force: true });
  deepEqual(await queue.getJobs(), []);
  await Promise.all([events, flows, queue].map((each) => each.close()));
}
