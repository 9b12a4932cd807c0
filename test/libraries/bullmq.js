// bullmq: a job added by one process is run by another process.

import { equal } from 'node:assert/strict';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { ports } from './cluster.js';

const [adding, working] = ports.slice(0, 2).map((port) => ({ host: '127.0.0.1', port }));
const queue = new Queue('mail', { connection: adding });
queue.on('error', () => undefined);
const job = await queue.add('welcome', { to: 'ann' });
const events = new QueueEvents('mail', { connection: adding });
const worker = new Worker('mail', async ({ data }) => `sent to ${data.to}`, {
  connection: working,
});
equal(await job.waitUntilFinished(events), 'sent to ann');
await Promise.all([worker, events, queue].map((each) => each.close()));
