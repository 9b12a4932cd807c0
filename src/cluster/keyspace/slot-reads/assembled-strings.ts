// Makes paged strings whole, for a backup without a snapshot. The chunks of such a backup have only
// the newest value of a key.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { StringAssembly } from '../../../dynamo/replication/strings/string-assembly.ts';
import type { Copies } from './quorum-copies.ts';
import { hasPagedSibling, replacePagedStrings } from './whole-strings.ts';

const INCOMPLETE = new KvorumError(
  'NO_ANSWER',
  'no reachable replica has all pages of a large string',
  'Start all nodes, and run the backup again.',
);

/** See replacePagedStrings(). Rejects with NO_ANSWER. */
export function withAssembledStrings(
  context: ReplicationContext,
  number: KeyspaceNumber,
  copies: Copies,
): Promise<Copies> {
  const { clock, requestMs, view } = context;
  const nowMs = view.wallMs();
  return replacePagedStrings(copies, nowMs, async ({ key, slot }, stored) => {
    const keyspace = view.keyspace(number, slot);
    const at = { keyspace: number, slot, key };
    const deadlineMs = clock.monotonicMs() + requestMs;
    const assembled = await new StringAssembly(context, stored, { keyspace, at, deadlineMs }).run();
    if (assembled !== undefined) return assembled;
    if (hasPagedSibling(stored, nowMs)) throw INCOMPLETE;
    // The head stays, and its chunks come from the leader, which knows if a flush has ended it.
    return stored;
  });
}
