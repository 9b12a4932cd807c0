// Tests what the members of a cluster report about a frozen node (SIGSTOP leaves its connections
// open), what that node reports about the other members when it resumes, and what the members
// report about a node that shuts down gracefully.

import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { ClusterStatus } from '../../../src/cluster/node/status.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { until } from '../../support/until.ts';

/**
 * Time to wait after startup. Until then, a frozen node looks like a node that is starting on a
 * busy machine.
 */
const STARTED_MS = 6_000;

test('a node freezes, resumes, and stops', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t, flags: ['--gossip', 'loopback'] });
  const frozen = cluster.nodes[2] as RunningNode;
  const others = cluster.nodes.slice(0, 2);
  await setTimeout(STARTED_MS);
  const linesBefore = new Map(cluster.nodes.map((node) => [node, linesOf(node).length]));
  /**
   * Returns the members for which the node has logged this event since `linesBefore` was recorded.
   */
  const eventsOf = (node: RunningNode, event: string) => {
    const later = linesOf(node).slice(linesBefore.get(node));
    const events = later.map((line) => JSON.parse(line) as { event: string; member: string });
    return events.filter((each) => each.event === event).map(({ member }) => member);
  };

  await t.test('the other nodes mark it as down and send it no requests', async () => {
    process.kill(frozen.pid as number, 'SIGSTOP');
    const stoppedMs = performance.now();
    const client = connect(frozen.port, '127.0.0.1');
    client.end('SET key old\r\nSET other sent\r\n');
    await once(client, 'finish');
    client.destroy();
    for (const node of others) await waitForState(node, 'n3', 'down');
    const [first] = others as [RunningNode];
    const status = await runKvorum(['status', '--url', first.httpUrl]);
    match(status.stdout, /^n3 +down for \d+ s\b/m);
    match(status.stdout, /^n2 +up(?:, rebuilding)? /m);
    const metrics = await metricsOf(first);
    equal(metrics('kvorum_members_by_state{state="down"}'), 1);
    equal(metrics('kvorum_members_by_state{state="alive"}'), 2);
    await runKvorum(['put', 'key', 'later', '--url', `redis://127.0.0.1:${first.port}`]);
    await setTimeout(Math.max(0, stoppedMs + 3_500 - performance.now()));
  });

  await t.test(
    'after it resumes, all nodes see each other as alive, and it has marked no node as down',
    async () => {
      process.kill(frozen.pid as number, 'SIGCONT');
      for (const node of others) await waitForState(node, 'n3', 'alive');
      await waitForState(frozen, 'n1', 'alive');
      await waitForState(frozen, 'n2', 'alive');
      deepEqual(eventsOf(frozen, 'node down'), [], frozen.log);
      deepEqual(eventsOf(frozen, 'node suspect'), []);
      // On a busy machine the frozen node may be marked as down again after it resumes, but no
      // other node may be.
      for (const node of others) deepEqual([...new Set(eventsOf(node, 'node down'))], ['n3']);
    },
  );

  await t.test('a write sent to the frozen node does not overwrite a later write', async () => {
    const read = async (key: string) => {
      const { stdout } = await runKvorum(['get', key, '--url', `redis://127.0.0.1:${frozen.port}`]);
      return stdout.trim();
    };
    await until('the next write of the connection has run', async () => {
      return (await read('other')) === 'sent';
    });
    equal(await read('key'), 'later');
  });

  await t.test('a node that shuts down is reported as left until it restarts', async () => {
    await cluster.kill(2, 'SIGTERM');
    for (const node of others) await waitForState(node, 'n3', 'left');
    await cluster.restart(2);
    for (const node of others) await waitForState(node, 'n3', 'alive');
  });
});

/** Waits until `node` reports the state of the member. */
async function waitForState(
  { httpUrl }: RunningNode,
  member: string,
  state: string,
): Promise<void> {
  await until(`${member} is ${state}`, async () => {
    const status = (await (await fetch(`${httpUrl}/v1/status`)).json()) as ClusterStatus;
    return status.members.find(({ name }) => name === member)?.health.state === state;
  });
}

function linesOf({ log }: RunningNode): string[] {
  return log.split('\n').filter((line) => line.startsWith('{'));
}
