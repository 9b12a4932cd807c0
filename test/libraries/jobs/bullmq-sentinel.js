// BullMQ as a Sentinel client, which runs a job for each line of its input. It uses the Redis ports
// as its sentinels, with a login. test/support/sentinel/sentinel-clients.ts describes its argument,
// input and output.

import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';

const { name, password, ports } = JSON.parse(process.argv[2]);
const sentinels = ports.map((port) => ({ host: '127.0.0.1', port }));
const options = { sentinels, name, password, sentinelPassword: password };
const connection = new Redis({ ...options, maxRetriesPerRequest: null });
const queue = new Queue('echo', { connection });
const worker = new Worker('echo', async ({ data }) => data, { connection });
// Each attempt to reach the dead master is reported as an error.
for (const emitter of [connection, queue, worker]) emitter.on('error', () => undefined);

for await (const line of createInterface({ input: process.stdin })) {
  const { id } = await queue.add(...line.split(' '));
  while ((await queue.getJobState(id)) !== 'completed') await sleep(50);
  while ((await queue.getWorkers()).length === 0) await sleep(50);
  console.log(connection.stream.remotePort, (await queue.getJob(id)).returnvalue);
}
await Promise.all([worker.close(), queue.close()]);
connection.disconnect();
