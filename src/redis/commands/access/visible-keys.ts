// Decides which key names a user may learn from a listing. Redis lists all names whatever the key
// patterns, but a name often is a secret itself, such as the token in `session:TOKEN`.

import { databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import type { Call } from '../call.ts';

const ALL_KEYS = Buffer.from('*');

/** Returns a test for the keys that the caller may see, or undefined if it may see all. */
export function findVisibility(call: Call): ((key: Buffer) => boolean) | undefined {
  const { rights } = call.caller.account;
  const database = findDatabase(call);
  if (rights.mayAccessMatches(database, ALL_KEYS)) return undefined;
  return (key) => rights.mayAccess(database, key);
}

/** Returns the pattern if the replicas may apply it to a page whose cursor the caller gets. */
export function findReplicaPattern(call: Call, pattern: Buffer | undefined): Buffer | undefined {
  const { rights } = call.caller.account;
  return pattern && rights.mayAccessMatches(findDatabase(call), pattern) ? pattern : undefined;
}

function findDatabase({ environment, keyspace, transaction }: Call): number {
  return transaction?.database ?? databaseAt(environment.node.keyspaces, keyspace);
}
