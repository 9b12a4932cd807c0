// The first step of a restore: creates the keyspaces of the backup that the cluster is missing. An
// empty keyspace that no command has changed gets the definition that a command gave it in the
// cluster of the backup. All other keyspaces keep their definitions (restore-definitions.ts).

import { hasCode, KvorumError } from '../../base/errors.ts';
import { isPlainDatabase } from '../../node/store.ts';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../protocol/keyspace.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { compareKeyspaces, savedOptionsOf } from './saved-keyspaces.ts';

export interface RecreatedKeyspace {
  readonly name: string;
  readonly number: number;
  /** How the keyspace differs from the backup, and the warnings of the cluster. */
  readonly notes: readonly string[];
}

interface RecreateOptions {
  readonly onlyKeyspace: string | undefined;
  /** Whether the restore may write into keyspaces that have keys. */
  readonly mayMerge: boolean;
}

/** Rejects with the cluster's error if a missing keyspace cannot be created. */
export async function recreateKeyspaces(
  cluster: ClusterCopies,
  saved: readonly ClusterKeyspace[],
  { mayMerge, onlyKeyspace }: RecreateOptions,
): Promise<RecreatedKeyspace[]> {
  const chosen = saved.filter(({ name }) => name === (onlyKeyspace ?? name));
  const current = await cluster.keyspaces();
  const changes: { keyspace: ClusterKeyspace; target: ClusterKeyspace | undefined }[] = [];
  for (const keyspace of chosen.filter((each) => !isPlainDatabase(each))) {
    const namesake = current.find(({ name }) => name === keyspace.name);
    const target = namesake ?? findUnusedBuiltIn(current, saved, keyspace.number);
    const differs = compareKeyspaces([keyspace], current).length > 0;
    if (namesake !== undefined && !(differs && keyspace.definedBy === 'cluster')) continue;
    const isFree = target?.definedBy === 'configuration' && (await cluster.isEmpty(target.name));
    if (isFree || namesake === undefined) {
      changes.push({ keyspace, target: isFree ? target : undefined });
    }
  }
  // A restore that is about to be refused changes nothing.
  for (const { name } of mayMerge || changes.length === 0 ? [] : chosen) {
    if (current.some((each) => each.name === name) && !(await cluster.isEmpty(name))) return [];
  }
  const results: RecreatedKeyspace[] = [];
  for (const { keyspace, target } of changes) results.push(await define(cluster, keyspace, target));
  return results;
}

/** Returns the built-in keyspace of this number, if the cluster of the backup had replaced it. */
function findUnusedBuiltIn(
  current: readonly ClusterKeyspace[],
  saved: readonly ClusterKeyspace[],
  number: number,
): ClusterKeyspace | undefined {
  const { name } = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE][number] ?? {};
  if (saved.some((each) => each.name === name)) return undefined;
  return current.find((each) => each.name === name && each.number === number);
}

/** Gives up the number or the quorums of the backup if this cluster cannot have them. */
async function define(
  cluster: ClusterCopies,
  saved: ClusterKeyspace,
  target: ClusterKeyspace | undefined,
): Promise<RecreatedKeyspace> {
  const { name } = saved;
  const { n, r, w, 'object-max': objectMax, ...rules } = savedOptionsOf(saved);
  let quorums: object | undefined = { n, r, w, 'object-max': objectMax };
  let number = target === undefined ? saved.number : undefined;
  const notes: string[] = [];
  for (;;) {
    try {
      const body = { name, number, ...rules, ...quorums };
      const { keyspace, plan } = await cluster.defineKeyspace(target?.name, body);
      return { name, number: keyspace.number, notes: [...notes, ...plan.warnings] };
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      const isImpossible = ['PLACEMENT_IMPOSSIBLE', 'LEVEL_IMPOSSIBLE'].includes(error.code);
      if (isImpossible && quorums !== undefined) quorums = undefined;
      else if (hasCode(error, 'KEYSPACE_EXISTS') && number !== undefined) number = undefined;
      else throw new KvorumError(error.code, `keyspace ${name}: ${error.message}`, error.fix);
      notes.push(`${isImpossible ? 'other copies' : 'another number'}, because ${error.message}`);
    }
  }
}

export function describeRecreated({ name, notes, number }: RecreatedKeyspace): string {
  return [`keyspace ${name} is defined as number ${number}`, ...notes].join('\n  ');
}
