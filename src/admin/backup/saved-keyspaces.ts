// The keyspace definitions of a backup. A restore cannot change them, because they live in each
// node's configuration file. It only compares them and prints the TOML tables for that file.

import { stringify } from 'smol-toml';
import type { KeyspaceTable } from '../../config/config-schema.ts';
import { isPlainDatabase } from '../../node/store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';

/** A keyspace of the backup that is missing or defined differently in the cluster. */
export interface KeyspaceDifference {
  readonly name: string;
  /**
   * Whether clients would get different results. Replication factors, quorums and limits are
   * deployment settings and often differ on purpose.
   */
  readonly changesMeaning: boolean;
  readonly text: string;
}

const SEMANTIC_SETTINGS: readonly (keyof KeyspaceTable)[] = [
  'conflict-rule',
  'merge',
  'consistency',
];

/** Returns the `[[keyspaces]]` TOML tables that define these keyspaces. */
export function printKeyspaces(keyspaces: readonly ClusterKeyspace[]): string {
  return stringify({ keyspaces: keyspaces.filter((each) => !isPlainDatabase(each)).map(toTable) });
}

export function compareKeyspaces(
  saved: readonly ClusterKeyspace[],
  current: readonly ClusterKeyspace[],
): KeyspaceDifference[] {
  return saved.flatMap((keyspace) => {
    // Built-in databases inherit the settings of the keyspace `default` and have no definition of
    // their own.
    if (isPlainDatabase(keyspace)) return [];
    const { name } = keyspace;
    const target = current.find((each) => each.name === name);
    if (target === undefined) return { name, changesMeaning: true, text: 'missing in the cluster' };
    const [was, is] = [toTable(keyspace), toTable(target)];
    const keys = Object.keys({ ...was, ...is }) as (keyof KeyspaceTable)[];
    const differing = keys.filter((key) => show(was[key]) !== show(is[key]));
    if (differing.length === 0) return [];
    const meaning = differing.filter((key) => SEMANTIC_SETTINGS.includes(key));
    const texts = (meaning.length > 0 ? meaning : differing).map((key) => {
      return `${key} is ${show(is[key])} and was ${show(was[key])}`;
    });
    return { name, changesMeaning: meaning.length > 0, text: texts.join(', ') };
  });
}

function show(value: unknown): string {
  return JSON.stringify(value) ?? 'not set';
}

function toTable(keyspace: ClusterKeyspace): KeyspaceTable {
  const { number, name, n, copies = n, r, w, merge, limits, ttlMs } = keyspace;
  const quorum: KeyspaceTable['quorum'] = keyspace.isSloppy ? 'sloppy' : 'strict';
  const eventual = {
    ...{ r, w, quorum, durability: keyspace.durability },
    ...(merge === undefined ? { 'conflict-rule': keyspace.conflictRule } : { merge: merge.name }),
    ...(merge && { 'merge-limit': `${merge.limitMs}ms` }),
  } as const;
  return {
    ...{ number, name, n: copies },
    ...(keyspace.isLinearizable ? { consistency: 'linearizable' } : eventual),
    ...(keyspace.partition && { partition: keyspace.partition }),
    ttl: ttlMs === 0 ? 'never' : `${ttlMs}ms`,
    'siblings-warned': limits.siblingsWarned,
    'siblings-max': limits.siblingsMax,
    'object-max': `${limits.objectBytesMax / 1024 ** 2}mb`,
  };
}
