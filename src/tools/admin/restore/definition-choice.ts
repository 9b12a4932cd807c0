// Decides which definitions a restore writes. A backup does not know what was deleted or changed on
// purpose after it was taken, so a definition is written only if the operator has named its kind,
// or where there is nothing to undo:
//
//   every kind   into a new cluster: another cluster than that of the backup, without any key
//   indexes      also into a keyspace without keys, because a flush drops the indexes
//
// `--replace` asks to undo changes, so it names every kind except the users.

import { isDeepStrictEqual } from 'node:util';
import { printable } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import { haveSameOrigin } from '../../../base/ids.ts';
import { libraryName } from '../../../redis/commands/scripts/library-name.ts';
import type { Definitions, SavedIndex } from '../../../server/api/maintenance.ts';
import { type Manifest, nameSavedIndex } from '../backup/backup-directory.ts';
import type { ClusterCopies, ClusterKeyspace } from '../backup/cluster-copies.ts';

const KINDS = ['users', 'functions', 'indexes', 'keyspaces', 'settings'] as const;

export type DefinitionKind = (typeof KINDS)[number];

/** The names of the definitions that were not asked for, and differ in the cluster. */
export type UnaskedDefinitions = Partial<Record<DefinitionKind, readonly string[]>>;

/** See RestoreRequest. */
interface ChoiceRequest {
  readonly manifest: Manifest;
  readonly cluster: ClusterCopies;
  readonly named?: ReadonlySet<DefinitionKind> | undefined;
}

/** The target of a restore, before its first write. */
export interface RestoreTarget {
  readonly isNewCluster: boolean;
  readonly hasKeys: (keyspace: string) => Promise<boolean>;
}

/** Parses the value of `--with`, and adds it to the earlier values. Throws BAD_OPTION. */
export function parseKinds(
  text: string,
  earlier: ReadonlySet<DefinitionKind> = new Set(),
): Set<DefinitionKind> {
  const kinds = text.split(',').flatMap((word) => {
    const found = KINDS.filter((kind) => word === kind || word === 'all');
    if (found.length > 0) return found;
    const fix = `Name one or more of ${KINDS.join(',')}, or all.`;
    throw badOption(`--with does not know ${JSON.stringify(word)}`, fix);
  });
  return earlier.union(new Set(kinds));
}

/**
 * Returns the kinds that `--replace` names by itself. A restore of some keys concerns only their
 * keyspaces and indexes.
 */
export function listReplacedKinds(scope: 'all-keys' | 'some-keys'): Set<DefinitionKind> {
  if (scope === 'some-keys') return new Set(['indexes', 'keyspaces']);
  return new Set(KINDS.filter((kind) => kind !== 'users'));
}

/** The keys of the `continued` keyspaces come from an interrupted restore, and do not count. */
export async function inspectTarget(
  { cluster, manifest }: ChoiceRequest,
  current: readonly ClusterKeyspace[],
  continued: ReadonlySet<string>,
): Promise<RestoreTarget> {
  const names = new Set(current.map(({ name }) => name)).difference(continued);
  const hasKeys = async (name: string) => names.has(name) && !(await cluster.isEmpty(name));
  let isNewCluster = !haveSameOrigin(manifest.clusterUuid, cluster.clusterUuid);
  for (const name of names) isNewCluster &&= !(await hasKeys(name));
  return { isNewCluster, hasKeys };
}

/** Divides the `saved` definitions into those to write and those to report. */
export async function chooseDefinitions(
  { cluster, named }: ChoiceRequest,
  saved: Definitions,
  target: RestoreTarget,
): Promise<{ readonly wanted: Definitions; readonly unasked: UnaskedDefinitions }> {
  if (target.isNewCluster) return { wanted: saved, unasked: {} };
  const indexes: SavedIndex[] = [];
  for (const [keyspace, own] of Map.groupBy(saved.indexes ?? [], (index) => index.keyspace)) {
    if (named?.has('indexes') || !(await target.hasKeys(keyspace))) indexes.push(...own);
  }
  const wanted = {
    users: named?.has('users') ? saved.users : [],
    libraries: named?.has('functions') ? saved.libraries : [],
    settings: named?.has('settings') ? (saved.settings ?? {}) : {},
    ...(indexes.length > 0 && { indexes }),
  };
  return { wanted, unasked: listDifferences(saved, [wanted, await cluster.definitions()]) };
}

/** Lists the saved definitions that none of the `others` has. */
function listDifferences(saved: Definitions, others: readonly Definitions[]): UnaskedDefinitions {
  const select = <Item>(itemsOf: (definitions: Definitions) => readonly Item[]) => {
    const known = others.flatMap(itemsOf);
    return itemsOf(saved).filter((item) => !known.some((each) => isDeepStrictEqual(each, item)));
  };
  const differences = {
    users: select(({ users }) => users).map(({ name }) => name),
    functions: select(({ libraries }) => libraries).map(libraryName),
    indexes: select(({ indexes = [] }) => indexes).map(nameSavedIndex),
    settings: select(({ settings = {} }) => Object.entries(settings)).map(([name]) => name),
  };
  return Object.fromEntries(Object.entries(differences).filter(([, names]) => names.length > 0));
}

/** Returns the lines that say what was left out, and how to get it. */
export function describeUnasked(unasked: UnaskedDefinitions): string[] {
  const kinds = KINDS.filter((kind) => unasked[kind] !== undefined);
  if (kinds.length === 0) return [];
  const options = `--missing --with ${kinds.join(',')}`;
  return [
    'These definitions are left out, because they may have been deleted or changed on purpose:',
    ...kinds.map((kind) => `  ${kind}: ${printable(unasked[kind]?.join(', ') ?? '')}`),
    `To restore the deleted definitions, run the command with ${options}. ` +
      'With --replace instead of --missing, it also reverts the changed definitions and all keys.',
  ];
}
