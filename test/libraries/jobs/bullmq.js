// BullMQ on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

import { deepEqual, equal } from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';

const [role, first, end] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(process.env.KVORUM_PORT) };

if (role === 'work') {
  const run = async ({ data }) => appendFileSync(process.env.DONE_FILE, `${data.number}\n`);
  const worker = new Worker('numbers', run, { connection });
  process.on('SIGTERM', () => worker.close());
} else if (role === 'add') {
  const queue = new Queue('numbers', { connection });
  for (let number = Number(first); number < Number(end); number++)
    await queue.add('note', { number });
  await queue.close();
} else await runExample();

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
  await worker.close();
  await queue.upsertJobScheduler('nightly', { pattern: '0 3 * * *' });
  equal((await queue.getJobSchedulers()).length, 1);
  await queue.obliterate({ force: true });
  deepEqual(await queue.getJobs(), []);
  await Promise.all([events, flows, queue].map((each) => each.close()));
}
