// Tests what a backup contains besides keys, how a restore reports what it cannot restore, and
// which backups `--keep` removes. Uses two real single-node clusters.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { chmod, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { DirectoryStore } from '../../src/tools/admin/backup/directory-store.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { startFailingNode, startRedirectingNode } from '../support/misleading-nodes.ts';
import { forwardPort } from '../support/network/port-forward.ts';

const CARTS = '[[keyspaces]]\nnumber = 20\nname = "carts"\nn = 1\n';
/** The library contains invalid UTF-8, as does the user's key pattern. */
const LIBRARY = Buffer.from(
  '#!lua name=shop\nredis.register_function("price", function() return "\xe4" end)',
  'latin1',
);
const PATTERN = Buffer.from('~cart:\xe4*', 'latin1');
const LOGIN = { KVORUM_PASSWORD: 'secret' };

function run(node: RunningNode, ...args: string[]) {
  return runKvorum([...args, '--url', node.httpUrl]);
}

async function succeed(node: RunningNode, ...args: string[]) {
  const result = await run(node, ...args);
  equal(result.code, 0, result.stderr);
  return result;
}

async function editManifest(path: string, edit: (manifest: Record<string, unknown>) => object) {
  await writeFile(path, JSON.stringify(edit(JSON.parse(await readFile(path, 'utf8')))));
}

async function putSiblings({ httpUrl }: RunningNode, values: readonly string[]): Promise<void> {
  const url = `${httpUrl}/v1/keyspaces/carts/keys/ann`;
  const headers = {
    'x-kvorum-context': String((await fetch(url)).headers.get('x-kvorum-context')),
  };
  for (const body of values)
    equal((await fetch(url, { method: 'PUT', body, headers })).status, 204);
}

test('collections of all sizes are backed up and restored', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
  t.after(() => rm(directory, { recursive: true }));
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [node, redis] = [cluster.nodes[0] as RunningNode, await cluster.connect(0, LONG_TIMEOUT)];
  t.after(() => redis.close());
  const jobs = Array.from({ length: 3_000 }, (_, at) => String(at).padEnd(1_000, '.'));
  await redis.send('RPUSH', 'jobs', ...jobs);
  await redis.send('HSET', 'user', 'name', 'Ann');
  equal(JSON.parse((await succeed(node, 'backup', directory, '--json')).stdout).fetched.keys, 2);
  equal(JSON.parse((await succeed(node, 'backup', directory, '--json')).stdout).fetched.keys, 0);
  const unchanged = await succeed(node, 'restore', directory, '--replace');
  match(unchanged.stdout, /0 keys written, 0 deleted, 2 left as they are/);
  const writer = await new DirectoryStore(directory).lock();
  const refused = await runKvorum(['backup', directory, '--url', node.httpUrl]);
  await writer.release();
  match(refused.stderr, /DIRECTORY_LOCKED: .* by process \d+\n.*Wait for the other backup/);
  await redis.send('LPOP', 'jobs', '10');
  await redis.send('DEL', 'user');
  match((await succeed(node, 'restore', directory, '--replace')).stdout, /2 keys written/);
  equal(String(await redis.send('LRANGE', 'jobs', '0', '-1')), jobs.join());
  equal(String(await redis.send('HGETALL', 'user')), 'name,Ann');
});

