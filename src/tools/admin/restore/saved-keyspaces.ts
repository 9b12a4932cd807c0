// The keyspace definitions of a backup: their options, their differences from a cluster, and their
// TOML tables for a configuration file.

import { stringify } from 'smol-toml';
import { databaseOf, isPlainDatabase } from '../../../dynamo/protocol/keyspace.ts';
import { findKeyspaceRule } from '../../../parts/access/keyspace-rules.ts';
import type { User } from '../../../parts/access/user.ts';
import type { KeyspaceTable } from '../../config/config-schema.ts';
import { type KeyspaceOptions, optionsOf } from '../../config/keyspace-options.ts';
import type { ClusterKeyspace } from '../backup/cluster-copies.ts';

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
  'preset',
];

/** Returns the `[[keyspaces]]` TOML tables that define these keyspaces. */
export function printKeyspaces(keyspaces: readonly ClusterKeyspace[]): string {
  return stringify({ keyspaces: keyspaces.filter((each) => !isPlainDatabase(each)).map(toTable) });
}

/** Returns why a saved user would get access to another keyspace than it had in the backup. */
export function explainOtherKeyspace(
  user: User,
  keyspaces: Readonly<Record<'saved' | 'current', readonly ClusterKeyspace[]>>,
): string | undefined {
  for (const keyspace of keyspaces.current) {
    const number = databaseOf(keyspace);
    const { name = String(number) } =
      keyspaces.saved.find((each) => databaseOf(each) === number) ?? {};
    const rule = findKeyspaceRule(user, { name: String(number), number });
    if (rule === undefined || name === keyspace.name) continue;
    return `its rule ${rule} would apply to the keyspace "${keyspace.name}" instead of "${name}"`;
  }
  return undefined;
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
    const was = toTable(keyspace);
    const is = toTable(target);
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
  return { number: keyspace.number, name: keyspace.name, ...savedOptionsOf(keyspace) };
}

/**
 * A backup without options has the copies of a single data center under the name of that center.
 */
export function savedOptionsOf({ merge, options, ...keyspace }: ClusterKeyspace): KeyspaceOptions {
  if (options !== undefined) return options;
  const copies = Object.keys(keyspace.copies ?? {}).length > 1 ? keyspace.copies : undefined;
  return optionsOf({ ...keyspace, copies, merge: merge && { ...merge, module: undefined } });
}
