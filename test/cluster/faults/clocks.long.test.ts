// Runs a real node whose clock is an hour ahead. Keys expire at the right time on every node, and
// users get a warning.

import { equal, match, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import {
  type NodeSite,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const PREREQUISITES = requires('faketime');
const HERE = { host: '127.0.0.1', peerHost: '127.0.0.1', launcher: [] };

/**
 * Returns a site that preloads the faketime library. Running the node under faketime itself would
 * add a process between the test and the node.
 */

function siteWithClockAhead(): NodeSite {
  const args = ['-f', '+0s', 'printenv', 'LD_PRELOAD'];
  const library = execFileSync(toolPath('faketime'), args, { encoding: 'utf8' }).trim();
  return { ...HERE, launcher: ['env', `LD_PRELOAD=${library}`, 'FAKETIME=+3600s'] };
}

test(
  'a clock an hour ahead expires no key early, and status reports it',
  PREREQUISITES,
  async (t) => {
    const cluster = await startCluster({
      nodes: 3,
      owner: t,
      sites: [HERE, HERE, siteWithClockAhead()],
    });
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect(index)));
    for (const [writer, client] of clients.entries()) {
      await client.send('SET', 'k', 'v', 'EX', '1000');
      for (const [reader, other] of clients.entries()) {
        const label = `written through n${writer + 1}, read through n${reader + 1}`;
        equal(String(await other.send('GET', 'k')), 'v', label);
        const left = Number(await other.send('TTL', 'k'));
        ok(left > 500 && left <= 1_000, `${label}: ${left} s to live`);
      }
    }
    await Promise.all(clients.map((client) => client.close()));

    const [node] = cluster.nodes as [RunningNode];
    const { code, stdout } = await runKvorum(['status', '--url', node.httpUrl]);
    equal(code, 0);
    match(stdout, /^Degraded: 3 of 3 nodes up, every slot is served$/m);
    match(stdout, /^ {2}the clock of n3 is 60 min ahead of the other nodes/m);
    const metrics = await (await fetch(`${node.httpUrl}/metrics`)).text();
    match(metrics, /^kvorum_member_clock_ahead_seconds\{member="n3"\} 3(600|599)/m);
    await until('the clock skew is logged', () => /"clock differs"/.test(node.log));
  },
);
