// Imports that load tables into clusters of other shapes than that of import-tables.long.test.ts.

import { deepEqual, equal } from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import {
  assertHasKeys,
  countKeyWrites,
  withoutProgress,
  writeExport,
} from '../support/transfer/test-loads.ts';
import { until } from '../support/until.ts';

const KEYS = new BulkKeys({ count: 2_000, valueBytes: 30_000, seed: 1 });

async function runImport(directory: string, ...flags: string[]) {
  const file = join(directory, 'keys.jsonl');
  await writeExport(file, KEYS);
  const args = ['import', file, '--json', ...flags];
  const { code, stdout, stderr } = await runKvorum(args, { timeoutMs: 300_000 });
  equal(code, 0, stderr);
  equal(JSON.parse(stdout).written, KEYS.count);
  return withoutProgress(stderr);
}

test('five nodes with TLS are loaded while the node that takes the batches dies', async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('node');
  const secretFile = join(authority.folder, 'secret');
  writeFileSync(secretFile, `${'s'.repeat(64)}\n`);
  const env = {
    KVORUM_TLS_CERT: cert,
    KVORUM_TLS_KEY: key,
    KVORUM_TLS_CA: authority.ca,
    KVORUM_CLUSTER_SECRET_FILE: secretFile,
  };
  const cluster = await startCluster({ nodes: 5, owner: t, env });
  for (const node of cluster.nodes) node.tls = { ca: readFileSync(authority.ca) };
  const redis = await cluster.connect(1);
  t.after(() => redis.close());
  const url = (cluster.nodes[0] as RunningNode).url;
  const importing = runImport(cluster.directory, '--url', url, '--ca', authority.ca);
  const hasKeys = async () => Number(await redis.send('DBSIZE')) > 0;
  await Promise.race([until('a batch is stored', hasKeys), importing]);
  await cluster.kill(0);
  equal(await importing, '');
  await assertHasKeys(redis, KEYS);
});

test('a machine with several processes is loaded', async (t) => {
  const flags = ['--processes', '3'];
  const cluster = await startCluster({ nodes: 1, processesMax: 3, flags, owner: t });
  const machine = cluster.nodes[0] as RunningNode;
  await untilMembersAre(machine, ['n1', 'n1~2', 'n1~3']);
  const redis = await cluster.connect(0);
  t.after(() => redis.close());
  const notes = await runImport(cluster.directory, '--url', machine.url);
  deepEqual([notes, await countKeyWrites([redis])], ['', 0]);
  await assertHasKeys(redis, KEYS);
});

test('beside members of the previous release, an import loads tables', async (t) => {
  const program = await installRelease(PREVIOUS_RELEASE, t);
  const cluster = await startCluster({ nodes: 3, program, owner: t });
  const [upgraded, earlier] = cluster.nodes as [RunningNode, RunningNode];
  await cluster.kill(0, 'SIGTERM');
  upgraded.program = PROGRAM;
  await cluster.restart(0);
  await upgraded.sees(3);
  const redis = await cluster.connect(0);
  const earlierRedis = await cluster.connect(1);
  t.after(() => Promise.all([redis.close(), earlierRedis.close()]));
  for (const { url } of [upgraded, earlier]) {
    const notes = await runImport(cluster.directory, '--url', url);
    deepEqual([notes, await countKeyWrites([redis, earlierRedis])], ['', 0]);
    await assertHasKeys(earlierRedis, KEYS);
    await assertHasKeys(redis, KEYS);
    equal(await redis.send('FLUSHALL'), 'OK');
  }
});
