// What the members of a cluster report about a node that freezes (SIGSTOP leaves its connections
// open), what that node reports about them when it resumes, and what they report about a node that
// is stopped normally.

import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { ClusterStatus } from '../../src/node/store.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

/** Before that a node that was stopped looks like one that starts on a busy machine. */
const STARTED_MS = 6_000;

test('a node freezes, resumes, and stops', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t, flags: ['--gossip', 'loopback'] });
  const frozen = cluster.nodes[2] as RunningNode;
  const others = cluster.nodes.slice(0, 2);
  await setTimeout(STARTED_MS);
  const linesBefore = new Map(cluster.nodes.map((node) => [node, linesOf(node).length]));
  /** Names of the members in what the node has logged about this event since then. */
  const eventsOf = (node: RunningNode, event: string) => {
    const later = linesOf(node).slice(linesBefore.get(node));
    const events = later.map((line) => JSON.parse(line) as { event: string; member: string });
    return events.filter((each) => each.event === event).map(({ member }) => member);
  };

  await t.test('the others take it for down, and do not ask it', async () => {
    process.kill(frozen.pid as number, 'SIGSTOP');
    const stoppedMs = performance.now();
    const client = connect(frozen.port, '127.0.0.1');
    client.end('SET key old\r\n');
    await once(client, 'finish');
    client.destroy();
    for (const node of others) await seen(node, 'n3', 'down');
    const [first] = others as [RunningNode];
    const status = await runKvorum(['status', '--url', first.httpUrl]);
    match(status.stdout, /^DN +n3 +\S+ +down(?: rebuilding)? +(?:>99|\d+\.\d) +\d+\.\ds /m);
    match(status.stdout, /^UN +n2 +\S+ +alive(?: rebuilding)? +\d+\.\d +\d+\.\ds /m);
    const metrics = await metricsOf(first);
    equal(metrics('kvorum_members_by_state{state="down"}'), 1);
    equal(metrics('kvorum_members_by_state{state="alive"}'), 2);
    await runKvorum(['put', 'key', 'later', '--url', `redis://127.0.0.1:${first.port}`]);
    await setTimeout(Math.max(0, stoppedMs + 3_500 - performance.now()));
  });

  await t.test(
    'after it resumes all nodes take each other for alive, and it has taken none for down',
    async () => {
      process.kill(frozen.pid as number, 'SIGCONT');
      for (const node of others) await seen(node, 'n3', 'alive');
      await seen(frozen, 'n1', 'alive');
      await seen(frozen, 'n2', 'alive');
      deepEqual(eventsOf(frozen, 'node down'), [], frozen.log);
      deepEqual(eventsOf(frozen, 'node suspect'), []);
      // On a busy machine the node may be late again after it resumes. The others must not be
      // reported.
      for (const node of others) deepEqual([...new Set(eventsOf(node, 'node down'))], ['n3']);
    },
  );

  await t.test('what was sent to it meanwhile replaces nothing', async () => {
    const got = await runKvorum(['get', 'key', '--url', `redis://127.0.0.1:${frozen.port}`]);
    equal(got.stdout.trim(), 'later');
    const metrics = await metricsOf(frozen);
    equal(metrics('kvorum_requests_refused_total{class="write"}'), 1);
  });

  await t.test('a node that stops normally has left, until it starts again', async () => {
    await cluster.kill(2, 'SIGTERM');
    for (const node of others) await seen(node, 'n3', 'left');
    await cluster.restart(2);
    for (const node of others) await seen(node, 'n3', 'alive');
  });
});

/** Waits until `node` reports the state of the member. */
async function seen({ httpUrl }: RunningNode, member: string, state: string): Promise<void> {
  await until(`${member} is ${state}`, async () => {
    const status = (await (await fetch(`${httpUrl}/v1/status`)).json()) as ClusterStatus;
    return status.members.find(({ name }) => name === member)?.health.state === state;
  });
}

function linesOf({ log }: RunningNode): string[] {
  return log.split('\n').filter((line) => line.startsWith('{'));
}
