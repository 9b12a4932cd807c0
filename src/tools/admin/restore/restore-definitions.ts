// The last step of a restore: restores users, function libraries, indexes and settings, and
// compares keyspace definitions. It runs after the keys, because a restored user may revoke the
// command's own access.

import { printable } from '../../../base/byte-text.ts';
import { messageOf } from '../../../base/errors.ts';
import { DEFAULT_USER } from '../../../parts/access/user.ts';
import { libraryName } from '../../../redis/commands/scripts/library-name.ts';
import type {
  DefinitionOutcome,
  DefinitionOutcomes,
  Definitions,
  ExistingPolicy,
} from '../../../server/api/maintenance.ts';
import { nameSavedIndex, type SavedDefinitions } from '../backup/backup-directory.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';
import { compareKeyspaces, type KeyspaceDifference } from './saved-keyspaces.ts';

export interface RestoredDefinitions extends DefinitionOutcomes {
  readonly keyspaces: readonly KeyspaceDifference[];
}

const DEFAULT_USER_RESTORED =
  '  the user default has the passwords and rights of the backup; if that locks you out, see ' +
  'docs/operating/access.md#recovering-from-a-lock-out';

/**
 * Restores the definitions and compares the keyspaces. With `onlyKeyspace`, only that keyspace is
 * compared, and only its indexes are written. This ends the restore of the keyspaces in `toEnd`.
 */
export async function restoreDefinitions(
  cluster: ClusterCopies,
  saved: SavedDefinitions,
  options: {
    readonly existing: ExistingPolicy;
    readonly onlyKeyspace: string | undefined;
    readonly toEnd: readonly string[];
  },
): Promise<RestoredDefinitions> {
  const { existing, onlyKeyspace, toEnd } = options;
  const chosen = saved.keyspaces.filter(({ name }) => name === (onlyKeyspace ?? name));
  const keyspaces = compareKeyspaces(chosen, await cluster.keyspaces());
  const wanted = selectDefinitions(saved, onlyKeyspace);
  if (describeSaved(wanted).length === 0) {
    await cluster.endRestore(toEnd);
    return { keyspaces, users: [], libraries: [] };
  }
  const outcomes = await cluster
    .restoreDefinitions(wanted, existing, toEnd)
    .catch((error) => refuseAll(wanted, messageOf(error)));
  // A node of an earlier release ignores the indexes.
  const { indexes } = refuseAll(wanted, 'the node must be upgraded first');
  return { keyspaces, ...(indexes && { indexes }), ...outcomes };
}

/** Returns what a restore of all keyspaces, or of `onlyKeyspace`, writes. */
export function selectDefinitions(
  { users, libraries, indexes = [], settings = {} }: Definitions,
  onlyKeyspace: string | undefined,
): Definitions {
  const chosen = indexes.filter(({ keyspace }) => keyspace === (onlyKeyspace ?? keyspace));
  const others =
    onlyKeyspace === undefined ? { users, libraries, settings } : { users: [], libraries: [] };
  return chosen.length === 0 ? others : { ...others, indexes: chosen };
}

function refuseAll(
  { users, libraries, indexes, settings = {} }: Definitions,
  why: string,
): DefinitionOutcomes {
  const refuse = (name: string) => ({ name, result: 'refused', why }) as const;
  return {
    users: users.map(({ name }) => refuse(name)),
    libraries: libraries.map((code) => refuse(libraryName(code))),
    ...(indexes && { indexes: indexes.map(nameSavedIndex).map(refuse) }),
    settings: Object.keys(settings).map(refuse),
  };
}

/** Returns the lines of a dry run, which names the definitions without comparing them. */
export function describeSaved(saved: Definitions): string[] {
  const { users, libraries, indexes = [], settings = {} } = saved;
  const namesByTitle = {
    users: users.map(({ name }) => name),
    'function libraries': libraries.map(libraryName),
    indexes: indexes.map(nameSavedIndex),
    settings: Object.keys(settings),
  };
  return Object.entries(namesByTitle)
    .filter(([, names]) => names.length > 0)
    .map(([title, names]) => `${title} to restore: ${printable(names.join(', '))}`);
}

/** Returns human-readable lines on what was restored and what was deliberately kept. */
export function describeRestored(restored: RestoredDefinitions): string[] {
  const { users, libraries, keyspaces, indexes = [], settings = [] } = restored;
  const differing = keyspaces.filter(({ changesMeaning }) => !changesMeaning);
  const hasDefault = users.some((user) => user.name === DEFAULT_USER && user.result === 'written');
  return [
    ...describeOutcomes('users', users),
    ...(hasDefault ? [DEFAULT_USER_RESTORED] : []),
    ...describeOutcomes('function libraries', libraries),
    ...describeOutcomes('indexes', indexes),
    ...describeOutcomes('settings', settings),
    ...differing.map(({ name, text }) => `keyspace ${name} keeps its settings: ${text}`),
  ];
}

function describeOutcomes(title: string, outcomes: readonly DefinitionOutcome[]): string[] {
  if (outcomes.length === 0) return [];
  const having = (result: string) => outcomes.filter((each) => each.result === result);
  const written = having('written').map(({ name }) => printable(name));
  const names = written.length === 0 ? '' : ` (${written.join(', ')})`;
  const others = `${having('identical').length} identical, ${having('kept').length} kept`;
  return [
    `${title}: ${written.length} written${names}, ${others}, ${having('refused').length} left out`,
    ...having('kept').map(({ name, why }) => `  kept ${printable(name)}: ${why}`),
  ];
}

/** Lists each definition that was not restored, with the reason. */
export function listOmitted(restored: RestoredDefinitions): string[] {
  const { users, libraries, keyspaces, indexes = [], settings = [] } = restored;
  const refused = (kind: string, outcomes: readonly DefinitionOutcome[]) => {
    return outcomes
      .filter(({ result }) => result === 'refused')
      .map(({ name, why }) => `${kind} ${printable(name)} (${why})`);
  };
  const changed = keyspaces.filter(({ changesMeaning }) => changesMeaning);
  return [
    ...refused('user', users),
    ...refused('library', libraries),
    ...refused('index', indexes),
    ...refused('setting', settings),
    ...changed.map(({ name, text }) => `keyspace ${name} (${text})`),
  ];
}
