// The definitions of search indexes in exports and imports, on a real node.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';

test('an import of an export brings back the indexes, and replaces none silently', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-indexes-'));
  t.after(() => rm(directory, { recursive: true }));
  const file = join(directory, 'export.jsonl');
  const cluster = await startCluster({ nodes: 1, owner: t });
  const { address, url } = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const send = async (line: string) => String(await redis.send(...line.split(' ')));
  const run = (...args: string[]) => runKvorum([...args, '--url', url]);
  const query = ['FT.SEARCH', 'shop', '@weight:[5 10]', 'NOCONTENT'];
  await send('HSET bike:1 title racer weight 8');
  await send('FT.CREATE bikes PREFIX 1 bike: SCHEMA title TEXT');
  await send('FT.ALTER bikes SCHEMA ADD weight NUMERIC');
  await send('FT.ALIASADD shop bikes');
  const original = await send('KV.INDEXES');
  equal(JSON.parse((await run('export', file, '--json')).stdout).indexes, 1);
  doesNotMatch((await run('export', '--no-indexes')).stdout, /"index"/);
  await send('ACL SETUSER reader on >secret ~bike:1 +@all -@admin');
  const confined = await runKvorum(['export', '--url', `redis://reader:secret@${address}`]);
  match(confined.stderr, /1 of the search indexes of keyspace default are left out/);
  const part = ['export', '--keyspace', 'default', '--url', `redis://reader:secret@${address}`];
  equal((await runKvorum(part)).code, 0);
  await send('SET hidden x');
  const failed = await runKvorum(part);
  equal(failed.code, 1);
  match(failed.stderr, /has keys that this user may not access/);

  await send('FLUSHALL');
  match((await run('import', file, '--check')).stdout, /the index bikes is missing/);
  const first = await run('import', file);
  match(first.stdout, /Search indexes: bikes\nAliases: shop/);
  deepEqual([first.code, await send('KV.INDEXES')], [0, original]);
  equal(String(await redis.send(...query)), '1,bike:1');
  equal((await run('import', file, '--check')).code, 0);

  await send('FT.ALIASDEL shop');
  match((await run('import', file)).stderr, /lacks the alias shop.*--missing/s);
  await send('FT.DROPINDEX bikes');
  match((await run('import', file)).stderr, /lacks the index bikes.*--missing/s);
  await send('FT.CREATE bikes SCHEMA other TAG');
  await send('FT.ALIASADD own bikes');
  const second = await run('import', file);
  match(second.stdout, /index bikes .* is left out: the target has a different index/);
  deepEqual([second.code, await send('KV.INDEXES')], [6, 'bikes,SCHEMA,other,TAG,own']);
  const unsupported = JSON.stringify({ index: ['areas', 'SCHEMA', 'area', 'GEOSHAPE'] });
  await writeFile(file, `${await readFile(file)}${unsupported}\n`);
  const third = await run('import', file, '--overwrite');
  match(third.stdout, /index bikes .* is replaced.*index areas .* is left out: .*GEOSHAPE/s);
  deepEqual([third.code, await send('FT.ALIASLIST bikes')], [6, 'own,shop']);
  equal(String(await redis.send(...query)), '1,bike:1');
});
