// Tests which keys `kvorum restore` changes in a cluster that has data: against a model, and
// through the options of the command line. cluster/keyspace/restore/restore-expiries.long.test.ts
// has the races.

import { deepEqual, doesNotMatch, equal, match, ok, rejects } from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { SimRandom } from '../../sim/world/sim-random.ts';
import { BackupSeries } from '../../src/tools/admin/backup/backup-run.ts';
import { ClusterCopies } from '../../src/tools/admin/backup/cluster-copies.ts';
import { DirectoryStore } from '../../src/tools/admin/backup/directory-store.ts';
import { Progress } from '../../src/tools/admin/progress.ts';
import {
  findSavedKeyspace,
  hasAnySelectedKey,
  planRestore,
  type RestoreRequest,
} from '../../src/tools/admin/restore/restore-plan.ts';
import { restoreKeys } from '../../src/tools/admin/restore/restore-run.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { isThorough, seedsFrom } from '../support/inputs/test-repeats.ts';
import { until } from '../support/until.ts';
import {
  type Contents,
  LINEARIZABLE_DATABASE,
  RestoreModel,
  readContents,
  type Send,
} from './restore-model.ts';

const LOCKS = `[[keyspaces]]
number = ${LINEARIZABLE_DATABASE}
name = "locks"
consistency = "linearizable"
`;
/** The keys that expire usually outlive the backup. */
const LIFETIME_MS = 1_500;
/** Globs, with the regular expressions that select the same names in Contents. */
const PATTERNS = new Map([
  ['*a:*', /a:/],
  ['{t}b:*', / \{t\}b:/],
  ['*:[0-2]', /:[0-2]$/],
  ['?:[^1]', / .:[^1]$/],
  ['{t}a:3', / \{t\}a:3$/],
]);

type Site = Awaited<ReturnType<typeof openSite>>;

async function openSite(t: TestContext) {
  const running = await startCluster({ nodes: 1, owner: t, configuration: LOCKS });
  const { httpUrl } = running.nodes[0] as RunningNode;
  const cluster = await ClusterCopies.open({ url: httpUrl, timeout: '60s' });
  const store = new DirectoryStore(join(running.directory, 'backups'));
  const connections = new Map<number, Promise<RespConnection>>();
  const connect = async (database: number) => {
    const connection = await running.connect(0, LONG_TIMEOUT);
    t.after(() => connection.close());
    equal(await connection.send('SELECT', database), 'OK');
    return connection;
  };
  const send: Send = async (database, ...words) => {
    const connecting = connections.get(database) ?? connect(database);
    connections.set(database, connecting);
    const reply = await (await connecting).send(...words);
    if (reply instanceof ReplyError) throw new Error(`${words[0]}: ${reply.text}`);
    return reply;
  };
  /** Makes a backup, and returns the request that replaces all keys with it. */
  const backUp = async (wantsSnapshot = true): Promise<RestoreRequest> => {
    const writer = await store.lock();
    const progress = new Progress('backup', { isForTerminals: true });
    const series = new BackupSeries({ store, writer, progress, wantsSnapshot });
    const manifest = await series.backUp(cluster).finally(() => writer.release());
    return { store, manifest, cluster, extent: 'all' };
  };
  const restore = async (line: string, expectedCode = 0) => {
    const result = await runKvorum([
      'restore',
      store.location,
      '--url',
      httpUrl,
      ...line.split(' '),
    ]);
    equal(result.code, expectedCode, result.stderr);
    return result;
  };
  return { backUp, cluster, httpUrl, restore, send };
}

/** Returns the keyspaces in which the restore has written or deleted keys. */
async function runRestore(request: RestoreRequest) {
  const keyspaces = await restoreKeys(await planRestore(request));
  return keyspaces
    .filter(({ written, deleted }) => written + deleted > 0)
    .map(({ name, written, deleted }) => ({ name, written, deleted }));
}

function predictRestore(
  request: RestoreRequest,
  { saved, present }: Record<'saved' | 'present', Contents>,
): Contents {
  const isSelected = (name: string) => PATTERNS.get(request.match ?? '')?.test(name) ?? true;
  const restored = [...saved].filter(([name]) => isSelected(name));
  const kept = [...present].filter(([name]) => request.extent === 'missing' || !isSelected(name));
  return new Map([...restored, ...kept]);
}

