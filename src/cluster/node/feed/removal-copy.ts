// Copies the retained removals of slots that this node is rebuilding, after it has lost its disk or
// gained the slots. Repair does not copy them, because a removed key equals an absent key. But this
// node may outlast all replicas that have seen the delete, while a consumer is away.

import { fanOut } from '../../../base/fan-out.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { ScanPosition } from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { RebuiltSlots } from '../../../dynamo/replication/replica/context.ts';
import type { FeedContext } from './feed-context.ts';
import type { Retention } from './retention.ts';

const WRITE_CONCURRENCY = 32;

/** Returns false if the member has failed. Rejects with the errors of the engine. */
export async function copyRemovals(
  { replica, send, stalls, view, watermarks }: FeedContext,
  retention: Retention,
  { member, keyspace, slots }: RebuiltSlots,
): Promise<boolean> {
  const { epoch } = view;
  for (const { fromSlot, toSlot } of slots.spans()) {
    let from: ScanPosition | undefined = { slot: fromSlot, after: undefined };
    while (from !== undefined) {
      const reply = await send(member, {
        kind: 'feed-list-removals',
        keyspace,
        epoch,
        from,
        toSlot,
      });
      if (reply.kind !== 'feed-removals') return false;
      await fanOut(reply.keys, WRITE_CONCURRENCY, async ({ slot, key }) => {
        await stalls.run(key.length, () => replica.recordRemoval({ keyspace, slot, key }));
      });
      retention.learn(reply.progress);
      // The watermark is the only trace of the keys that a flush has dropped.
      if (!descends(watermarks.keyspaceWatermarkOf(keyspace), reply.flushed)) {
        await watermarks.raiseKeyspace(keyspace, reply.flushed, replica.time);
      }
      from = reply.next;
    }
  }
  await retention.save();
  return view.epoch === epoch;
}
