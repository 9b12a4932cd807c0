// The first step of a restore: creates the keyspaces of the backup that the cluster is missing. An
// empty keyspace that no command has changed gets the definition that a command gave it in the
// cluster of the backup. All other keyspaces keep their definitions (restore-definitions.ts).

import { hasCode, KvorumError } from '../../../base/errors.ts';
import {
  DEFAULT_KEYSPACE,
  isPlainDatabase,
  SIBLINGS_KEYSPACE,
} from '../../../dynamo/protocol/keyspace.ts';
import type { ClusterCopies, ClusterKeyspace } from '../backup/cluster-copies.ts';
import { compareKeyspaces, savedOptionsOf } from './saved-keyspaces.ts';

export interface RecreatedKeyspace {
  readonly name: string;
  /** The database number; absent in a dry run. */
  readonly number?: number;
  /** How the keyspace differs from the backup, and the warnings of the cluster. */
  readonly notes: readonly string[];
}

/** A keyspace of the backup that the restore defines. It has no keys in the cluster. */
export interface KeyspaceStep {
  readonly saved: ClusterKeyspace;
  /** The empty keyspace that gets the definition; undefined if a keyspace is created. */
  readonly target: ClusterKeyspace | undefined;
  /** Whether the saved number belongs to an unnamed database with keys, which must stay there. */
  readonly isNumberInUse: boolean;
  /** Whether the keyspace is created beside the saved keyspace, and takes any free number. */
  readonly isCopy?: boolean;
}

/** Returns the keyspaces to define, and changes nothing. */
export async function planKeyspaces(
  cluster: ClusterCopies,
  all: readonly ClusterKeyspace[],
  onlyKeyspace: string | undefined,
): Promise<KeyspaceStep[]> {
  const chosen = all.filter(({ name }) => name === (onlyKeyspace ?? name));
  const current = await cluster.keyspaces();
  const steps: KeyspaceStep[] = [];
  for (const saved of chosen.filter((each) => !isPlainDatabase(each))) {
    const namesake = current.find(({ name }) => name === saved.name);
    const target = namesake ?? findUnusedBuiltIn(current, all, saved.number);
    const differs = compareKeyspaces([saved], current).length > 0;
    if (namesake !== undefined && !(differs && saved.definedBy === 'cluster')) continue;
    if (target?.definedBy === 'configuration' && (await cluster.isEmpty(target.name))) {
      steps.push({ saved, target, isNumberInUse: false });
    } else if (namesake === undefined) {
      const database = current.find((each) => each.number === saved.number);
      const isPlain = database !== undefined && isPlainDatabase(database);
      const isNumberInUse = isPlain && !(await cluster.isEmpty(database.name));
      steps.push({ saved, target: undefined, isNumberInUse });
    }
  }
  return steps;
}

/**
 * Asks the cluster whether it accepts the keyspaces, and changes nothing. The results have no
 * numbers, because each definition would change which numbers are free.
 */
export async function previewKeyspaces(
  cluster: ClusterCopies,
  steps: readonly KeyspaceStep[],
): Promise<RecreatedKeyspace[]> {
  const results: RecreatedKeyspace[] = [];
  for (const step of steps) {
    const { name, notes } = await define(cluster, step, true);
    results.push({ name, notes });
  }
  return results;
}

/**
 * Defines the keyspaces, once dry runs have shown that the cluster accepts all of them. Rejects
 * with the cluster's error, which names the keyspaces that were defined before it.
 */
export async function recreateKeyspaces(
  cluster: ClusterCopies,
  steps: readonly KeyspaceStep[],
): Promise<RecreatedKeyspace[]> {
  await previewKeyspaces(cluster, steps);
  const results: RecreatedKeyspace[] = [];
  try {
    for (const step of steps) results.push(await define(cluster, step, false));
  } catch (error) {
    if (results.length === 0 || !(error instanceof KvorumError)) throw error;
    const names = results.map(({ name }) => name).join(', ');
    const fix = error.fix.replace('Nothing was changed. ', '');
    const done = `No key was written, but these keyspaces were defined: ${names}.`;
    throw new KvorumError(error.code, error.message, `${done} ${fix}`);
  }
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
  { saved, target, isNumberInUse, isCopy }: KeyspaceStep,
  isDryRun: boolean,
): Promise<RecreatedKeyspace> {
  const { name } = saved;
  const { n, r, w, 'object-max': objectMax, ...rules } = savedOptionsOf(saved);
  let quorums: object | undefined = { n, r, w, 'object-max': objectMax };
  let number = target === undefined && !isNumberInUse && !isCopy ? saved.number : undefined;
  let targetName = target?.name;
  const notes = isNumberInUse ? [`another number, because database ${saved.number} has keys`] : [];
  for (;;) {
    try {
      const body = { name, number, ...rules, ...quorums };
      const { keyspace, plan } = await cluster.defineKeyspace(targetName, body, isDryRun);
      return { name, number: keyspace.number, notes: [...notes, ...plan.warnings] };
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      // The response to a request that renamed the keyspace may have been lost.
      if (error.code === 'NO_SUCH_KEYSPACE' && targetName !== name) {
        targetName = name;
        continue;
      }
      const isImpossible = ['PLACEMENT_IMPOSSIBLE', 'LEVEL_IMPOSSIBLE'].includes(error.code);
      if (isImpossible && quorums !== undefined) quorums = undefined;
      else if (hasCode(error, 'KEYSPACE_EXISTS') && number !== undefined) number = undefined;
      else throw new KvorumError(error.code, `keyspace ${name}: ${error.message}`, error.fix);
      notes.push(`${isImpossible ? 'other copies' : 'another number'}, because ${error.message}`);
    }
  }
}

export function describeRecreated({ name, notes, number }: RecreatedKeyspace): string {
  const outcome = number === undefined ? 'would be defined' : `is defined as number ${number}`;
  return [`keyspace ${name} ${outcome}`, ...notes].join('\n  ');
}