/** Backs up random keys, changes them, and restores them in three steps, each after a dry run. */
async function compareWithModel({ backUp, send }: Site, seed: number, run = runRestore) {
  await send(0, 'FLUSHALL');
  const random = new SimRandom(seed);
  const model = new RestoreModel(random, send);
  const deadlineMs = await model.fill(LIFETIME_MS);
  // A backup without a snapshot has its collections in the format of release 0.1.0.
  const replaceAll = await backUp(seed % 3 !== 0);
  const saved = model.predict();
  await model.change();
  await until('the deadline', () => Date.now() > deadlineMs);
  let present = model.predict();
  // Reading a hash removes its due fields. That must not happen between a dry run and its restore.
  deepEqual(await readContents(send), present);
  const [first, second] = random.shuffle([...PATTERNS.keys()]);
  const requests: RestoreRequest[] = [
    { ...replaceAll, match: first },
    { ...replaceAll, match: random.pick([second, undefined]), extent: 'missing' },
    replaceAll,
  ];
  for (const request of requests) {
    const predicted = await run({ ...request, isDryRun: true });
    deepEqual(await readContents(send), present);
    deepEqual(await run(request), predicted);
    const expected = predictRestore(request, { saved, present });
    deepEqual(await readContents(send), expected);
    const sum = (field: 'written' | 'deleted') =>
      predicted.reduce((all, each) => all + each[field], 0);
    equal(sum('deleted'), [...present.keys()].filter((name) => !expected.has(name)).length);
    const changed = [...expected].filter(([name, value]) => present.get(name) !== value);
    // A large collection in a changed slot is replaced without a comparison.
    if (request.extent === 'all') ok(sum('written') >= changed.length);
    else equal(sum('written'), changed.length);
    present = expected;
  }
}

