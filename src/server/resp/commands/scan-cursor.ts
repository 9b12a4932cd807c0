// The cursors of SCAN and KV.SCAN. A cursor is a decimal number below 10^14 that stands for a
// position in the order of all keys, and is valid on every node.
//
//   0                          begins and ends a scan
//   slot × 2^32 + 1            the start of a slot, which needs no state; at most 2^46
//   above 2^46                 a position after a key (keyspace/listing/saved-cursors.ts)

import { SLOT_COUNT } from '../../../base/ids.ts';
import { isSavedCursor } from '../../../cluster/keyspace/listing/cursor-numbers.ts';
import { startOfSlot } from '../../../cluster/keyspace/listing/key-positions.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import type { ClientCall } from '../../../redis/server-state/client-call.ts';

const SLOT_STEP = 2 ** 32;

type Scan = Pick<ClientCall, 'keyspace' | 'store'>;

/** Returns the cursor of the next page. `previous` is the cursor that the client has sent. */
export function issueCursor(
  { keyspace, store }: Scan,
  next: KeyPosition | undefined,
  previous: number,
): string {
  if (next === undefined) return '0';
  if (next.after !== undefined) return String(store.saveCursor(keyspace, next, previous));
  return String(next.slot * SLOT_STEP + 1);
}

/** Returns the position of a cursor. A number that no node issues ends the scan: undefined. */
export async function resolveCursor(
  { keyspace, store }: Scan,
  cursor: number,
): Promise<KeyPosition | undefined> {
  if (cursor === 0) return startOfSlot(0);
  if (isSavedCursor(cursor)) return await store.loadCursor(keyspace, cursor);
  if (cursor > SLOT_COUNT * SLOT_STEP) return undefined;
  return startOfSlot(Math.floor((cursor - 1) / SLOT_STEP));
}
