// The consumers of the change feed that stand for the indexes of this node: one for each database,
// however many indexes it has. Builds and files have cursors of their own, and the consumer
// acknowledges only what all cursors have passed.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { AcknowledgedCursor, Registration } from '../feed/consumers.ts';
import { type Cursor, listPassedPositions, takeOlderPositions } from '../feed/cursor.ts';
import type { SearchContext } from './search-context.ts';

/** A node that is down for longer copies its indexes again, so that removals do not pile up. */
const RETENTION_MS = 3_600_000;

export interface FollowerProgress {
  /** The oldest cursor to which the index may return. */
  readonly cursor: Cursor;
  /** The cluster time at which the index has last advanced. */
  readonly currentMs: number;
}

export function registrationOf(map: ClusterMap, database: number) {
  return {
    name: nameConsumer(map.nameOf(map.self), database),
    user: '',
    database,
    kind: 'index',
    retentionMs: RETENTION_MS,
  } satisfies Registration;
}

/** Returns the ids of this node's consumers by their databases. */
export function findOwnConsumers(map: ClusterMap): Map<number, number> {
  const own = new Map<number, number>();
  for (const { database = 0, id, kind, name } of map.topology.consumers ?? []) {
    if (kind === 'index' && name === nameConsumer(map.nameOf(map.self), database))
      own.set(database, id);
  }
  return own;
}

/** Returns the ids of the consumers whose members have left or are lost. */
export function listAbandonedConsumers(map: ClusterMap): number[] {
  const abandoned = map.topology.consumers?.filter(({ database = 0, kind, name }) => {
    const isOwner = (member: MemberIndex) => name === nameConsumer(map.nameOf(member), database);
    return kind === 'index' && !map.present.some(isOwner);
  });
  return abandoned?.map(({ id }) => id) ?? [];
}

function nameConsumer(member: string, database: number): string {
  return `search:${member}:${database}`;
}

/** Does nothing while an index has no cursor of the consumer. Never rejects. */
export async function acknowledgeOldest(
  { feed }: SearchContext,
  id: number,
  progress: readonly (FollowerProgress | undefined)[],
): Promise<void> {
  const known = progress.filter((each): each is FollowerProgress => each?.cursor.consumer === id);
  if (known.length === 0 || known.length < progress.length) return;
  const cursors = known.map(({ cursor, currentMs }) => ({
    atMs: cursor.atMs,
    currentMs: Math.floor(currentMs),
    positions: listPassedPositions(cursor),
  }));
  await feed.consumers.acknowledge(id, cursors.reduce(takeOlderParts));
}

type Acknowledged = Required<AcknowledgedCursor>;

function takeOlderParts(first: Acknowledged, second: Acknowledged): Acknowledged {
  return {
    atMs: Math.min(first.atMs, second.atMs),
    currentMs: Math.min(first.currentMs, second.currentMs),
    positions: takeOlderPositions(first.positions, second.positions),
  };
}
