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
  const query = 'FT.SEARCH bikes @kind:{road} NOCONTENT';
  const backUp = async (...flags: string[]) => {
    const { format, neededRelease } = JSON.parse((await run('backup', '--json', ...flags)).stdout);
    return { format, neededRelease };
  };
  await send('HSET owner name ann');
  deepEqual(await backUp(), { format: 2, neededRelease: 5 });
  await send('JSON.SET bike:1 $ {"kind":"road"}');
  deepEqual(await backUp(), { format: 3, neededRelease: 6 });
  equal(await send('FT.CREATE bikes ON JSON SCHEMA $.kind AS kind TAG'), 'OK');
  match((await run('backup')).stdout, /1 indexes/);

  equal(await send('FLUSHALL'), 'OK');
  match((await run('restore', '--dry-run')).stdout, /indexes to restore: bikes/);
  const command = 'FT.CREATE bikes ON JSON SCHEMA $.kind AS kind TAG';
  for (const flags of [['--keys-only'], ['--match', 'bike:*'], ['--into', '3']]) {
    const { code, stderr } = await run('restore', '--missing', ...flags);
    ok(stderr.includes('leaves out the index bikes') && stderr.includes(command), stderr);
    equal(code, 0);
  }
  equal(await send('FT._LIST'), '');
  equal(await send('FLUSHALL'), 'OK');
  match((await run('restore', '--keyspace', 'default')).stdout, /indexes: 1 written \(bikes\)/);
  equal(await send(query), '1,bike:1');
  match((await run('restore', '--missing')).stdout, /indexes: 0 written, 1 identical/);
  doesNotMatch((await run('restore', '--missing', '--keys-only')).stderr, /index/);

  await send('FT.DROPINDEX bikes');
  await send('FT.CREATE bikes SCHEMA other TAG');
  match((await run('restore', '--missing')).stdout, /kept bikes: .* different definition/);
  match((await run('restore', '--replace')).stdout, /indexes: 1 written/);
  equal(await send(query), '1,bike:1');
});
