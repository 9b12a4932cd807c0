// The last step of a restore: restores users, function libraries, indexes and settings, and
// compares keyspace definitions. It runs after the keys, because a restored user may revoke the
// command's own access.

import { printable } from '../../../base/byte-text.ts';
import { messageOf } from '../../../base/errors.ts';
import { DEFAULT_USER } from '../../../parts/access/user.ts';
import { parseUserRules, RuleError } from '../../../parts/access/user-rules.ts';
import { libraryName } from '../../../redis/commands/scripts/library-name.ts';
import type {
  DefinitionOutcome,
  DefinitionOutcomes,
  Definitions,
  ExistingPolicy,
} from '../../../server/api/maintenance.ts';
import { nameSavedIndex } from '../backup/backup-directory.ts';
import type { DefinitionKind } from './definition-choice.ts';
import type { RestorePlan, RestoreRequest } from './restore-plan.ts';
import {
  compareKeyspaces,
  explainOtherKeyspace,
  type KeyspaceDifference,
} from './saved-keyspaces.ts';

export interface RestoredDefinitions extends DefinitionOutcomes {
  readonly keyspaces: readonly KeyspaceDifference[];
}

/** Definitions that are sent together, because they have the same policy. */
interface DefinitionRequest {
  readonly definitions: Definitions;
  readonly policy: ExistingPolicy;
}

const DEFAULT_USER_RESTORED =
  '  the user default has the passwords and rights of the backup; if that locks you out, see ' +
  'docs/operating/access.md#recovering-from-a-lock-out';

/** Restores the planned definitions and compares the keyspaces. This ends the restore. */
export async function restoreDefinitions(
  { records: { toEnd }, request }: RestorePlan,
  wanted: Definitions,
): Promise<RestoredDefinitions> {
  const { cluster, into, keyspace: only, manifest, match } = request;
  const saved = into === undefined && match === undefined ? manifest.definitions?.keyspaces : [];
  const chosen = (saved ?? []).filter(({ name }) => name === (only?.name ?? name));
  const current = await cluster.keyspaces();
  const keyspaces = compareKeyspaces(chosen, current);
  const refused = refuseMisdirected(wanted, {
    saved: manifest.definitions?.keyspaces ?? [],
    current,
  });
  const others = wanted.users.filter(({ name }) => !refused.some((each) => each.name === name));
  const requests = await divideByPolicy(request, { ...wanted, users: others });
  if (requests.length === 0) await cluster.endRestore(toEnd);
  let outcomes: DefinitionOutcomes = { users: refused, libraries: [] };
  for (const each of requests) {
    const {
      users,
      libraries,
      settings = [],
      ...search
    } = await cluster
      .restoreDefinitions(each.definitions, each.policy, each === requests.at(-1) ? toEnd : [])
      .catch((error) => refuseAll(each.definitions, messageOf(error)));
    outcomes = {
      ...outcomes,
      ...search,
      users: [...outcomes.users, ...users],
      libraries: [...outcomes.libraries, ...libraries],
      settings: [...(outcomes.settings ?? []), ...settings],
    };
  }
  return { keyspaces, ...outcomes };
}

/** Refuses the users whose rules name a number that belongs to another keyspace in the cluster. */
function refuseMisdirected(
  { users }: Definitions,
  keyspaces: Parameters<typeof explainOtherKeyspace>[1],
): DefinitionOutcome[] {
  return users.flatMap(({ name, rules }): DefinitionOutcome[] => {
    let why: string | undefined;
    try {
      why = explainOtherKeyspace(parseUserRules(name, rules), keyspaces);
    } catch (error) {
      if (!(error instanceof RuleError)) throw error;
      why = error.message;
    }
    return why === undefined ? [] : [{ name, result: 'refused', why }];
  });
}

/** Returns the requests in their order. Users come last, because they may lock the command out. */
async function divideByPolicy(
  request: RestoreRequest,
  { users, libraries, indexes = [], settings = {} }: Definitions,
): Promise<DefinitionRequest[]> {
  const select = (policy: ExistingPolicy, part: Partial<Definitions>): DefinitionRequest => {
    return { policy, definitions: { users: [], libraries: [], ...part } };
  };
  // Only `replace` writes a user that was deleted, so --missing sends the absent users with it.
  const wantsDeleted = request.named?.has('users') && request.extent === 'missing';
  const present = wantsDeleted ? (await request.cluster.definitions()).users : users;
  const { absent = [], others = [] } = Object.groupBy(users, ({ name }) => {
    return present.some((each) => each.name === name) ? 'others' : 'absent';
  });
  const requests = [
    select(choosePolicy(request, 'functions'), { libraries }),
    select(choosePolicy(request, 'indexes'), { indexes }),
    select(choosePolicy(request, 'settings'), { settings }),
    select(choosePolicy(request, 'users'), { users: others }),
    select('replace', { users: absent }),
  ];
  return requests.filter(({ definitions }) => describeSaved(definitions).length > 0);
}

/**
 * Only a kind that the operator has named is replaced. A restore of some keys replaces no index,
 * because that index may also serve other keys.
 */
function choosePolicy(
  { extent, match, named }: RestoreRequest,
  kind: DefinitionKind,
): ExistingPolicy {
  if (extent === 'missing' || (kind === 'indexes' && match !== undefined)) return 'keep';
  return named?.has(kind) ? 'replace' : 'refuse';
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
    aliases: indexes.flatMap(({ aliases = [] }) => aliases),
    settings: Object.keys(settings),
  };
  return Object.entries(namesByTitle)
    .filter(([, names]) => names.length > 0)
    .map(([title, names]) => `${title} to restore: ${printable(names.join(', '))}`);
}

/** Returns human-readable lines on what was restored and what was deliberately kept. */
export function describeRestored(restored: RestoredDefinitions): string[] {
  const { users, libraries, keyspaces, indexes = [], aliases = [], settings = [] } = restored;
  const differing = keyspaces.filter(({ changesMeaning }) => !changesMeaning);
  const hasDefault = users.some((user) => user.name === DEFAULT_USER && user.result === 'written');
  return [
    ...describeOutcomes('users', users),
    ...(hasDefault ? [DEFAULT_USER_RESTORED] : []),
    ...describeOutcomes('function libraries', libraries),
    ...describeOutcomes('indexes', indexes),
    ...describeOutcomes('aliases', aliases),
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
  const { users, libraries, keyspaces, indexes = [], aliases = [], settings = [] } = restored;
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
    ...refused('alias', aliases),
    ...refused('setting', settings),
    ...changed.map(({ name, text }) => `keyspace ${name} (${text})`),
  ];
}
