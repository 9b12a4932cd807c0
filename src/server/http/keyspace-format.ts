// How the keyspace routes read and write definitions. The daemon provides the implementation.

import type { TObject } from 'typebox';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';

/** The keys of a [[keyspaces]] table with their values, without the name and the number. */
export type Options = Readonly<Record<string, unknown>>;

/** Translates between keyspaces and options; see config/keyspace-options.ts. */
export interface KeyspaceFormat {
  readonly schema: TObject;
  optionsOf(keyspace: Keyspace): Options;
  /** `first` is keyspace 0, whose copies are the default. Throws BAD_OPTION. */
  create(id: { name: string; number: KeyspaceNumber }, options: Options, first: Keyspace): Keyspace;
  /** The options may include a new name. Throws BAD_OPTION. */
  alter(current: Keyspace, options: Options): Keyspace;
}
