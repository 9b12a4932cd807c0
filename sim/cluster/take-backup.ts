// Backs a simulated cluster up and restores the result, with the requests of the command line.

import { SLOT_COUNT, type Slot } from '../../src/base/ids.ts';
import { withCollections } from '../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import type { TakenSnapshot } from '../../src/cluster/keyspace/snapshot/take-snapshot.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { CopyPosition } from '../../src/dynamo/protocol/messages/messages.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisCluster } from './redis-cluster.ts';

const ALL_SLOTS = Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot);

/** The encoded parts of each keyspace. */
export type SavedParts = ReadonlyMap<Keyspace, readonly Buffer[]>;

/** Runs a request on some node. */
export type CallNode = <Result>(request: (node: Node) => Promise<Result>) => Promise<Result>;

export async function readSnapshot(taken: TakenSnapshot, call: CallNode): Promise<SavedParts> {
  const saved = new Map<Keyspace, Buffer[]>();
  for (const keyspace of taken.keyspaces) {
    const target = { id: taken.id, name: keyspace.name };
    const digests = await call((node) => node.snapshots.digests(target));
    const slots = ALL_SLOTS.filter((slot) => digests.readBigUInt64BE(8 * slot) !== 0n);
    const readChunk = (cursor: Buffer) => call((node) => node.snapshots.chunk(target, cursor));
    const all: Buffer[] = [];
    let from: CopyPosition | undefined;
    do {
      const portion = await call((node) => node.snapshots.copies(target, { slots, from }));
      all.push(
        ...(await Array.fromAsync(withCollections(keyspace.number, portion.parts, readChunk))),
      );
      from = portion.next;
    } while (from !== undefined);
    saved.set(keyspace, all);
  }
  return saved;
}

/** Returns a cluster of one node, in a world of its own, that has the contents of the backup. */
export async function restoreIntoNewCluster(saved: SavedParts): Promise<RedisCluster> {
  const world = new SimWorld(1);
  const keyspaces = [...saved.keys()].map((keyspace) => ({ ...keyspace, copies: undefined }));
  const cluster = await RedisCluster.started(world, 1, { keyspaces, storage: {} });
  const { backup } = cluster.node('n1') as Node;
  for (const [{ number: keyspace }, all] of saved) {
    const { time } = await world.settle(backup.survey(keyspace));
    for (const parts of all) {
      await world.settle(backup.restore({ keyspace, extent: 'missing', time, parts }));
    }
  }
  return cluster;
}
