// Compares the values on the disks of all replicas. Anti-entropy compares only contexts, so it would
// never notice that two replicas have merged the same writes into different values.

import type { Sibling } from '../../src/dynamo/causality/stored-object.ts';
import { LATEST } from '../cluster/cluster.ts';
import { type DiskImage, objectOn } from '../cluster/disk-image.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';

/** A repair may not be on the disk yet. */
const ATTEMPTS = 3;
const PAUSE_MS = 2_000;

/** Describes each key whose replicas have different values or expiries. */
export async function findUnequalReplicas(
  cluster: RedisCluster,
  keys: readonly string[],
): Promise<string[]> {
  for (let attempt = 1; ; attempt++) {
    const differences = await compareDisks(cluster, keys);
    if (differences.length === 0 || attempt === ATTEMPTS) return differences;
    await cluster.world.runFor(PAUSE_MS);
  }
}

async function compareDisks(cluster: RedisCluster, keys: readonly string[]): Promise<string[]> {
  const reading = cluster.names.map(async (node) => {
    return [node, await cluster.durableContents(node)] as const;
  });
  const images = new Map(await cluster.world.settle(Promise.all(reading)));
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
