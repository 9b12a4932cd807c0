// A program for the admin machine of upgrade-page.release.test.ts. A cluster client, and standalone
// clients behind HAProxy, increment counters until the file `stop` exists. A request that fails, is
// lost or runs twice ends the program with an error.

import { equal } from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, Redis } from 'ioredis';

/** With this many keys and connections, every node is likely to serve both kinds of client. */
const COUNTERS = 8;
/** The pause leaves most of the processor time to the nodes. */
const PAUSE_MS = 20;

const password = readFileSync('cluster/password', 'utf8').trim();
const tls = { ca: readFileSync('cluster/ca.pem') };
const nodes = process.argv.slice(2).map((host) => ({ host, port: 7001 }));
const cluster = new Cluster(nodes, { redisOptions: { password, tls } });
const clients = Array.from({ length: COUNTERS }).flatMap(() => {
  return [cluster, new Redis({ host: '127.0.0.1', password, maxRetriesPerRequest: null })];
});
// Lost connections are expected, and commands report their own errors.
for (const client of new Set(clients)) client.on('error', () => undefined);

await Promise.all(clients.map((client, index) => client.set(`counter:${index}`, 0)));
writeFileSync('started', '');
const counts = await Promise.all(clients.map(countUntilStopped));
for (const client of clients) client.disconnect();
process.stdout.write(`${counts.reduce((sum, count) => sum + count)} increments`);

async function countUntilStopped(client: Cluster | Redis, index: number): Promise<number> {
  let count = 0;
  while (!existsSync('stop')) {
    count += 1;
    equal(await client.incr(`counter:${index}`), count);
    equal(await client.set(`plain:${index}`, count), 'OK');
    equal(await client.get(`plain:${index}`), String(count));
    await sleep(PAUSE_MS);
  }
  return count;
}
