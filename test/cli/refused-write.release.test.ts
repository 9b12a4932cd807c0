// Tests how the command line reports a write that a node has refused.

import { match } from 'node:assert/strict';
import { test } from 'node:test';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';

test('put prints the advice of the node as its fix', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t, flags: ['--disk-reserve', '100000gb'] });
  const [node] = cluster.nodes as [RunningNode];
  const { stderr } = await runKvorum(['put', 'a', 'b', '--url', node.url]);
  match(stderr, /DISK_FULL: .* no other writes\n +fix: +Delete keys/);
});
