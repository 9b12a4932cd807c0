// Decides which key names a user may learn from a listing. Redis lists all names whatever the key
// patterns, but a name often is a secret itself, such as the token in `session:TOKEN`.

import { databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import type { Call } from '../call.ts';

/** Returns a test for the keys that the caller may see, or undefined if it may see all. */
export function findVisibility(call: Call): ((key: Buffer) => boolean) | undefined {
  const { caller, environment, keyspace, transaction } = call;
  const { mayAll, rights } = caller.account;
  if (mayAll) return undefined;
  const database = transaction?.database ?? databaseAt(environment.node.keyspaces, keyspace);
  return (key) => rights.mayAccess(database, key);
}
