// A simulated cluster with a consumer of the change feed, for directed tests.

import { deepEqual, equal, ok } from 'node:assert/strict';
import type { FeedRead } from '../../src/cluster/node/feed/change-feed.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { isPresent } from '../../src/cluster/topology/topology.ts';
import type { RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { FeedConsumer } from '../workloads/feed-consumer.ts';
import { PageScenario } from './test-page-scenario.ts';

export const WITHOUT_REPAIR = { antiEntropyMs: 3_600_000 };

/** Starts a cluster with the keys `kept` and `gone`, and a consumer that has copied them. */
export async function beginFeed(
  size = 3,
  options: RedisClusterOptions = {},
  request: Partial<FeedRead> = {},
) {
  const scenario = await PageScenario.begin(size, options);
  const { cluster, world } = scenario;
  const consumer = new FeedConsumer(cluster, request);
  const nodeOf = (name: string) => cluster.node(name) as Node;

  /** Catches up through a node, and returns the new lines. */
  async function read(name: string) {
    const known = consumer.lines.length;
    await world.settle(consumer.catchUp(name));
    deepEqual(consumer.findings, []);
    return consumer.lines.slice(known);
  }

  async function expectCopy(name: string, expected: Record<string, string>): Promise<void> {
    await read(name);
    const entries = Array.from(consumer.copy, ([key, values]) => [key, values.join()]);
    deepEqual(Object.fromEntries(entries), expected);
  }

  /** Deletes the key `gone`, and waits until no tombstone is left. */
  async function deleteAndPurge(): Promise<void> {
    equal(await scenario.send('n1', 'DEL', 'gone'), 1);
    do await world.runFor(500);
    while (cluster.running().some((node) => node.metrics().purging.slots > 0));
  }

  /** Replaces a member by a new member, and waits until it has left. */
  async function replace(name: string, by: string): Promise<void> {
    ok(await world.settle(cluster.join(by, { replaces: name })));
    const isMember = () =>
      nodeOf(by).topology.members.some((each) => each.name === name && isPresent(each));
    while (isMember()) await world.runFor(200);
    await world.runFor(1_000);
    cluster.crash(name);
    cluster.dismiss(name);
  }

  equal(
    await scenario.sendAll('n1', [
      ['SET', 'kept', 'old'],
      ['SET', 'gone', 'old'],
    ]),
    'OK',
  );
  await world.runFor(100);
  await read('n1');
  return { scenario, cluster, world, consumer, nodeOf, read, expectCopy, deleteAndPurge, replace };
}
