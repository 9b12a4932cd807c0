// The rights on which a running aggregation relies. A group has the values of many documents, and a
// cursor lives for minutes. So when the rights of the user change, it must still be allowed to read
// every key that has matched.

import type { Rights } from '../../../parts/access/rights.ts';
import { forEachRange, type Steps } from '../../../parts/datatypes/steps.ts';
import type { KeyFilter } from '../../../parts/search/clause-binder.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import { findReadableKeys, type IndexUser, recheckQuery } from './index-rights.ts';

export class AggregationRights {
  /** Which keys the query may find, or undefined if it may find all. */
  readonly mayRead: KeyFilter | undefined;
  readonly #user: IndexUser;
  readonly #definition: IndexDefinition;
  #checkedRights: Rights;

  /** Throws IndexDenial if the user may read no key of the index. */
  constructor(
    { args, caller, command, environment, keyspace }: IndexUser,
    definition: IndexDefinition,
  ) {
    // The connection may log in again or swap its database, and its arguments are overwritten.
    this.#user = {
      args: args.slice(0, 2).map((word) => Buffer.from(word)),
      caller: { account: caller.account },
      command,
      environment: { node: { keyspaces: environment.node.keyspaces } },
      keyspace,
    };
    this.#definition = definition;
    this.#checkedRights = caller.account.rights;
    this.mayRead = findReadableKeys(this.#user, definition);
  }

  /** Throws IndexDenial if a right has been lost. `keys` matter only if `mayRead` is defined. */
  *recheck(keys: readonly string[] = []): Steps<void> {
    const { account } = this.#user.caller;
    const isFiltered = this.mayRead !== undefined;
    const check = (some: readonly string[]) => {
      recheckQuery(this.#user, this.#definition, { isFiltered, keys: some });
    };
    while (this.#checkedRights !== account.rights) {
      const { rights } = account;
      check([]);
      yield* forEachRange(keys.length, (start, end) => check(keys.slice(start, end)));
      this.#checkedRights = rights;
    }
  }
}