test('a backup is restored into another cluster', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
  t.after(() => rm(directory, { recursive: true }));
  const start = async (configuration: string) => {
    const cluster = await startCluster({ nodes: 1, owner: t, configuration });
    const redis = await cluster.connect(0, LONG_TIMEOUT);
    t.after(() => redis.close());
    return [cluster.nodes[0] as RunningNode, redis] as const;
  };
  const [[source, from], [target, to]] = await Promise.all([
    start(`${CARTS}conflict-rule = "siblings"\n`),
    start(CARTS),
  ]);
  equal(await from.send('SET', 'order', 'paid'), 'OK');
  await putSiblings(source, ['milk', 'tea', 'salt']);
  equal(
    await from.send('ACL', 'SETUSER', 'shop', 'on', '>secret', PATTERN, '+get', '(~x +set)'),
    'OK',
  );
  equal(String(await from.send('FUNCTION', 'LOAD', LIBRARY)), 'shop');
  const manifest = (number: number) => join(directory, `backup-000${number}.json`);
  const backups = async () => (await readdir(directory)).filter((name) => /^backup-/.test(name));

  await t.test('a backup is private and prints no password hash', async () => {
    await chmod(directory, 0o755);
    const { stdout } = await succeed(source, 'backup', directory, '--json');
    deepEqual([JSON.parse(stdout).users, JSON.parse(stdout).libraries], [['shop'], ['shop']]);
    doesNotMatch(stdout, /#/);
    for (const name of ['.', ...(await readdir(directory))]) {
      equal((await stat(join(directory, name))).mode & 0o077, 0, name);
    }
  });

  await t.test('a failover sends no credentials to a node of another cluster', async (t) => {
    const other = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
    t.after(() => rm(other, { recursive: true }));
    const foreign = await forwardPort(t, `127.0.0.1:${target.httpPort}`);
    const own = await forwardPort(t, `127.0.0.1:${source.httpPort}`);
    const failing = await startFailingNode(t, source, [foreign.address, own.address]);
    const { code, stderr } = await runKvorum(['backup', other, '--url', failing], { env: LOGIN });
    equal(code, 0, stderr);
    match(foreign.sent(), /KV\.CLUSTER/);
    doesNotMatch(foreign.sent(), /auth/i);
    match(own.sent(), /authorization: Basic/i);
  });

  await t.test('a redirection sends no credentials to a node of another cluster', async (t) => {
    const uuid = String(await from.send('KV.CLUSTER'));
    const getThrough = async (node: RunningNode) => {
      const forward = await forwardPort(t, node.address);
      const url = await startRedirectingNode(t, uuid, forward.address);
      const result = await runKvorum(['get', 'order', '--url', url], { env: LOGIN });
      return { ...result, sent: forward.sent() };
    };
    const [own, foreign] = await Promise.all([getThrough(source), getThrough(target)]);
    equal(own.stdout, 'paid\n', own.stderr);
    match(foreign.stderr, /does not lead to this cluster/);
    doesNotMatch(foreign.sent, /auth/i);
  });

  await t.test('a refused restore creates no keyspace', async (t) => {
    const other = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
    t.after(() => rm(other, { recursive: true }));
    const sendIn2 = async (redis: RespConnection, ...words: string[]) => {
      const commands = [['SELECT', '2'], words, ['SELECT', '0']];
      return (await Promise.all(commands.map((each) => redis.send(...each))))[1];
    };
    const keyspaces = (node: RunningNode, method = 'GET', path = '', body?: object) =>
      fetch(`${node.httpUrl}/v1/keyspaces${path}`, { method, body: JSON.stringify(body) });
    for (const status of [201, 200]) {
      equal((await keyspaces(source, 'POST', '', { name: 'notes', number: 2 })).status, status);
    }
    await sendIn2(from, 'SET', 'note', 'saved');
    await succeed(source, 'backup', other);
    match((await run(target, 'restore', other)).stderr, /lose 2 siblings.*Nothing was changed/s);
    equal((await keyspaces(target, 'GET', '/notes')).status, 404);

    await sendIn2(to, 'SET', 'mine', 'kept');
    const { stdout } = await succeed(target, 'restore', other, '--keyspace', 'notes', '--replace');
    match(stdout, /defined as number 16\n.*database 2 has keys/);
    equal(String(await sendIn2(to, 'GET', 'mine')), 'kept');
    await sendIn2(to, 'DEL', 'mine');
    for (const node of [source, target]) await keyspaces(node, 'DELETE', '/notes?confirm=notes');
  });

  await t.test('siblings are not dropped without --drop-siblings', async () => {
    const { code, stderr } = await run(target, 'restore', directory);
    equal(code, 2);
    match(stderr, /"carts" has the conflict rule latest.* 2 siblings of 1 keys \(ann\)/);
    equal(await to.send('GET', 'order'), null);
  });

  await t.test('users and functions are restored, and omissions are listed', async () => {
    equal(await to.send('ACL', 'SETUSER', 'shop', 'off'), 'OK');
    const { code, stdout, stderr } = await run(target, 'restore', directory, '--drop-siblings');
    equal(code, 6);
    match(stdout, /carts: 1 keys written.* dropped 2 siblings/);
    match(
      stderr,
      /2 definitions were skipped:\n {2}user shop .*\n {2}keyspace carts \(conflict-rule/,
    );
    deepEqual(await to.send('FCALL', 'price', '0'), Buffer.of(0xe4));
    const again = await run(
      target,
      'restore',
      directory,
      '--drop-siblings',
      '--replace',
      '--with',
      'all',
    );
    match(again.stdout, /users: 1 written \(shop\).*\nfunction libraries: 0 written, 1 identical/);
    deepEqual(await to.send('ACL', 'LIST'), await from.send('ACL', 'LIST'));
    const headers = { authorization: `Basic ${btoa('shop:secret')}` };
    equal((await fetch(`${target.httpUrl}/v1/definitions`, { headers })).status, 403);
  });

  await t.test('modified definitions are reported as corruption', async () => {
    const text = await readFile(manifest(1), 'utf8');
    await writeFile(manifest(1), text.replace('+get', '+del'));
    match((await run(target, 'restore', directory, '--check')).stderr, /CORRUPTION: backup-0001/);
    await writeFile(manifest(1), text);
  });

  await t.test('an incremental backup does not reuse a corrupt file', async () => {
    await writeFile(join(directory, 'slots-000001.kvslots'), 'rotten');
    match((await succeed(source, 'backup', directory, '--keep', '1')).stderr, /fetched again/);
    deepEqual(await backups(), ['backup-0002.json']);
  });

  await t.test(
    '--keep spares an old-format backup unless it is provably from this cluster',
    async () => {
      const { clusterId } = (await (await fetch(`${target.httpUrl}/v1/status`)).json()) as {
        clusterId: string;
      };
      // The manifest of build 967a4e78, from a cluster with the same configuration as the target.
      const asPrevious = (id: unknown) => (all: Record<string, unknown>) => {
        const { format, number, release, begunAt, endedAt, keyspaces, files } = all;
        return {
          format,
          number,
          clusterId: id ?? all.clusterId,
          release,
          begunAt,
          endedAt,
          keyspaces,
          files: (files as object[]).map((file) => ({ ...file, neededRelease: undefined })),
        };
      };
      await editManifest(manifest(2), asPrevious(undefined));
      await succeed(source, 'backup', directory, '--keep', '1');
      deepEqual(await backups(), ['backup-0003.json']);

      await editManifest(manifest(3), asPrevious(clusterId));
      const { stderr } = await succeed(target, 'backup', directory, '--keep', '1');
      match(stderr, /did not remove backup 3, which may be of another cluster/);
      equal(await to.send('DEL', 'order'), 1);
      const only = ['--backup', '3', '--keyspace', 'default', '--missing'];
      match((await succeed(target, 'restore', directory, ...only)).stderr, /has keys only/);
      equal(String(await to.send('GET', 'order')), 'paid');

      await succeed(target, 'backup', directory, '--keep', '1', '--adopt');
      deepEqual(await backups(), ['backup-0005.json']);
    },
  );

  await t.test("a restore reports changing the default user's password", async () => {
    const other = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
    t.after(() => rm(other, { recursive: true }));
    equal(await from.send('ACL', 'SETUSER', 'default', '>former'), 'OK');
    const url = source.httpUrl.replace('//', '//default:former@');
    equal((await runKvorum(['backup', other, '--url', url])).code, 0);
    const { stdout } = await run(
      target,
      'restore',
      other,
      '--missing',
      '--drop-siblings',
      '--with',
      'users',
    );
    match(stdout, /the user default has the passwords .* of the backup.*lock-out/);
    equal((await fetch(`${target.httpUrl}/v1/definitions`)).status, 401);
  });
});
