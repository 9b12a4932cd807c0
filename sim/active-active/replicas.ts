// Inspects the keys on the disks of all replicas. Anti-entropy compares only contexts, so it would
// never notice that two replicas have merged the same writes into different values.

import type { Sibling } from '../../src/dynamo/causality/stored-object.ts';
import { LATEST } from '../cluster/cluster.ts';
import { type DiskImage, objectOn } from '../cluster/disk-image.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';

type Images = ReadonlyMap<string, DiskImage>;

const PAUSE_MS = 3_000;
/** A repair may not be on the disk yet. */
const SYNC_MS_MAX = 6_000;
const PURGE_MS_MAX = 120_000;

/** Describes each key whose replicas have different values or expiries. */
export function findUnequalReplicas(cluster: RedisCluster, keys: readonly string[]) {
  return inspectUntilFlawless(cluster, SYNC_MS_MAX, (images) => compare(cluster, images, keys));
}

/** Describes each disk that keeps any of these keys, which must have been deleted. */
export function findUnpurgedKeys(cluster: RedisCluster, keys: readonly string[]) {
  return inspectUntilFlawless(cluster, PURGE_MS_MAX, (images) => {
    return [...images].flatMap(([node, { objects }]) => {
      const kept = keys.filter((key) => objects.has(`${LATEST}/${key}`));
      return kept.length === 0 ? [] : [`${node} still has ${kept.join(', ')}`];
    });
  });
}

/** Returns the flaws that remain after `waitMsMax`. */
async function inspectUntilFlawless(
  cluster: RedisCluster,
  waitMsMax: number,
  findFlaws: (images: Images) => string[],
): Promise<string[]> {
  const { world } = cluster;
  for (let waitedMs = 0; ; waitedMs += PAUSE_MS) {
    const reading = cluster.names.map(async (node) => {
      return [node, await cluster.durableContents(node)] as const;
    });
    const flaws = findFlaws(new Map(await world.settle(Promise.all(reading))));
    if (flaws.length === 0 || waitedMs >= waitMsMax) return flaws;
    await world.runFor(PAUSE_MS);
  }
}

function compare(cluster: RedisCluster, images: Images, keys: readonly string[]): string[] {
  const nowMs = Math.max(...cluster.running().map((node) => node.wallMs()));
  const isLive = ({ expiresAt, isTombstone }: Sibling) => {
    return !isTombstone && (expiresAt === 0 || expiresAt > nowMs);
  };
  return keys.flatMap((key) => {
    const name = `${LATEST}/${key}`;
    const holders = Map.groupBy(cluster.holders(name), (node) => {
      const { siblings } = objectOn(images.get(node) as DiskImage, name);
      return siblings.filter(isLive).map(describeSibling).join(' and ') || 'nothing';
    });
    if (holders.size === 1) return [];
    return [`${key} is ${[...holders].map(([text, nodes]) => `${text} on ${nodes}`).join(', ')}`];
  });
}

function describeSibling({ expiresAt, value }: Sibling): string {
  return `${JSON.stringify(value.toString('latin1'))} with the expiry ${expiresAt}`;
}
