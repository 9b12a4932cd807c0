// The same command finishes a restore that was killed, or has failed, at any of its requests.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, beforeEach, test } from 'node:test';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const SECOND_KEYSPACE = /^POST \/v1\/keyspaces\/siblings\/loads\/\d+\/batches/;
const KEY_BY_KEY = /^POST \/v1\/keyspaces\/default\/copies/;
const KEYS = /^POST \/v1\/keyspaces\/\w+\/(copies|loads\/\d+\/batches)/;
const DEFINITIONS = /^POST \/v1\/definitions/;

let cluster: RunningCluster;

const first = () => cluster.nodes[0] as RunningNode;
const location = () => join(cluster.directory, 'backups');

before(async () => {
  cluster = await startCluster({ nodes: 3 });
  await send('FT.CREATE bikes PREFIX 1 bike: SCHEMA title TEXT');
  await send('MSET a saved b saved', 'SELECT 1', 'SET c saved', 'ACL SETUSER report on >x');
  for (const _ of [1, 2]) {
    const { code, stderr } = await runKvorum(['backup', location(), '--url', first().url]);
    equal(code, 0, stderr);
  }
});

beforeEach(() => send('FLUSHALL', 'ACL DELUSER report'));

after(() => cluster.stop());

/** Sends the commands on one connection, and returns the last reply as text. */
async function send(...lines: string[]): Promise<string> {
  const connection = await cluster.connect(0);
  let reply: unknown;
  for (const line of lines) reply = await connection.sendWords(line.split(' '));
  await connection.close();
  return String(reply);
}

async function restore(...flags: string[]): Promise<string> {
  const args = ['restore', location(), '--url', first().url, ...flags];
  const { code, stderr } = await runKvorum(args);
  equal(code, 0, stderr);
  return stderr;
}

async function assertRefused(...flags: string[]): Promise<void> {
  const args = ['restore', location(), '--url', first().url, ...flags];
  const { code, stderr } = await runKvorum(args);
  match(stderr, /the keyspace "\w+" has keys/);
  equal(code, 2);
}

async function readStatus(): Promise<string> {
  return (await runKvorum(['status', '--json', '--url', first().url])).stdout;
}

