// Stores a batch of copies on a fallback, each with a hint for the unreachable replica
// (put-batch.ts).

import { ByteReader } from '../../../base/bytes.ts';
import { readVersion } from '../../causality/object-format.ts';
import { descends } from '../../causality/version-vector.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type { HintsRequest, OtherCopy, Reply } from '../../protocol/messages/messages.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Resolves when all copies and hints are durable. Rejects if one of them cannot be stored. */
export async function storeHints(
  { replica, view }: ReplicationContext,
  { items, keyspace, target }: HintsRequest,
): Promise<Reply> {
  const configured = view.keyspace(keyspace);
  const others: OtherCopy[] = [];
  const store = async (reader: ItemReader) => {
    const { index } = reader;
    const at = { keyspace, slot: reader.key.slot, key: reader.key.view() };
    const object = reader.value.view();
    const merged = await replica.mergeFor(target, configured, at, object);
    const { context, verdict } = merged;
    if (!descends(readVersion(new ByteReader(object)).context, context))
      others.push({ index, context, verdict });
    await replica.whenVisible(configured, merged);
  };
  const reader = new ItemReader(keyspace, items);
  const storing: Promise<void>[] = [];
  try {
    while (reader.next()) storing.push(store(reader));
  } finally {
    await Promise.all(storing);
  }
  return { kind: 'stored-many', others };
}
