// What COMMAND reports about a Redis command, without the function that runs it.

export interface CommandSpec {
  /** In lower case; a subcommand is `client|id`. */
  readonly name: string;
  /** Number of arguments including the name; if negative, the minimum. */
  readonly arity: number;
  readonly flags: readonly string[];
  readonly keys: KeyPositions;
  /** ACL categories, with the leading `@`. */
  readonly categories: readonly string[];
  readonly tips: readonly string[];
  readonly docs: CommandDocs;
}

/** Positions of the keys as in Redis: all zero without keys; `last` -1 is the last argument. */
export interface KeyPositions {
  readonly first: number;
  readonly last: number;
  readonly step: number;
  /** Which argument says how many keys there are, from `first` on. */
  readonly countAt?: number;
  /** How the command accesses its keys: the flags of Redis' key specification. */
  readonly access?: readonly string[];
  /** If the keys differ in how they are accessed: the groups of those that do not. */
  readonly parts?: readonly KeyPositions[];
}

export interface CommandDocs {
  readonly summary: string;
  readonly since: string;
  readonly group: string;
  readonly complexity: string;
}
