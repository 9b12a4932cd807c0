// Tests keyspace and setting commands on real nodes: their output, their rights, files that
// disagree, and a restore. cluster/node/control/keyspaces/keyspaces.long.test.ts has the faults
// during a change.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { appendFile, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ClientsResponse } from '../../src/server/api/reports.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

const REBUILDING = 'kvorum_refilling_slots';
const CARTS = '[[keyspaces]]\nnumber = 20\nname = "carts"\n';

async function run(node: RunningNode, line: string, code = 0): Promise<string> {
  const result = await runKvorum([...line.split(' '), '--url', node.httpUrl]);
  equal(result.code, code, result.stderr);
  return result.stdout + result.stderr;
}

async function send(node: RunningNode, ...commands: string[]): Promise<string> {
  const redis = await node.connect(LONG_TIMEOUT);
  const replies: unknown[] = [];
  for (const command of commands) replies.push(await redis.send(...command.split(' ')));
  await redis.close();
  const last = replies.at(-1);
  return last instanceof ReplyError ? JSON.stringify(last) : String(last);
}

async function request(node: RunningNode, line: string, body?: object, authorization?: string) {
  const [method, path] = line.split(' ');
  const headers: Record<string, string> = authorization === undefined ? {} : { authorization };
  const response = await fetch(node.httpUrl + path, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  const json = (await response.json()) as { code?: string; number?: number; options?: object };
  return { ...json, status: response.status };
}

test('keyspaces and settings belong to the cluster', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t, configuration: CARTS });
  const [n1, n2, n3] = cluster.nodes as [RunningNode, RunningNode, RunningNode];

  await t.test('they change while a node is down, which follows after its start', async () => {
    // A new cluster tolerates a failure only after its nodes have compared their empty copies.
    for (const node of cluster.nodes) {
      await until('a rebuilt node', async () => (await metricsOf(node))(REBUILDING) === 0);
      await send(node, 'INCR started');
    }
    await cluster.kill(2);
    const created = await run(n1, 'keyspace create locks --consistency linearizable --ttl 1h');
    match(created, /^Created keyspace locks, number 16\./);
    equal(await send(n2, 'SELECT locks', 'SET job mine NX'), 'OK');
    match(await run(n2, 'settings set gossip loopback notify-keyspace-events KEA'), /command/);
    await cluster.restart(2);
    equal(await send(n3, 'SELECT 16', 'GET job'), 'mine');
    equal(await send(n3, 'CONFIG GET gossip'), 'gossip,loopback');
  });

  await t.test('fewer copies are planned, confirmed and awaited', async () => {
    await send(n1, 'SELECT carts', 'SET ann milk');
    const refused = await run(n1, 'keyspace alter carts --copies 1', 1);
    match(refused, /copies: 3 -> 1\n.*Plan: 16384 slots migrate.*would keep 1 of 3 copies/s);
    match(await run(n1, 'keyspace alter carts --copies 1 --force --wait'), /Done/);
    equal(await send(n3, 'SELECT carts', 'GET ann'), 'milk');
  });

  await t.test('a user without @admin changes nothing, and bad input is explained', async () => {
    await send(n1, 'ACL SETUSER app on >secret ~* +@all -@admin');
    const login = `Basic ${btoa('app:secret')}`;
    for (const line of [
      'POST /v1/keyspaces',
      'PATCH /v1/keyspaces/locks',
      'DELETE /v1/keyspaces/locks?confirm=locks',
      'PATCH /v1/settings',
    ]) {
      equal((await request(n1, line, { name: 'x' }, login)).status, 403, line);
    }
    for (const [line, body, status] of [
      ['POST /v1/keyspaces', { name: 'locks' }, 409],
      ['POST /v1/keyspaces', { name: '7up' }, 400],
      ['POST /v1/keyspaces', { name: 'x', copies: 3 }, 400],
      ['POST /v1/keyspaces', { name: 'x', merge: './unknown.ts' }, 400],
      ['PATCH /v1/keyspaces/locks', { r: 1 }, 400],
      ['DELETE /v1/keyspaces/locks?confirm=yes', undefined, 409],
      ['PATCH /v1/settings', { gossip: 'mars' }, 400],
    ] as const) {
      equal((await request(n1, line, body)).status, status, JSON.stringify(body));
    }
  });

  await t.test('HTTP routes follow SWAPDB', async () => {
    await send(n1, 'SET was zero', 'SELECT 1', 'SET was one', 'SELECT 5', 'SET was five');
    equal(await send(n2, 'SWAPDB 0 1'), 'OK');
    equal(await send(n3, 'SWAPDB 5 0'), 'OK');
    for (const [name, number, value] of [
      ['default', 0, 'five'],
      ['1', 1, 'zero'],
      ['5', 5, 'one'],
    ] as const) {
      const url = `${n1.httpUrl}/v1/keyspaces/${name}/keys/was`;
      equal(await (await fetch(url)).text(), value);
      equal((await request(n1, `GET /v1/keyspaces/${name}`)).number, number);
    }
    const headers = { authorization: 'Bearer any' };
    const response = await fetch(`${n1.httpUrl}/redis/get/was`, { headers });
    deepEqual(await response.json(), { result: 'five' });
    const redis = await n1.connect(LONG_TIMEOUT);
    await redis.send('CLIENT', 'SETNAME', 'swapped');
    const { clients } = (await (await fetch(`${n1.httpUrl}/v1/clients`)).json()) as ClientsResponse;
    await redis.close();
    equal(clients.find(({ clientName }) => clientName === 'swapped')?.keyspace, 0);
  });

  await t.test('all nodes restart with a file that disagrees', async () => {
    await appendFile(join(cluster.directory, 'kvorum.toml'), 'n = 2\n');
    await Promise.all([0, 1, 2].map((index) => cluster.kill(index)));
    await Promise.all([0, 1, 2].map((index) => cluster.restart(index)));
    await until('the warning', () => n2.log.includes('in the configuration is not read'));
    equal(await send(n2, 'SELECT carts', 'GET ann'), 'milk');
    equal(await send(n2, 'CONFIG GET notify-keyspace-events'), 'notify-keyspace-events,AKE');
  });

  await t.test('a restore into an empty cluster recreates them', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'kvorum-keyspaces-'));
    t.after(() => rm(directory, { recursive: true }));
    await send(n1, 'ACL SETUSER locker db=16');
    await run(n1, `backup ${directory}`);
    const [empty] = (await startCluster({ nodes: 1, owner: t })).nodes as [RunningNode];
    match(await run(empty, `restore ${directory}`), /settings: 2 written/);
    for (const name of ['locks', 'carts']) {
      const [was, is] = await Promise.all(
        [n1, empty].map(async (node) => {
          const { number, options } = await request(node, `GET /v1/keyspaces/${name}`);
          return { number, options };
        }),
      );
      deepEqual(is, was);
    }
    equal(await send(empty, 'GET was'), 'five');
    equal(await send(empty, 'SELECT 5', 'GET was'), 'one');
    equal(await send(empty, 'SELECT locks', 'GET job'), 'mine');
    await send(empty, 'ACL DELUSER locker', 'ACL SETUSER tenant db=16,30');
    match(await run(empty, 'keyspace drop locks --yes', 2), /tenant \(db=16,30\).*ACL DELUSER/s);
    await send(empty, 'ACL SETUSER tenant db=30');
    match(await run(empty, 'keyspace drop locks --yes'), /Dropped keyspace locks with 1 key/);
    match(await run(empty, 'keyspace create next --number 30'), /user tenant \(db=30\) has access/);
    await send(empty, 'ACL SETUSER tenant db=16');
    await until('the number is free', async () => {
      const { code } = await request(empty, 'POST /v1/keyspaces', { name: 'b', number: 16 });
      return code === 'CONFIRMATION_REQUIRED';
    });
    match(await run(empty, 'keyspace create b --number 16 --force'), /tenant \(db=16\) has access/);
    const again = await run(empty, `restore ${directory} --missing --with users,keyspaces`, 6);
    match(again, /locker.*db=16 would apply to the keyspace "b" instead of "locks"/);
    doesNotMatch(await send(empty, 'ACL USERS'), /locker/);
  });
});
