// The command line shows the disks of a plan, and a node with too small a disk does not join. The
// small disk is a tmpfs, which only root can mount.

import { equal, match, rejects } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { smallDisk } from '../support/small-disk.ts';
import { requires } from '../support/tools.ts';

const PREREQUISITES = requires('the right to mount a tmpfs');

test('a node without room joins only with --force-join', PREREQUISITES, async (t) => {
  const disk = await smallDisk(t, 12);
  const cluster = await startCluster({ nodes: 1, owner: t });
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  for (let number = 0; number < 160; number++) {
    equal(await redis.send('SET', `key:${number}`, randomBytes(100_000)), 'OK');
  }
  await redis.close();

  const plan = await runKvorum(['plan', '--add', 'n2', '--url', `${cluster.nodes[0]?.httpUrl}`]);
  match(plan.stdout, /^Node +Data +Change +Disk +Used before +Used after$/m);
  match(plan.stdout, /^n1 +\d+ MB +\+0 B .* \(\d+ %\) .* \(\d+ %\)$/m);
  match(plan.stdout, /^n2 +– +\+1\d MB +– +– +–$/m);

  await rejects(
    cluster.join(0, '--data', `${disk}/refused`),
    /the disk of n2 lacks \d.*--capacity/s,
  );
  await cluster.join(0, '--data', `${disk}/forced`, '--force-join');
});
