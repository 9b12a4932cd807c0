// What COMMAND reports about a Redis command, and its traits.

import { CATEGORIES } from '../../parts/access/user-rules.ts';
import type { Traits } from './traits.ts';

export interface CommandSpec {
  /** The lower-case name; a subcommand is named like `client|id`. */
  readonly name: string;
  /** Number of arguments including the name; if negative, the minimum. */
  readonly arity: number;
  readonly flags: readonly string[];
  readonly keys: KeySpec;
  readonly traits: Traits;
  /** ACL categories, with the leading `@`. */
  readonly categories: readonly string[];
  readonly tips: readonly string[];
  /** The arguments as documentation shows them: `key [EX seconds]`. */
  readonly syntax: string;
  readonly docs: CommandDocs;
  readonly subcommands?: readonly CommandSpec[] | undefined;
  /** Absent if only the subcommands can be called. */
  readonly run?: unknown;
}

/** Positions of the keys as in Redis: all zero without keys; `last` -1 is the last argument. */
export interface KeySpec {
  readonly first: number;
  readonly last: number;
  readonly step: number;
  /** Index of the argument that counts the keys after it. A key before it is at `first`. */
  readonly countAt?: number;
  /** For XREAD: the keys follow the word STREAMS, which is at this index or later. */
  readonly streamsFrom?: number;
  /** Finds keys that options name. `first` and `last` then describe the keys at fixed positions. */
  readonly find?: (args: readonly Buffer[]) => readonly Buffer[];
  /** The option that precedes what `find` returns, if there is one. It is at `first` or later. */
  readonly keyword?: string;
  readonly notes?: string;
  /** How the command accesses its keys: the flags of Redis' key specification. */
  readonly access: readonly string[];
  /** Returns the flags for one call, if `access` has `variable_flags`. */
  readonly accessOf?: (args: readonly Buffer[]) => readonly string[];
  /**
   * If the keys are accessed in different ways, the groups of keys with the same kind of access.
   */
  readonly parts?: readonly KeySpec[];
}

export interface CommandDocs {
  readonly summary: string;
  readonly since: string;
  readonly group: string;
  readonly complexity: string;
}

/** The groups whose ACL category has another name. The category @pubsub comes from a flag. */
const GROUP_CATEGORIES: Readonly<Record<string, string>> = {
  generic: 'keyspace',
  'sorted-set': 'sortedset',
  transactions: 'transaction',
  pubsub: '',
};

/** Returns the ACL categories that the flags imply, as in Redis, and the category of the group. */
export function deriveCategories(flags: readonly string[], group: string): string[] {
  const implied = new Set([...flags, GROUP_CATEGORIES[group] ?? group]);
  if (implied.has('readonly') && group !== 'scripting') implied.add('read');
  if (implied.has('admin')) implied.add('dangerous');
  if (!implied.has('fast')) implied.add('slow');
  return CATEGORIES.filter((category) => implied.has(category)).map((category) => `@${category}`);
}
