// Responds to nodes without the capability `key-ranges`, which compare a slot in ranges of hashes.
// Each of their requests reads the whole slot.

import type { SlotAt } from '../../protocol/addressing.ts';
import { digestOf } from '../../protocol/hash-tree.ts';
import type {
  ComparedPart,
  HashRange,
  KeysReply,
  KeysRequest,
} from '../../protocol/messages/messages.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { listLocalKeys } from '../replica/local-keys.ts';
import { listLocalPages } from '../replica/local-pages.ts';
import {
  type DigestedKey,
  KEY_BYTES_MAX,
  KEYS_MAX,
  respondToFingerprints,
} from './key-fingerprints.ts';

interface SlotKeys {
  /** The keys of the hash range in listing order, which is by hash. */
  readonly keys: readonly DigestedKey[];
  /** The keys are complete up to this hash, inclusive. */
  readonly toHash: number;
}

function byHash(a: { readonly hash: number }, b: { readonly hash: number }): number {
  return a.hash - b.hash;
}

/** Reads at most KEYS_MAX keys of the range, and its pages. Rejects if Engine.scan does. */
async function readSlotKeys(
  context: ReplicationContext,
  { keyspace, slot }: SlotAt,
  { fromHash, toHash }: HashRange,
): Promise<SlotKeys> {
  const from = { slot, hash: fromHash };
  const requested = { keyspace, from, toSlot: slot, count: KEYS_MAX };
  const { entries, next } = await listLocalKeys(context, { kind: 'list-slots', ...requested });
  const listed = next === undefined ? toHash : Math.min(toHash, next.hash - 1);
  const pages = await listLocalPages(
    context.engine,
    { keyspace, slot },
    { fromHash, toHash: listed },
  );
  const end = pages.toHash;
  const all = pages.entries.length === 0 ? entries : [...entries, ...pages.entries].sort(byHash);
  const keys: DigestedKey[] = [];
  for (const { hash, key, version } of all) {
    if (hash > end) break;
    const digest = digestOf(context.digestSeed, { keyspace, slot, key }, version.context);
    keys.push({ hash, key, version, digest });
  }
  return { keys, toHash: end };
}

/**
 * Responds to at least the first part of the request, and to further parts while the response has
 * room. Rejects if Engine.scan fails for the first part.
 */
export async function respondToKeys(
  context: ReplicationContext,
  { keyspace, salt, parts: requested }: KeysRequest,
): Promise<KeysReply> {
  const compared: ComparedPart[] = [];
  let count = 0;
  let bytes = 0;
  for (const { slot, fingerprints, ...hashes } of requested) {
    if (count >= KEYS_MAX || bytes >= KEY_BYTES_MAX) break;
    const ours = await tryReadKeys(
      readSlotKeys(context, { keyspace, slot }, hashes),
      compared.length > 0,
    );
    if (ours === undefined) break;
    const response = respondToFingerprints(fingerprints, salt, ours.keys);
    compared.push({ toHash: ours.toHash, ...response });
    count += response.keys.length;
    for (const { key } of response.keys) bytes += key.length;
  }
  return { kind: 'keys', parts: compared };
}

/**
 * Returns undefined if the keys cannot be read and `mayFail` is set. The response then ends before
 * this part, and the requester sees the failure when this part comes first in its next request.
 */
async function tryReadKeys(
  keys: Promise<SlotKeys>,
  mayFail: boolean,
): Promise<SlotKeys | undefined> {
  try {
    return await keys;
  } catch (error) {
    if (!mayFail) throw error;
    return undefined;
  }
}
