// The leader's part of freeing pages. A sweeper (sweeper.ts) only suggests what to free, from a
// copy that may be stale. The leader decides, on keys that a majority has checked.

import type { Slot } from '../../../base/ids.ts';
import { isLive } from '../../../dynamo/causality/siblings.ts';
import type { Sweep, SweepState } from '../../../dynamo/protocol/messages/page-commands.ts';
import { ANCHOR } from '../../../dynamo/protocol/page-keys.ts';
import { awaitsHead, decodeAnchor, headOf, isLoadSuperseded } from '../pages/anchor.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { WriteSetPages } from '../write-set/write-set-pages.ts';

/** Number of detached pages that one step reads and frees. */
const DETACHED_PER_STEP = 512;

/** Executes one step. Heads that had expired at `erasableMs` have expired on all good clocks. */
export function sweep(
  keys: BatchKeys,
  slot: Slot,
  { id, pages }: Sweep,
  erasableMs: number,
): SweepState {
  const { freezes } = keys.pages;
  if (freezes.of(slot, id).length > 0 || freezes.withToken(id) !== undefined) return 'needed';
  const anchor = keys.pages.read({ slot, id, page: ANCHOR });
  if (anchor !== undefined) {
    const decoded = decodeAnchor(anchor);
    const { key } = decoded;
    const object = keys.objectOf(slot, key);
    if (headOf(object, id, erasableMs) !== undefined) {
      const hasMore = new WriteSetPages(keys.pages, { slot, key }, id).freeDetached(
        DETACHED_PER_STEP,
      );
      return hasMore ? 'trimming' : 'needed';
    }
    const isSuperseded = isLoadSuperseded(
      keys.pages.objectBefore({ slot, id, page: ANCHOR }),
      object,
    );
    const { context, keyspace, nowMs } = keys.writeSet;
    const isLoading = context.replica.loads.isHeld(keyspace.number);
    if (awaitsHead(decoded, nowMs, isLoading) && !isSuperseded) return 'needed';
    // Whatever has replaced the head may be on this node only, and a later leader may have a slower
    // clock. So the entry that gives up the pages also settles the key.
    const { siblings } = object;
    const isExpired =
      siblings.some(({ isCollection }) => isCollection) &&
      !siblings.some((sibling) => isLive(sibling, erasableMs));
    if (isExpired) keys.expire(slot, key, undefined);
    else keys.replicate(slot, key);
    keys.pages.write({ slot, id, page: ANCHOR }, undefined);
  }
  // A loaded page has no position, so it would stay as a sibling of a write that has not read it.
  if (keys.writeSet.keyspace.conflictRule !== 'latest') {
    const addresses = pages.map((page) => ({ slot, id, page }));
    for (const at of addresses) keys.pages.prefetch(at);
    for (const at of addresses) keys.pages.read(at);
  }
  for (const page of pages) keys.pages.write({ slot, id, page }, undefined);
  return 'freed';
}
