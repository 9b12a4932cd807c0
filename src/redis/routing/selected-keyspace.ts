// Finds the keyspace that SELECT names, for connections and transactions.

import { printable } from '../../base/byte-text.ts';
import { integer64 } from '../../base/integer64.ts';
import {
  databaseOf,
  findKeyspace,
  formatKeyspaceNames,
  type Keyspace,
} from '../../dynamo/protocol/keyspace.ts';
import { NOT_AN_INTEGER, replyOfThrown } from '../commands/replies/error-replies.ts';
import { error, type Refused } from '../commands/replies/reply.ts';
import type { ClientCall } from '../server-state/client-call.ts';

const INT32_MAX = 2n ** 31n - 1n;

/** The argument is the name of a keyspace, or its number, which is its database number. */
export function findSelected({ args, store }: ClientCall): Keyspace | Refused {
  const name = printable(args[1] as Buffer);
  if (!/^[-+]?\d+$/.test(name)) {
    try {
      return findKeyspace(store.keyspaces, name);
    } catch (thrown) {
      return { refused: replyOfThrown(thrown) };
    }
  }
  const number = integer64(args[1]);
  if (number === undefined || number > INT32_MAX || number < -INT32_MAX - 1n) {
    return { refused: NOT_AN_INTEGER };
  }
  const keyspace = store.keyspaces.find((each) => databaseOf(each) === Number(number));
  if (keyspace !== undefined) return keyspace;
  const known = formatKeyspaceNames(store.keyspaces);
  return {
    refused: error(`ERR DB index is out of range (there are: ${known}) [NO_SUCH_KEYSPACE]`),
  };
}
