// redlock: one of ten requests through two nodes gets the lock, which is available again after
// release.

import { equal } from 'node:assert/strict';
import { Redis } from 'ioredis';
import Redlock from 'redlock';
import { ports, unsupported } from './cluster.js';

const clients = ports.slice(0, 2).map((port) => new Redis(port));
const locks = clients.map((client) => new Redlock([client], { retryCount: 0 }));
const wanted = Array.from({ length: 10 }, (_, i) => locks[i % 2].acquire(['lock:job'], 30_000));
const answers = await Promise.allSettled(wanted);
const held = answers.filter(({ status }) => status === 'fulfilled').map(({ value }) => value);
if (held.length === 0) throw await causeOf(answers[0].reason);
equal(held.length, 1);
await held[0].extend(30_000);
await held[0].release();
await (await locks[1].acquire(['lock:job'], 1_000)).release();
const withCause = (promise) => promise.catch(async (error) => Promise.reject(await causeOf(error)));
const pair = ['lock:ann', 'lock:bob'];
equal(await withCause(locks[0].using(pair, 30_000, async () => 'held')), 'held');
const everyNode = ports.map((port) => new Redis(port));
await unsupported('a client for each node', /applied to: 0 of the 1/, () => {
  return withCause(new Redlock(everyNode, { retryCount: 0 }).acquire(['lock:all'], 30_000));
});
clients.push(...everyNode);
for (const client of clients) client.disconnect();

async function causeOf(error) {
  const [{ votesAgainst }] = await Promise.all(error.attempts);
  return [...votesAgainst.values()][0];
}
