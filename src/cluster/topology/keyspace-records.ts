// The keyspaces that commands have created, altered or dropped. The topology has one record for
// each of them, which overrides the configuration of every node. A record is never removed, so a
// file cannot bring a dropped keyspace back. All other keyspaces come from the configuration.
//
// A record says what a keyspace should be. Most of it takes effect with its epoch. N, R and W
// cannot, because a read quorum of one definition need not overlap a write quorum of the other. So
// each layout pins the quorums that it serves until a slot migration has replaced it:
//
//   alter     the record has the new quorums; the current layout pins the old quorums
//   plan      the next layout has no pins; slots go through the stages of topology.ts
//   finish    the old layout is gone, and its pins with it

import type { KeyspaceNumber } from '../../base/ids.ts';
import {
  databaseOf,
  isPlainDatabase,
  type Keyspace,
  type Quorums,
  quorumsOf,
} from '../../dynamo/protocol/keyspace.ts';

export interface KeyspaceRecord {
  readonly keyspace: Keyspace;
  /**
   * The epoch in which the keyspace was created, dropped, swapped or given another consistency.
   * Requests from an earlier epoch mean another keyspace, and are rejected.
   */
  readonly since: number;
  /** The former name of a dropped keyspace, until all members have erased its data. */
  readonly erasing?: string | undefined;
}

/** Maps a keyspace number to the quorums that a layout serves instead of the defined quorums. */
export type PinnedQuorums = Readonly<Record<number, Quorums>>;

export function findRecord(
  records: readonly KeyspaceRecord[] | undefined,
  number: number,
): KeyspaceRecord | undefined {
  return records?.find(({ keyspace }) => keyspace.number === number);
}

/**
 * Returns the keyspaces of a node, ordered by number: the recorded keyspaces, and those of its
 * configuration without a record. A configured keyspace whose name a record has taken is not
 * served, but keeps its data. The unnamed databases have the quorums of database 0, so the
 * configuration cannot change them once that has a record.
 */
export function applyRecords(
  configured: readonly Keyspace[],
  records: readonly KeyspaceRecord[] = [],
): readonly Keyspace[] {
  if (records.length === 0) return configured;
  const recorded = records.map(({ keyspace }) => withLocalModule(keyspace, configured));
  const first = recorded.find((each) => databaseOf(each) === 0);
  const others = configured.flatMap((keyspace) => {
    if (findRecord(records, keyspace.number) !== undefined) return [];
    if (first && isPlainDatabase(keyspace)) return { ...keyspace, ...quorumsOf(first) };
    return recorded.some(({ name }) => name === keyspace.name) ? asDropped(keyspace) : keyspace;
  });
  return [...recorded, ...others].sort((a, b) => a.number - b.number);
}

/** The path of a merge module may differ between nodes, so a node prefers its own path. */
function withLocalModule(keyspace: Keyspace, configured: readonly Keyspace[]): Keyspace {
  const { merge } = keyspace;
  if (merge?.module === undefined) return keyspace;
  const { module = merge.module } =
    configured.find((each) => each.merge?.name === merge.name)?.merge ?? {};
  return { ...keyspace, merge: { ...merge, module } };
}

/** Returns the keyspaces that clients can use, ordered by database number. */
export function listDatabases(keyspaces: readonly Keyspace[]): Keyspace[] {
  const usable = keyspaces.filter(({ isDropped }) => !isDropped);
  return usable.sort((a, b) => databaseOf(a) - databaseOf(b));
}

export function asDropped(keyspace: Keyspace): Keyspace {
  return { ...keyspace, name: String(databaseOf(keyspace)), isDropped: true };
}

export function applyPins(keyspace: Keyspace, pins: PinnedQuorums | undefined): Keyspace {
  const pinned = pins?.[keyspace.number];
  return pinned === undefined ? keyspace : { ...keyspace, ...quorumsOf(pinned) };
}

/** Returns the pins with one pin replaced or removed; undefined if no pin is left. */
export function withPin(
  pins: PinnedQuorums | undefined,
  number: KeyspaceNumber,
  quorums: Quorums | undefined,
): PinnedQuorums | undefined {
  const { [number]: _, ...others } = pins ?? {};
  const next = quorums === undefined ? others : { ...others, [number]: quorumsOf(quorums) };
  return Object.keys(next).length === 0 ? undefined : next;
}
