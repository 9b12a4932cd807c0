// Makes paged strings whole, for a backup without a snapshot. The chunks of such a backup have only
// the newest value of a key.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { StringAssembly } from '../../../dynamo/replication/strings/string-assembly.ts';
import { type Copies, PORTION_BYTES } from './quorum-copies.ts';
import { decodeItems, encodeItems } from './slot-items.ts';
import { findPagedStrings } from './whole-strings.ts';

const INCOMPLETE = new KvorumError(
  'NO_ANSWER',
  'no reachable replica has all pages of a large string',
  'Start all nodes, and run the backup again.',
);

const plain = new PlainObject();

/** The copies end early once the assembled strings fill a portion. Rejects with NO_ANSWER. */
export async function withAssembledStrings(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
  copies: Copies,
): Promise<Copies> {
  const items = decodeItems(copies.items);
  let assembledBytes = 0;
  for (const [index, { key, object, slot }] of items.entries()) {
    if (plain.read(object, 0, object.length)) continue;
    const stored = decodeObject(object);
    const strings = findPagedStrings(stored, context.view.wallMs());
    if (strings === undefined) continue;
    const assembled = await assemble(context, { keyspace, slot, key }, stored);
    if (assembled === undefined) {
      if (strings.length > 1) throw INCOMPLETE;
      // The head stays, and its chunks come from the leader, which knows if a flush has ended it.
      continue;
    }
    const whole = encodeObject(assembled);
    items[index] = { slot, key, object: whole };
    assembledBytes += whole.length;
    if (assembledBytes < PORTION_BYTES) continue;
    return { items: encodeItems(items.slice(0, index + 1)), next: { slot, after: key } };
  }
  return assembledBytes === 0 ? copies : { items: encodeItems(items), next: copies.next };
}

function assemble(context: ReplicationContext, at: KeyAt, object: StoredObject) {
  const keyspace = context.view.keyspace(at.keyspace, at.slot);
  const deadlineMs = context.clock.monotonicMs() + context.requestMs;
  return new StringAssembly(context, object, { keyspace, at, deadlineMs }).run();
}
