// Nodes whose log output cannot be written serve requests as usual.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { until } from '../../support/until.ts';

/** Runs a node through a shell script that changes its standard error. */
function siteWithScript(script: string) {
  const launcher = ['sh', '-c', `${script}; exec "$@"`, 'sh'];
  return { host: '127.0.0.1', peerHost: '127.0.0.1', launcher };
}

const FULL_DISK = 'exec 2>/dev/full';
/** A pipe that nobody reads is full after 64 KiB. */
const FULL_PIPE =
  'pipe=$(mktemp -u) && mkfifo "$pipe" && exec 2<>"$pipe"; rm "$pipe"; head -c 65536 /dev/zero >&2';

test('a full log disk or an unread log pipe does not block a node', async (t) => {
  const sites = [FULL_DISK, FULL_DISK, FULL_PIPE].map(siteWithScript);
  const cluster = await startCluster({ nodes: 3, sites, owner: t });
  await cluster.kill(0);
  for (const [index, node] of cluster.nodes.entries()) {
    if (index === 0) continue;
    const metrics = await until(
      `${node.name} detects that n1 is down and tries to log it`,
      async () => {
        const figures = await metricsOf(node);
        return figures('kvorum_members_by_state{state="down"}') === 1 && figures;
      },
    );
    ok(metrics('kvorum_log_lines_waiting') > 0);
    equal(metrics('kvorum_log_lines_total{result="written"}'), 0);
    const redis = await cluster.connect(index);
    equal(await redis.send('SET', 'a', '1'), 'OK');
    await redis.close();
  }
  await Promise.all([cluster.kill(1, 'SIGTERM'), cluster.kill(2, 'SIGTERM')]);
});