/** Starts a proxy that calls `intercept` instead of forwarding these requests. */
async function startProxy(fatal: RegExp, intercept: (response: ServerResponse) => void) {
  const proxy = createServer((incoming, outgoing) => {
    const { headers, method, url } = incoming;
    if (fatal.test(`${method} ${url}`)) return intercept(outgoing);
    const forwarded = request(`${first().httpUrl}${url}`, { method, headers }, (response) => {
      response.pipe(outgoing.writeHead(response.statusCode as number, response.headers));
    });
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  return { proxy, url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` };
}

/** Runs a restore through a proxy, which kills it instead of forwarding this request. */
async function killAt(fatal: RegExp, ...flags: string[]): Promise<void> {
  const { proxy, url } = await startProxy(fatal, () => child.kill('SIGKILL'));
  const args = [PROGRAM, 'restore', location(), '--url', url, ...flags];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  const [stderr, [, signal]] = await Promise.all([text(child.stderr), once(child, 'close')]);
  proxy.close().closeAllConnections();
  equal(signal, 'SIGKILL', stderr);
}

// The first two tests need a cluster in which no killed restore has left a load behind.

test('it withholds a key whose tombstone is purged, until --missing', async () => {
  await killAt(DEFINITIONS);
  await send('DEL a');
  match(await readStatus(), /"unfinished-restore".*kvorum restore --abandon default/s);
  await until('the tombstone is purged', async () => {
    const response = await fetch(`${first().httpUrl}/v1/restores/default`);
    const { doubtful } = (await response.json()) as { doubtful: string };
    return Buffer.from(doubtful, 'base64').some((byte) => byte !== 0);
  });
  const { code, stderr, stdout } = await runKvorum(['restore', location(), '--url', first().url]);
  match(stdout, /default: 0 keys written, 0 deleted, 1 left as they are, 1 withheld/);
  match(stderr, /1 keys of the backup are withheld.*--missing/);
  equal(code, 6);
  deepEqual([await send('EXISTS a'), await send('GET b')], ['0', 'saved']);
  doesNotMatch(await readStatus(), /a restore into/);
  await restore('--missing');
  equal(await send('MGET a b'), 'saved,saved');
});

test('a restore of single keys makes purges wait, and can be given up', async () => {
  await send('SET other own');
  await killAt(KEY_BY_KEY, '--missing', '--keyspace', 'default');
  match(await readStatus(), /"restoring"/);
  const abandon = () => runKvorum(['restore', '--abandon', 'default', '--url', first().url]);
  equal((await abandon()).code, 0);
  doesNotMatch(await readStatus(), /a restore into/);
  equal(await send('KEYS *'), 'other');
  match((await abandon()).stderr, /no restore into keyspace "default" is unfinished/);
});

test('it keeps the deletes and expiries of clients, also if it is interrupted twice', async () => {
  await killAt(SECOND_KEYSPACE);
  await send('DEL a', 'PEXPIRE b 1');
  await killAt(SECOND_KEYSPACE);
  await restore();
  deepEqual([await send('EXISTS a b'), await send('SELECT 1', 'GET c')], ['0', 'saved']);
});

test('it continues between two keyspaces, after writes and a crash of all nodes', async () => {
  await killAt(SECOND_KEYSPACE);
  deepEqual([await send('DBSIZE'), await send('SELECT 1', 'DBSIZE')], ['2', '0']);
  await send('SET a own', 'SELECT 1', 'SET d own');
  await Promise.all(cluster.nodes.map((_, index) => cluster.kill(index, 'SIGKILL')));
  await Promise.all(cluster.nodes.map((_, index) => cluster.restart(index)));
  await first().sees(3);
  await assertRefused('--backup', '1');
  match(await restore(), /Continuing an interrupted restore/);
  equal(await send('MGET a b'), 'own,saved');
  equal(await send('SELECT 1', 'MGET c d'), 'saved,own');
  await assertRefused();
});

test('it continues after the last key, and after a restore of single keys', async () => {
  await killAt(DEFINITIONS);
  await send('DEL a');
  await restore('--match', 'a');
  equal(await send('ACL USERS'), 'default');
  await restore('--with', 'users');
  deepEqual([await send('ACL USERS'), await send('FT._LIST')], ['default,report', 'bikes']);
});

test('a continuation with --replace or --missing still restores the indexes', async () => {
  await killAt(SECOND_KEYSPACE, '--replace');
  await killAt(DEFINITIONS, '--replace');
  equal(await send('FT._LIST'), '');
  await restore('--missing');
  equal(await send('FT._LIST'), 'bikes');
});

test('a flush or a restore with --missing ends an interrupted restore', async () => {
  await killAt(SECOND_KEYSPACE);
  await send('FLUSHDB', 'SET other own');
  await assertRefused();
  await send('FLUSHDB');
  await killAt(SECOND_KEYSPACE);
  await restore('--missing', '--keys-only');
  await assertRefused();
});

test('a node that has missed the end of a restore does not continue it', async () => {
  await killAt(SECOND_KEYSPACE);
  await cluster.kill(2);
  await first().sees(2);
  await restore();
  await cluster.restart(2);
  const returned = cluster.nodes[2] as RunningNode;
  await returned.sees(3);
  deepEqual(await (await fetch(`${returned.httpUrl}/v1/restores`)).json(), { sources: {} });
});

test('purges wait after a restore has failed, also if its load was refused', async () => {
  const run = (...args: string[]) => runKvorum([...args, '--url', first().url]);
  const directory = join(cluster.directory, 'failing');
  equal((await run('keyspace', 'create', 'jobs', '--number', '20')).code, 0);
  const linearizable = ['--number', '21', '--consistency', 'linearizable'];
  equal((await run('keyspace', 'create', 'ledger', ...linearizable)).code, 0);
  equal(await send('SELECT 20', 'SET a saved', 'SELECT 21', 'SET a saved'), 'OK');
  equal((await run('backup', directory)).code, 0);
  await send('SELECT 20', 'FLUSHDB', 'SELECT 21', 'FLUSHDB');
  // While a node is down, this tombstone stays, and the keyspace refuses a load.
  await cluster.kill(2);
  await first().sees(2);
  equal(await send('SELECT 21', 'SET other own', 'DEL other'), '1');
  const problem = JSON.stringify({ code: 'DISK_FULL', message: 'no room', fix: 'Add a disk.' });
  for (const name of ['jobs', 'ledger']) {
    const args = ['restore', directory, '--keyspace', name];
    const { proxy, url } = await startProxy(KEYS, (response) =>
      response.writeHead(507).end(problem),
    );
    const failed = await runKvorum([...args, '--url', url]);
    proxy.close().closeAllConnections();
    match(failed.stderr, /no room/);
    equal(/key by key.*has deleted keys/.test(failed.stderr), name === 'ledger', failed.stderr);
    match(await readStatus(), /"restoring"/);
    const repeated = await run(...args);
    match(repeated.stderr, /Continuing an interrupted restore/);
    // The flush of a linearizable keyspace leaves tombstones, whose slots are withheld.
    if (name === 'jobs') match(repeated.stdout, /1 keys written/, repeated.stderr);
    equal(/key by key/.test(repeated.stderr), name === 'ledger', repeated.stderr);
  }
  await cluster.restart(2);
  await first().sees(3);
});

test('a restore ends although its users lock the command out', async () => {
  const { httpUrl, url } = first();
  const withPassword = url.replace('//', '//default:secret@');
  const connection = await cluster.connect(0);
  await connection.send('SET', 'a', 'saved');
  equal(await connection.send('ACL', 'SETUSER', 'default', 'resetpass', '>secret'), 'OK');
  equal((await runKvorum(['backup', location(), '--url', withPassword])).code, 0);
  equal(await connection.send('ACL', 'SETUSER', 'default', 'nopass'), 'OK');
  await connection.close();
  await send('FLUSHALL');
  await killAt(DEFINITIONS, '--with', 'users');
  await restore('--replace', '--with', 'users');
  equal((await fetch(`${httpUrl}/v1/restores`)).status, 401);
  const headers = { authorization: 'Bearer secret' };
  deepEqual(await (await fetch(`${httpUrl}/v1/restores`, { headers })).json(), { sources: {} });
});
