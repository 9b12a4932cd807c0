// Makes paged strings whole if they have siblings, for a backup without a snapshot. The chunks of
// such a backup have only the newest value of a key.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import { StringAssembly } from '../../replication/strings/string-assembly.ts';
import { type Copies, PAGE_BYTES } from './quorum-copies.ts';
import { decodeItems, encodeItems } from './slot-items.ts';
import { hasPagedSibling } from './whole-strings.ts';

const plain = new PlainObject();

/** The copies end early once the assembled strings fill a page. Rejects with NO_ANSWER. */
export async function withAssembledSiblings(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
  copies: Copies,
): Promise<Copies> {
  const items = decodeItems(copies.items);
  let assembledBytes = 0;
  for (const [index, { key, object, slot }] of items.entries()) {
    if (plain.readAnyType(object, 0, object.length)) continue;
    const stored = decodeObject(object);
    if (!hasPagedSibling(stored, context.view.wallMs())) continue;
    const whole = encodeObject(await assemble(context, { keyspace, slot, key }, stored));
    items[index] = { slot, key, object: whole };
    assembledBytes += whole.length;
    if (assembledBytes < PAGE_BYTES) continue;
    return { items: encodeItems(items.slice(0, index + 1)), next: { slot, after: key } };
  }
  return assembledBytes === 0 ? copies : { items: encodeItems(items), next: copies.next };
}

async function assemble(context: ReplicationContext, at: KeyAt, object: StoredObject) {
  const keyspace = context.view.keyspace(at.keyspace, at.slot);
  const deadlineMs = context.clock.monotonicMs() + context.requestMs;
  const whole = await new StringAssembly(context, object, { keyspace, at, deadlineMs }).run();
  if (whole !== undefined) return whole;
  const why = 'no reachable replica has all pages of a large string';
  throw new KvorumError('NO_ANSWER', why, 'Start all nodes, and run the backup again.');
}
