// The definitions of search indexes in backups, on a real node.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';

test('a restore brings back the indexes that a flush has dropped', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
  t.after(() => rm(directory, { recursive: true }));
  const cluster = await startCluster({ nodes: 1, owner: t });
  const { httpUrl } = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const send = async (line: string) => String(await redis.send(...line.split(' ')));
  const run = (command: string, ...flags: string[]) => {
    return runKvorum([command, directory, '--url', httpUrl, ...flags]);
  };
  const create = 'FT.CREATE bikes ON JSON PREFIX 1 bike: SCHEMA $.kind AS kind TAG';
  const query = 'FT.SEARCH shop @kind:{road} NOCONTENT';
  const backUp = async (...flags: string[]) => {
    const { format, neededRelease } = JSON.parse((await run('backup', '--json', ...flags)).stdout);
    return { format, neededRelease };
  };
  await send('HSET owner name ann');
  deepEqual(await backUp(), { format: 2, neededRelease: 5 });
  await send('JSON.SET bike:1 $ {"kind":"road"}');
  deepEqual(await backUp(), { format: 3, neededRelease: 6 });
  equal(await send(create), 'OK');
  deepEqual(await backUp(), { format: 3, neededRelease: 6 });
  equal(await send('FT.CREATE owners PREFIX 1 owner SCHEMA name TEXT'), 'OK');
  equal(await send('FT.ALIASADD shop bikes'), 'OK');
  match((await run('backup')).stdout, /2 indexes/);
  deepEqual(await backUp(), { format: 3, neededRelease: 7 });

  equal(await send('FLUSHALL'), 'OK');
  match((await run('restore', '--dry-run')).stdout, /indexes to restore: bikes, owners/);
  const { code, stderr } = await run('restore', '--keys-only');
  ok(stderr.includes('leaves out the index bikes'), stderr);
  ok(stderr.includes(`${create}, then FT.ALIASADD shop bikes`), stderr);
  deepEqual([code, await send('FT._LIST')], [0, '']);
  const unasked = await run('restore', '--missing');
  match(unasked.stderr, /indexes: bikes, owners\n.*--with indexes/);
  deepEqual([unasked.code, await send('FT._LIST')], [0, '']);
  await run('restore', '--missing', '--match', 'bike:*', '--with', 'indexes');
  deepEqual([await send('FT._LIST'), await send(query)], ['bikes', '1,bike:1']);

  equal(await send('FLUSHALL'), 'OK');
  match((await run('restore', '--into', 'before')).stdout, /indexes: 2 written.*aliases: 1 w/s);
  equal(await send('FT._LIST'), '');
  await send('SELECT before');
  equal(await send(query), '1,bike:1');
  await send('SELECT 0');
  const recipe = await run(
    'restore',
    '--at',
    new Date().toISOString(),
    '--missing',
    '--keyspace',
    'default',
  );
  match(recipe.stdout, /indexes: 2 written \(bikes, owners\)/);
  equal(await send(query), '1,bike:1');
  const repeated = await run('restore', '--missing', '--with', 'indexes');
  match(repeated.stdout, /indexes: 0 written, 2 identical/);
  doesNotMatch((await run('restore', '--missing', '--keys-only')).stderr, /index/);

  await send('FT.DROPINDEX bikes');
  await send('FT.CREATE bikes SCHEMA other TAG');
  await send('FT.ALIASADD shop owners');
  for (const flags of [['--missing'], ['--replace', '--match', 'bike:*']]) {
    const { stdout } = await run('restore', ...flags, '--with', 'indexes');
    match(stdout, /kept bikes: .* different.*kept shop: /s);
  }
  const replaced = await run('restore', '--replace');
  match(replaced.stdout, /indexes: 1 written.*aliases: 1 written/s);
  equal(await send(query), '1,bike:1');
});
