// The last step of a restore: restores users, function libraries and settings, and compares
// keyspace definitions. It runs after the keys, because a restored user may revoke the command's
// own access.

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
import type { SavedDefinitions } from '../backup/backup-directory.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';
import { compareKeyspaces, type KeyspaceDifference } from './saved-keyspaces.ts';

export interface RestoredDefinitions extends DefinitionOutcomes {
  readonly keyspaces: readonly KeyspaceDifference[];
}

const DEFAULT_USER_RESTORED =
  '  the user default has the passwords and rights of the backup; if that locks you out, see ' +
  'docs/operating/access.md#recovering-from-a-lock-out';

/**
 * Restores users and libraries and compares the keyspaces. With `onlyKeyspace`, only that keyspace
 * is compared and nothing is written.
 */
export async function restoreDefinitions(
  cluster: ClusterCopies,
  saved: SavedDefinitions,
  options: { readonly existing: ExistingPolicy; readonly onlyKeyspace: string | undefined },
): Promise<RestoredDefinitions> {
  const { existing, onlyKeyspace } = options;
  const chosen = saved.keyspaces.filter(({ name }) => name === (onlyKeyspace ?? name));
  const keyspaces = compareKeyspaces(chosen, await cluster.keyspaces());
  const { users, libraries, settings = {} } = saved;
  const count = users.length + libraries.length + Object.keys(settings).length;
  if (onlyKeyspace !== undefined || count === 0) {
    return { keyspaces, users: [], libraries: [] };
  }
  const outcomes = await cluster
    .restoreDefinitions({ users, libraries, settings }, existing)
    .catch((error) => refuseAll(saved, messageOf(error)));
  return { keyspaces, ...outcomes };
}

function refuseAll(
  { users, libraries, settings = {} }: Definitions,
  why: string,
): DefinitionOutcomes {
  const refuse = (name: string) => ({ name, result: 'refused', why }) as const;
  return {
    users: users.map(({ name }) => refuse(name)),
    libraries: libraries.map((code) => refuse(libraryName(code))),
    settings: Object.keys(settings).map(refuse),
  };
}

/** Returns the lines of a dry run, which names the definitions without comparing them. */
export function describeSaved({ users, libraries, settings = {} }: Definitions): string[] {
  const namesByTitle = {
    users: users.map(({ name }) => name),
    'function libraries': libraries.map(libraryName),
    settings: Object.keys(settings),
  };
  return Object.entries(namesByTitle)
    .filter(([, names]) => names.length > 0)
    .map(([title, names]) => `${title} to restore: ${printable(names.join(', '))}`);
}

/** Returns human-readable lines on what was restored and what was deliberately kept. */
export function describeRestored(restored: RestoredDefinitions): string[] {
  const { users, libraries, keyspaces, settings = [] } = restored;
  const differing = keyspaces.filter(({ changesMeaning }) => !changesMeaning);
  const hasDefault = users.some((user) => user.name === DEFAULT_USER && user.result === 'written');
  return [
    ...describeOutcomes('users', users),
    ...(hasDefault ? [DEFAULT_USER_RESTORED] : []),
    ...describeOutcomes('function libraries', libraries),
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
  const { users, libraries, keyspaces, settings = [] } = restored;
  const refused = (kind: string, outcomes: readonly DefinitionOutcome[]) => {
    return outcomes
      .filter(({ result }) => result === 'refused')
      .map(({ name, why }) => `${kind} ${printable(name)} (${why})`);
  };
  const changed = keyspaces.filter(({ changesMeaning }) => changesMeaning);
  return [
    ...refused('user', users),
    ...refused('library', libraries),
    ...refused('setting', settings),
    ...changed.map(({ name, text }) => `keyspace ${name} (${text})`),
  ];
}
