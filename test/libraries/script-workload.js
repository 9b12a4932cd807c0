// Makes BullMQ, Redlock, redis-semaphore and two rate limiters send their scripts to the port in
// the first argument. test/cluster/library-scripts.release.test.ts records and replays what they
// send.

import { FlowProducer, Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { Mutex, Semaphore } from 'redis-semaphore';
import Redlock from 'redlock';

const connection = { host: '127.0.0.1', port: Number(process.argv[2]) };
const HOUR_MS = 3_600_000;

const queue = new Queue('mail', { connection });
const flows = new FlowProducer({ connection });
const limiter = { max: 1_000, duration: HOUR_MS };
const worker = new Worker('mail', null, { connection, limiter, lockDuration: HOUR_MS });
await queue.add('plain', { to: 'änn', list: [1, 2.5] }, { removeOnComplete: { count: 2 } });
await queue.add('urgent', {}, { priority: 3, attempts: 2 });
await queue.addBulk([1, 2, 3].map((n) => ({ name: 'bulk', data: { n }, opts: { lifo: n > 1 } })));
for (const _ of [1, 2]) await queue.add('once', {}, { deduplication: { id: 'once' } });
const delayed = await queue.add('later', {}, { delay: HOUR_MS });
await delayed.changeDelay(2 * HOUR_MS);
await delayed.promote();
await delayed.changePriority({ priority: 1 });
await delayed.updateData({ changed: true });
await queue.upsertJobScheduler('hourly', { every: HOUR_MS });
const children = ['a', 'b'].map((name) => ({ name, queueName: 'mail' }));
await flows.add({ name: 'parent', queueName: 'mail', children });
await queue.pause();
await queue.resume();
for (let count = 0; count < 30; count++) {
  const job = await worker.getNextJob('token', { block: false });
  if (job === undefined || job === null) break;
  await job.updateProgress(50);
  await job.log('working');
  await job.extendLock('token', HOUR_MS);
  await job.getState();
  if (job.name === 'urgent') await job.moveToFailed(new Error('no'), 'token', false);
  else await job.moveToCompleted({ count }, 'token', false);
}
await queue.getJobCounts();
await queue.getJobs(['completed', 'failed']);
await queue.retryJobs();
await queue.removeJobScheduler('hourly');
await queue.clean(0, 2, 'completed');
await (await queue.add('removed', {})).remove();
await queue.drain();
await Promise.all([worker, flows, queue].map((each) => each.close()));

const client = new Redis(connection);
const redlock = new Redlock([client], { retryCount: 0 });
const lock = await redlock.acquire(['lock:a', 'lock:b'], HOUR_MS);
await redlock.acquire(['lock:b'], HOUR_MS).catch(() => undefined);
await (await lock.extend(HOUR_MS)).release();

for (const each of [new Mutex(client, 'mutex'), new Semaphore(client, 'semaphore', 2)]) {
  await each.acquire();
  await each.release();
}

const flexible = new RateLimiterRedis({ storeClient: client, points: 3, duration: 3_600 });
const store = new RedisStore({ sendCommand: (...words) => client.call(...words) });
await store.init({ windowMs: HOUR_MS });
for (let count = 0; count < 5; count++) {
  await flexible.consume('ann').catch(() => undefined);
  await store.increment('ann');
  await store.get('ann');
}
client.disconnect();
