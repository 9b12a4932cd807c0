// Finds the rules of a user that name a keyspace. They name its number or its name, so they would
// also apply to a later keyspace that gets the same number or name.

import type { Selector, User } from './user.ts';

export interface NamedKeyspace {
  readonly name: string;
  /** The database number. */
  readonly number: number;
}

/** Returns the first rule that gives the user access to this keyspace in particular. */
export function findKeyspaceRule(user: User, keyspace: NamedKeyspace): string | undefined {
  return [user.rights, ...user.selectors].flatMap((each) => listRules(each, keyspace))[0];
}

/** Whether a channel or a pattern asks for the keyspace events of a database by its number. */
export function namesEventsOf(pattern: string, database: number): boolean {
  return /^__key[^@]*@(\d+)[_*]/.exec(pattern)?.[1] === String(database);
}

function listRules(selector: Selector, { name, number }: NamedKeyspace): string[] {
  const { channels, keyspaces, rules } = selector;
  const selections = [`+select|${number}`, `+select|${name.toLowerCase()}`];
  const isOfEvents = (pattern: string) => namesEventsOf(pattern, number);
  return [
    ...(keyspaces !== 'all' && keyspaces.includes(number) ? [`db=${keyspaces.join(',')}`] : []),
    ...rules.filter((rule) => selections.includes(rule)),
    ...(channels === 'all' ? [] : channels.filter(isOfEvents).map((pattern) => `&${pattern}`)),
  ];
}
