// A simulated cluster with a search index on the hashes `doc:*`, for directed tests.

import { deepEqual, equal, ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Disk, Host } from '../../src/base/host/host.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { FeedRequest } from '../../src/dynamo/protocol/messages/feed-messages.ts';
import type { Value, Word } from '../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { PageScenario } from './test-page-scenario.ts';

export const CREATE = 'FT.CREATE docs PREFIX 1 doc: SCHEMA color TAG size NUMERIC'.split(' ');
/** Each node updates, saves and acknowledges its indexes within this time. */
export const UPKEEP_MS = 6_000;

export function queryOf(query: string, index = 'docs'): Word[] {
  return ['FT.SEARCH', index, query, 'NOCONTENT', 'LIMIT', 0, 10_000];
}

/** Returns the sorted keys in the reply to queryOf(), after it has compared them with the total. */
export function keysOf(reply: Value): Value[] {
  ok(Array.isArray(reply), JSON.stringify(reply));
  const [total, ...keys] = reply;
  equal(total, keys.length);
  return keys.sort();
}

/** Counts some requests of the feed to a node, and holds them back until the release. */
export function holdRequests(
  t: TestContext,
  { feed: { member } }: Node,
  isHeld = ({ kind }: FeedRequest): boolean => kind !== 'feed-share',
) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const hold = { count: 0, release: resolve };
  const respond = member.respond.bind(member);
  t.mock.method(member, 'respond', async (request: FeedRequest, sender: number) => {
    if (isHeld(request)) {
      hold.count += 1;
      await promise;
    }
    return await respond(request, sender);
  });
  return hold;
}

/** Starts a cluster with the index `docs`, the red hash `doc:1` and the blue hash `doc:2`. */
export async function beginSearch(size = 3, options: RedisClusterOptions = {}) {
  const disks = new Map<string, Disk>();
  const saboteur = (host: Host, name: string) => {
    disks.set(name, host.disk);
    return host;
  };
  const scenario = await PageScenario.begin(size, { ...options, saboteur });
  const { cluster, world } = scenario;
  const nodeOf = (name: string) => cluster.node(name) as Node;
  const diskOf = (name: string) => disks.get(name) as Disk;
  const figuresOf = (name: string) => nodeOf(name).metrics().search;

  /** Returns the sorted keys. It first counts them, because a count shows stale entries too. */
  async function find(name: string, query = '*'): Promise<Value[]> {
    const count = await scenario.send(name, 'FT.SEARCH', 'docs', query, 'LIMIT', 0, 0);
    const keys = keysOf(await scenario.sendAll(name, [queryOf(query)]));
    deepEqual(count, [keys.length]);
    return keys;
  }

  async function countDocuments(name: string): Promise<number> {
    const info = [await scenario.send(name, 'FT.INFO', 'docs')].flat();
    ok(info.includes('num_docs'), JSON.stringify(info));
    return Number(info[info.indexOf('num_docs') + 1]);
  }

  /** Adds green hashes. A padding of more than 2 KiB needs pages. */
  async function fill(count: number, paddingBytes = 0): Promise<void> {
    const padding = '.'.repeat(paddingBytes);
    const commands = Array.from({ length: count }, (_, at) => {
      return ['HSET', `doc:green:${at}`, 'color', 'green', 'size', at, 'padding', padding];
    });
    equal(await scenario.sendAll('n1', commands), 3);
  }

  equal(await scenario.send('n1', 'HSET', 'doc:1', 'color', 'red', 'size', 1), 2);
  equal(await scenario.send('n1', ...CREATE), 'OK');
  equal(await scenario.send('n1', 'HSET', 'doc:2', 'color', 'blue', 'size', 2), 2);
  return { scenario, cluster, world, nodeOf, diskOf, figuresOf, find, countDocuments, fill };
}
