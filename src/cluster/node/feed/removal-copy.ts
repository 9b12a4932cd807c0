// Copies the retained removals of slots that this node is rebuilding, after it has lost its disk or
// gained the slots. Repair does not copy them, because a removed key equals an absent key. But this
// node may outlast all replicas that have seen the delete, while a consumer is away.

import { fanOut } from '../../../base/fan-out.ts';
import { sleep } from '../../../base/host/host.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type {
  ListRemovals,
  ScanPosition,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { PeerResponse } from '../../../dynamo/protocol/peers.ts';
import type { RebuiltSlots } from '../../../dynamo/replication/replica/context.ts';
import type { FeedContext } from './feed-context.ts';
import type { Retention } from './retention.ts';

const WRITE_CONCURRENCY = 32;
const RETRY_DELAYS_MS = [10, 30, 100];

/** Returns false if the member has failed. Rejects with the errors of the engine. */
export async function copyRemovals(
  context: FeedContext,
  retention: Retention,
  { member, keyspace, slots }: RebuiltSlots,
): Promise<boolean> {
  const { replica, stalls, view, watermarks } = context;
  const { structureEpoch } = view;
  for (const { fromSlot, toSlot } of slots.spans()) {
    let from: ScanPosition | undefined = { slot: fromSlot, after: undefined };
    while (from !== undefined) {
      const reply = await listRemovals(context, member, { keyspace, from, toSlot });
      if (reply.kind !== 'feed-removals' || view.structureEpoch !== structureEpoch) return false;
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
  return view.structureEpoch === structureEpoch;
}

/** Repeats a request that is refused, as it is while one of the two nodes has a later topology. */
async function listRemovals(
  { clock, send, view }: FeedContext,
  member: MemberIndex,
  range: Pick<ListRemovals, 'keyspace' | 'from' | 'toSlot'>,
): Promise<PeerResponse> {
  const ask = () => send(member, { ...range, kind: 'feed-list-removals', epoch: view.epoch });
  let response = await ask();
  for (const delayMs of RETRY_DELAYS_MS) {
    if (response.kind !== 'refused') break;
    await sleep(clock, delayMs);
    response = await ask();
  }
  return response;
}
