// While a member runs release 0.1.0, a transaction across slots waits on the client's node until
// its keyspace is gathered in one replica group (protocol/partitioning.ts).

import { KvorumError } from '../../../base/errors.ts';
import { recheckPermission } from '../../../commands/permissions.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { SINGLE_SLOT_ONLY } from '../../../commands/transactions/transaction-runner.ts';
import { sleep } from '../../../host/host.ts';
import type { ClientCall } from '../state/client-call.ts';
import type { LeaderWork } from './leader-work.ts';

/** Interval at which a transaction checks whether its keyspace has been gathered. */
const POLL_MS = 50;

export const STILL_MOVING = new KvorumError(
  'KEYSPACE_GATHERING',
  'the slots of the keyspace are still moving',
  'Nothing was done. Retry the request.',
);

/** Whether this node knows that no leader would admit a second slot. */
export function refusesSecondSlot({ keyspace, server, store }: ClientCall): boolean {
  return server.isSingleSlot || store.partitioning.refusal(keyspace) !== undefined;
}

/**
 * Waits until the keyspace has been gathered. Resolves with the error reply if the user has lost a
 * permission meanwhile. Rejects with the errors of Partitioning.gather.
 */
export async function awaitGathering(
  call: ClientCall,
  work: LeaderWork,
): Promise<Reply | undefined> {
  if (call.server.isSingleSlot) throw SINGLE_SLOT_ONLY;
  for (;;) {
    const state = call.store.partitioning.gather(call.keyspace);
    if (state === undefined) return undefined;
    if (state !== 'waiting') throw state;
    const denial = await pauseWhileMoving(call, work);
    if (denial !== undefined) return denial;
  }
}

/** Waits for a moment. Resolves with the error reply if the user has lost a permission. */
export async function pauseWhileMoving(
  call: ClientCall,
  work: LeaderWork,
): Promise<Reply | undefined> {
  const { server, session } = call;
  await sleep(server.clock, POLL_MS);
  // The client has probably given up, or this node is stopping.
  const isAbandoned = session.isClosed || session.unblocksAtOnce !== undefined;
  if (isAbandoned) throw STILL_MOVING;
  return recheckPermission(call) ?? work.multi?.recheck();
}
