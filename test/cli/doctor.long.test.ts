// Tests that `kvorum doctor` says of a data directory what its node does.

import { equal, match, ok, rejects } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { DECLARED_LOST } from '../../src/cluster/node/identity/copy-advice.ts';
import { SETTINGS_NAME, writeAddressRecord } from '../../src/parts/storage/open-engine.ts';
import {
  LOOPBACK_SITE,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';

test('the doctor agrees with the node', async (t) => {
  // Batched reads need more files. The doctor runs without this limit.
  const launcher = ['sh', '-c', 'ulimit -n 1024 && exec "$@"', 'sh'];
  const sites = [{ ...LOOPBACK_SITE, launcher }];
  const cluster = await startCluster({ nodes: 1, sites, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const examine = (...flags: string[]) => runKvorum(['doctor', node.directory, ...flags]);
  await node.kill('SIGTERM');

  await t.test('on the way in which it reads', async () => {
    const { why } = JSON.parse((await examine('--json')).stdout).readPath;
    ok(typeof why === 'string' && node.log.includes(why), `the log has the cause: ${why}`);
  });

  await t.test('on a lost node', async () => {
    const record = { peerAddress: node.address, configured: [], refusal: DECLARED_LOST };
    await writeAddressRecord(await openNodeDisk(node.directory), record);
    match((await examine()).stdout, /^Sound, but the node does not start, because .* lost\.$/m);
    await rejects(node.start(), /did not become ready/);
  });

  await t.test('on damaged settings', async () => {
    await writeFile(join(node.directory, SETTINGS_NAME), 'damaged');
    const { code, stdout } = await examine();
    match(stdout, /^damaged +settings .*\n +a start refuses to open until you delete/m);
    equal(code, 1);
  });
});