test('restores into a cluster that has keys', async (t) => {
  const site = await openSite(t);
  const { backUp, cluster, httpUrl, restore, send } = site;
  const read = async (database: number, ...keys: string[]) => {
    return String(await send(database, 'MGET', ...keys));
  };
  const readDefinitions = async () => {
    const names = (await cluster.keyspaces()).map(({ name }) => name);
    return { names, ...(await cluster.definitions()) };
  };

  // Seed 2 makes its backup with a snapshot, and seed 3 without.
  for (const seed of isThorough ? seedsFrom(1, 3) : [2, 3]) {
    await t.test(`the keys equal the model, seed ${seed}`, () => compareWithModel(site, seed));
  }

  await t.test('the model detects a restore that ignores its pattern', async () => {
    const ignorePattern = (request: RestoreRequest) => runRestore({ ...request, match: undefined });
    await rejects(compareWithModel(site, 1, ignorePattern), { code: 'ERR_ASSERTION' });
  });

  await t.test('a number names the database as clients saw it, also after a swap', async () => {
    await send(0, 'FLUSHALL');
    await send(7, 'MSET', 'a:1', 'saved', 'a:2', 'saved', 'b:1', 'saved');
    await send(0, 'SWAPDB', 0, 7);
    const { manifest } = await backUp();
    const names = ['0', '3', '7', '9'].map((number) => findSavedKeyspace(manifest, number).name);
    deepEqual(names, ['default', 'locks', '7', '9']);
  });

  await t.test('the backup after a flush is named, with a warning', async () => {
    await send(0, 'FLUSHDB');
    const full = (await backUp()).manifest.number - 1;
    const { number, snapshotAt } = (await backUp()).manifest;
    const { stdout, stderr } = await restore('--keyspace 0');
    ok(stderr.startsWith(`backup ${number} has the state of ${snapshotAt}\n`), stderr);
    match(stdout, /^default: 0 keys written/);
    match(
      stderr,
      new RegExp(`^warning: keyspace default is empty .* 3 keys .*--backup ${full}\\.$`, 'm'),
    );
    doesNotMatch((await restore(`--backup ${full}`)).stderr, /warning/);
    equal(await read(0, 'a:1', 'b:1'), 'saved,saved');
  });

  await cluster.defineKeyspace(undefined, { name: 'notes', number: 20 }, false);
  await send(20, 'SET', 'note', 'saved');
  // This list takes several chunks.
  await send(20, 'RPUSH', 'log', ...Array.from({ length: 1_500 }, () => '.'.repeat(1_000)));
  await send(0, 'ACL', 'SETUSER', 'shop', 'on');
  const request = await backUp();
  const dropNotes = async () => {
    ok((await fetch(`${httpUrl}/v1/keyspaces/notes?confirm=notes`, { method: 'DELETE' })).ok);
  };
  await dropNotes();
  await cluster.defineKeyspace(undefined, { name: 'later', number: 21 }, false);
  for (const database of [9, 21]) await send(database, 'SET', 'key', 'new');
  await send(0, 'ACL', 'DELUSER', 'shop');
  await send(0, 'MSET', 'a:1', 'new', 'a:3', 'new', 'b:1', 'new');
  const definitions = await readDefinitions();

  await t.test('--match restores no other key and no definition', async () => {
    const { stdout } = await restore('--match a:* --replace');
    match(stdout, /^default: 1 keys written, 1 deleted, 1 left/m);
    equal(await read(0, 'a:1', 'a:2', 'a:3', 'b:1'), 'saved,saved,,new');
    deepEqual(await readDefinitions(), definitions);
    match((await restore('--match a:* --match b:*', 2)).stderr, /only one pattern/);
  });

  await t.test('--match alone requires only that the matching keys are absent', async () => {
    const plain = { ...request, extent: undefined };
    await send(0, 'DEL', 'a:1');
    await rejects(runRestore({ ...plain, match: 'a:*' }), /has matching keys/);
    deepEqual(await runRestore({ ...plain, match: 'a:1' }), [
      { name: 'default', written: 1, deleted: 0 },
    ]);
  });

  await t.test('--match warns if only the cluster has matching keys', async () => {
    const { stdout } = await restore('--match key --replace --dry-run --json');
    match(JSON.parse(stdout).warnings.at(-1), /^no key of backup \d+ matches "key"/);
    ok(await hasAnySelectedKey(await planRestore({ ...request, match: 'a:2' })));
  });

  await t.test(
    '--match recreates the keyspace of a key, and ignores its name elsewhere',
    async () => {
      const plain = { ...request, extent: undefined, match: 'note' };
      await send(0, 'SET', 'note', 'unrelated');
      await rejects(runRestore({ ...plain, isKeysOnly: true }), { code: 'NO_SUCH_KEYSPACE' });
      match((await restore('--match note', 6)).stderr, /keyspaces: notes\n.*--with keyspaces/);
      const { stdout } = await restore('--match note --with keyspaces');
      match(stdout, /^keyspace notes is defined as number 20$/m);
      match(stdout, /^notes: 1 keys written, 0 deleted/m);
      equal(await read(0, 'note'), 'unrelated');
      await dropNotes();
    },
  );

  await t.test('a backup that does not list its empty databases empties none', async () => {
    const { definitions: _, ...manifest } = request.manifest;
    const { keyspaces, untouched } = await planRestore({ ...request, manifest, match: 'key' });
    ok(keyspaces.every(({ saved }) => saved.name !== '9'));
    ok(untouched.includes('9'));
  });

  await t.test('--dry-run defines nothing, and predicts the counts', async () => {
    for (const line of ['--replace', '--keyspace notes --into copy --match l*']) {
      const before = await readDefinitions();
      const predicted = JSON.parse((await restore(`${line} --dry-run --json`)).stdout);
      deepEqual(await readDefinitions(), before);
      const actual = JSON.parse((await restore(`${line} --json`)).stdout);
      deepEqual(predicted.keyspaces, actual.keyspaces);
      equal(predicted.created[0].name, actual.created[0].name);
      deepEqual(actual.untouched, line.startsWith('--replace') ? ['later'] : []);
    }
    equal(await read(9, 'key'), '');
    equal(await read(21, 'key'), 'new');
  });

  await t.test('a definition is restored only if its kind is named', async () => {
    const loadLibrary = (name: string, result: number) => {
      const body = `redis.register_function('${name}', function() return ${result} end)`;
      return send(0, 'FUNCTION', 'LOAD', 'REPLACE', `#!lua name=${name}\n${body}`);
    };
    const setPassword = (name: string, digit: string) => {
      return send(0, 'ACL', 'SETUSER', name, 'on', 'resetpass', `#${digit.repeat(64)}`);
    };
    for (const name of ['changed', 'deleted']) {
      await setPassword(name, 'a');
      await loadLibrary(name, 1);
    }
    await send(0, 'CONFIG', 'SET', 'slowlog-log-slower-than', 20_000);
    await backUp();
    const saved = await cluster.definitions();
    await setPassword('changed', 'b');
    await loadLibrary('changed', 2);
    await send(0, 'ACL', 'DELUSER', 'deleted');
    await send(0, 'FUNCTION', 'DELETE', 'deleted');
    await send(0, 'CONFIG', 'SET', 'slowlog-log-slower-than', 30_000);
    await dropNotes();
    await send(0, 'FLUSHALL');
    const later = await readDefinitions();

    for (const line of ['--json', '--missing --json']) {
      deepEqual(JSON.parse((await restore(line, 6)).stdout).unasked, {
        users: ['changed', 'deleted'],
        functions: ['changed', 'deleted'],
        settings: ['slowlog-log-slower-than'],
        keyspaces: ['notes'],
      });
      deepEqual(await readDefinitions(), later, line);
    }
    // Another cluster without keys counts as new, so its nodes must remember a deleted user.
    const { users } = await cluster.restoreDefinitions({ ...saved, libraries: [] }, 'keep', []);
    deepEqual(users[1], { name: 'deleted', result: 'kept', why: 'the cluster has deleted it' });

    const { stdout } = await restore('--missing --with users,keyspaces');
    match(stdout, /^users: 1 written \(deleted\), 0 identical, 1 kept/m);
    deepEqual((await cluster.definitions()).libraries, later.libraries);
    equal(await (await fetch(`${httpUrl}/v1/keyspaces/notes/keys/note`)).text(), 'saved');
    const usersBefore = (await cluster.definitions()).users;
    deepEqual(JSON.parse((await restore('--replace --json')).stdout).unasked, {
      users: ['changed'],
    });
    deepEqual((await cluster.definitions()).users, usersBefore);
    deepEqual((await cluster.definitions()).libraries.toSorted(), saved.libraries);
    await restore('--replace --with users');
    const restored = await cluster.definitions();
    deepEqual({ ...restored, libraries: restored.libraries.toSorted() }, saved);
  });
});
