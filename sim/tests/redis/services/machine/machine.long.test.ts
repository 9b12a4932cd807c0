// Tests that the processes n1 and n1~2 act as one server at the shared port of their machine.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, ReplyError, Value } from '../../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const SHARED = { port: 6_990, processId: 1 };
const s = await RedisScenario.begin({ server: { machine: SHARED } });
const { cluster, world } = s;
ok(await world.settle(cluster.join('n1~2')));
await world.runUntil(() => {
  const { placement, slotCounts } = cluster.topology;
  return placement.moving === undefined && slotCounts.every((count) => count > 0);
});
await world.runFor(2_000);

const connectShared = (name: string) => cluster.connect(name, SHARED.port);
const first = connectShared('n1');
const second = connectShared('n1~2');
/** A name stands for a connection to the own port of that process. */
const run = (to: RedisClient | string, line: string) => s.send(to, ...line.split(' '));

async function readInfo(to: RedisClient | string): Promise<Record<string, string>> {
  const lines = `${await run(to, 'INFO all')}`.split('\r\n');
  return Object.fromEntries(lines.map((line) => line.split(':')));
}

test('INFO adds up the processes, except at their own ports', async () => {
  for (let n = 0; n < 40; n++) await run(n % 4 === 0 ? first : second, `SET key${n} 1`);
  await world.runFor(500);
  const countKeys = async (to: RedisClient | string) => {
    return Number(/keys=(\d+)/.exec(`${(await readInfo(to)).db0}`)?.[1]);
  };
  const elsewhere = (await countKeys('n2')) + (await countKeys('n3'));
  equal((await countKeys('n1')) + (await countKeys('n1~2')), 40 - elsewhere);
  const own = await readInfo('n1');
  match(`${own.cmdstat_set}`, /^calls=10,/);
  await world.runFor(10);
  for (const client of [first, second]) {
    equal(await countKeys(client), 40 - elsewhere);
    const info = await readInfo(client);
    match(`${info.cmdstat_set}`, /^calls=40,/);
    deepEqual([info.connected_clients, info.tcp_port, info.run_id], ['2', '6990', own.run_id]);
    deepEqual(await run(client, 'CONFIG GET port'), ['port', '6990']);
  }
  deepEqual(await run(first, 'LATENCY HISTOGRAM set'), await run(second, 'LATENCY HISTOGRAM set'));
  for (const line of ['MULTI', 'CONFIG RESETSTAT', 'EXEC']) await run(first, line);
  equal((await readInfo(second)).cmdstat_set, undefined);
});

test('INFO counts a key or a channel once, whichever processes have it', async () => {
  const clients = ['n1', 'n1~2'].flatMap((name) => {
    return ['WATCH {t}a {t}b', 'BLPOP {t}c {t}d {t}e 100', 'SUBSCRIBE news'].map((line) => {
      const client = connectShared(name);
      client.send(...line.split(' ')).catch(() => undefined);
      return client;
    });
  });
  await world.runFor(2_000);
  const info = await readInfo(first);
  deepEqual([info.watching_clients, info.total_watched_keys], ['2', '2']);
  deepEqual([info.clients_in_timeout_table, info.total_blocking_keys], ['2', '3']);
  deepEqual([info.pubsub_clients, info.pubsub_channels], ['2', '1']);
  match(`${await run(clients[0] as RedisClient, 'CLIENT INFO')}`, / multi=-1 watch=2 /);
  for (const client of clients) client.close();
  await world.runFor(500);
  equal((await readInfo(first)).total_blocking_keys, '0');
});

test('the slow log has the newest commands of both processes, with consecutive ids', async () => {
  await run(first, 'CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 4');
  for (const [n, client] of [first, second, first, second].entries()) {
    await world.runFor(100);
    await run(client, `ECHO ${n}`);
  }
  await run('n2', 'CONFIG SET slowlog-log-slower-than -1');
  const entries = (await run(first, 'SLOWLOG GET -1')) as [number, number, number, string[]][];
  const oldestId = entries.at(-1)?.[0] ?? 0;
  const shown = entries.map(([id, , , words]) => `${id - oldestId} ${words.join(' ')}`);
  deepEqual(shown, ['3 ECHO 3', '2 ECHO 2', '1 ECHO 1', '0 ECHO 0']);
  deepEqual(await run(second, 'SLOWLOG GET -1'), entries);
  equal(await run(second, 'SLOWLOG LEN'), 4);
  await run(second, 'SLOWLOG RESET');
  equal(await run(first, 'SLOWLOG LEN'), 0);
});

test('LATENCY shows and resets the events of the other process', async () => {
  await run(first, 'CONFIG SET latency-monitor-threshold 500');
  cluster.server('n1~2')?.info.diagnostics.latency.offer([], 700);
  match(`${await run(first, 'LATENCY LATEST')}`, /^command,\d+,700,700$/);
  equal(await run(first, 'LATENCY RESET'), 1);
  deepEqual(await run(second, 'LATENCY LATEST'), []);
});

test('ACL LOG groups the same denial on both processes', async () => {
  await run(first, 'ACL SETUSER guest on nopass');
  for (const name of ['n1', 'n1~2']) (await s.connect(name, 'AUTH guest any', 'GET k')).close();
  const entries = (await run(first, 'ACL LOG')) as Value[][];
  deepEqual(
    entries.map((entry) => entry.slice(0, 2)),
    [['count', 2]],
  );
  equal((await readInfo(second)).acl_access_denied_cmd, '2');
  await run(first, 'ACL LOG RESET');
  deepEqual(await run(second, 'ACL LOG'), []);
});

test('CLIENT PAUSE holds the writes of both processes, and not of other machines', async () => {
  await run(first, 'CLIENT PAUSE 60000 WRITE');
  const write = second.send('SET', 'paused', 'second');
  await world.runFor(1_000);
  equal(await run('n2', 'SET paused other NX'), 'OK');
  await run(first, 'CLIENT UNPAUSE');
  await world.runFor(1_000);
  equal(await run('n2', 'GET paused'), 'second');
  equal(await write, 'OK');
});

test('MONITOR shows the commands of both processes, and ends with its connection', async () => {
  const monitor = connectShared('n1');
  await run(monitor, 'MONITOR');
  for (const [n, to] of [second, first, 'n2', second].entries()) {
    await run(to, `SET seen ${n}`);
    await world.runFor(700);
  }
  deepEqual(
    monitor.pushes.map((line) => /"(\d)"$/.exec(`${line}`)?.[1]),
    ['0', '1', '3'],
  );
  monitor.close();
  await world.runFor(100);
  await run(second, 'GET seen');
  await world.runFor(100);
  equal(cluster.server('n1~2')?.info.diagnostics.bypassesFastPath, false);
});

test('a cluster client at the shared port lists the connections of the machine', async () => {
  await s.connect('n2');
  await run(first, 'READONLY');
  deepEqual(`${await run(first, 'CLIENT LIST')}`.match(/(?<=laddr=)[^:]+/g), ['n1', 'n1~2']);
});

test('a silent process is left out of a report, and fails a change', async () => {
  world.node('n1~2').pause();
  const pause = connectShared('n1').send('CLIENT', 'PAUSE', 1, 'WRITE');
  const info = await readInfo(first);
  deepEqual([info.processes, info.processes_reporting], ['2', '1']);
  match(((await world.settle(pause)) as ReplyError).text, /n1~2 has not confirmed/);
});
