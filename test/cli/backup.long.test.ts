// Tests `kvorum backup` of a cluster that loses a node, and `kvorum restore` into a larger cluster,
// with real processes. sim/tests/tools/admin/backup/backup.long.test.ts tests how a restore treats
// existing data.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtemp, open, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import {
  type CommandResult,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';

const KEYS = isThorough ? 2_000 : 100;
const WRITE_PAUSE_MS = isThorough ? 10 : 50;
const DAY_MS = 86_400_000;
const SIBLINGS = '/v1/keyspaces/siblings/keys/cart';

test('a cluster is backed up while a node dies, and restored into a larger one', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
  t.after(() => rm(directory, { recursive: true }));
  const values = Array.from({ length: KEYS }, (_, i) => randomBytes(1 + (i % 300)));
  const expiresAt = Date.now() + DAY_MS;

  await t.test('backup', async (t) => {
    const cluster = await startCluster({ nodes: 3, owner: t });
    const [first] = cluster.nodes as [RunningNode];
    const redis = await cluster.connect(0, LONG_TIMEOUT);
    t.after(() => redis.close());
    const written = values.map((value, i) => {
      const expiry = i % 10 === 1 ? ['PXAT', String(expiresAt)] : [];
      return redis.send('SET', `key-${i}`, value, ...expiry);
    });
    ok((await Promise.all(written)).every((reply) => reply === 'OK'));
    for (let i = 0; i < KEYS; i += 10) equal(await redis.send('DEL', `key-${i}`), 1);
    await putSiblings(first, ['milk', 'tea']);

    const load = new Load(redis);
    const running = runKvorum(['backup', directory, '--json', '--url', first.httpUrl]);
    await cluster.kill(2);
    const report = jsonOf(await running);
    await load.end();
    deepEqual(
      report.keyspaces.map(({ name }: { name: string }) => name),
      ['default', 'siblings'],
    );
    ok(report.keyspaces[0].keys >= (KEYS * 9) / 10);

    await t.test('the next backup fetches only what has changed', async () => {
      const url = ['--url', (cluster.nodes[1] as RunningNode).httpUrl];
      jsonOf(await runKvorum(['backup', directory, '--json', ...url]));
      equal(await redis.send('SET', 'late', 'yes'), 'OK');
      const { number, fetched } = jsonOf(await runKvorum(['backup', directory, '--json', ...url]));
      equal(number, 3);
      ok(fetched.slots === 1 && fetched.bytes < 2_000, JSON.stringify(fetched));
    });
  });

  await t.test('restore', async (t) => {
    const cluster = await startCluster({ nodes: 4, owner: t });
    const [first, second] = cluster.nodes as [RunningNode, RunningNode];
    const url = ['--url', first.httpUrl];
    const [file = ''] = (await readdir(directory)).filter((name) => name.startsWith('slots-'));
    await flipByte(join(directory, file));
    const damaged = await runKvorum(['restore', directory, ...url]);
    equal(damaged.code, 1);
    match(damaged.stderr, new RegExp(`CORRUPTION: ${file}: `));
    await flipByte(join(directory, file));

    const { backup, keyspaces } = jsonOf(await runKvorum(['restore', directory, '--json', ...url]));
    deepEqual([backup, keyspaces[1]], [3, { name: 'siblings', written: 1, deleted: 0, left: 0 }]);
    const redis = await cluster.connect(3, LONG_TIMEOUT);
    t.after(() => redis.close());
    const found = await Promise.all(values.map((_, i) => redis.send('GET', `key-${i}`)));
    for (const [i, value] of values.entries()) {
      deepEqual(found[i], i % 10 === 0 ? null : value, `key-${i}`);
    }
    equal(await redis.send('PEXPIRETIME', 'key-1'), expiresAt);
    equal(String(await redis.send('GET', 'late')), 'yes');
    const cart = await fetch(`${second.httpUrl}${SIBLINGS}`);
    const { siblings } = (await cart.json()) as { siblings: { value: string }[] };
    deepEqual(siblings.map(({ value }) => value).sort(), ['milk', 'tea']);

    await t.test('existing keys are only overwritten with --replace', async () => {
      equal(await redis.send('SET', 'key-1', 'changed'), 'OK');
      const refused = await runKvorum(['restore', directory, ...url]);
      equal(refused.code, 2);
      match(refused.stderr, /the keyspace "default" has keys/);
      equal((await runKvorum(['restore', directory, '--missing', ...url])).code, 0);
      equal(String(await redis.send('GET', 'key-1')), 'changed');
      equal((await runKvorum(['restore', directory, '--replace', ...url])).code, 0);
      deepEqual(await redis.send('GET', 'key-1'), values[1]);
    });

    await t.test('a backup does not touch a foreign or unrelated directory', async () => {
      const names = await readdir(directory);
      const foreign = await runKvorum(['backup', directory, ...url]);
      match(foreign.stderr, /FOREIGN_DIRECTORY/);
      const wrong = await runKvorum(['backup', cluster.directory, ...url]);
      deepEqual([foreign.code, wrong.code], [1, 2]);
      deepEqual(await readdir(directory), names);
    });
  });
});

/** Writes keys sequentially until `end()` is called. */
class Load {
  #isStopped = false;
  readonly #done: Promise<void>;

  constructor(redis: RespConnection) {
    this.#done = this.#write(redis);
  }

  async #write(redis: RespConnection): Promise<void> {
    for (let i = 0; !this.#isStopped; i++) {
      await redis.send('SET', `load-${i % (KEYS / 4)}`, String(i));
      await sleep(WRITE_PAUSE_MS);
    }
  }

  async end(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }
}

async function putSiblings({ httpUrl }: RunningNode, values: readonly string[]): Promise<void> {
  const empty = await fetch(`${httpUrl}${SIBLINGS}`);
  const headers = { 'x-kvorum-context': String(empty.headers.get('x-kvorum-context')) };
  for (const body of values) {
    const put = await fetch(`${httpUrl}${SIBLINGS}`, { method: 'PUT', body, headers });
    equal(put.status, 204);
  }
}

function jsonOf({ code, stdout, stderr }: CommandResult) {
  equal(code, 0, stderr);
  // A run that takes long reports its progress.
  equal(stderr.replaceAll(/^(backup|restore): \d.*\n/gm, ''), '');
  return JSON.parse(stdout);
}

async function flipByte(path: string): Promise<void> {
  const file = await open(path, 'r+');
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, 1_000);
  await file.write(Buffer.from([(buffer[0] as number) ^ 1]), 0, 1, 1_000);
  await file.close();
}
