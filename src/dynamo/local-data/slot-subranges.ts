// Divides a large slot into subranges of consecutive keys, so that background work can keep state
// for each subrange, and read only the subranges that need it. A slot begins as one subrange. Each
// portion that is read from the start of a subrange becomes a subrange, so the boundaries follow
// the keys as they come and go:
//
//   before   ├── a ──┼─ b ─┼─────── c ───────┤
//   portion             ├───────────┤
//   after    ├── a ──┼─── new ───┼──── c ────┤

import { copyUnpooled } from '../../base/bytes.ts';
import { bisect } from '../../base/lists/bisect.ts';
import type { ScanLimits } from '../../parts/storage/engine.ts';
import type { SlotAt } from '../protocol/addressing.ts';
import type { NodeEngine } from './node-engine.ts';

export interface Subrange {
  /** The last key of the previous subrange; undefined in the first subrange. */
  after: Buffer | undefined;
}

/** Beyond a million keys, the subranges grow instead of their number, which bounds their memory. */
const SUBRANGES_PREFERRED = 8_192;
const SUBRANGE_KEYS_MIN = 128;
const SUBRANGE_KEYS_MAX = 4_096;

/** Returns the limits of a portion that is to become a subrange. */
export function subrangeLimits(engine: NodeEngine, { keyspace, slot }: SlotAt): ScanLimits {
  const keys = Math.ceil(engine.countOf(keyspace, slot) / SUBRANGES_PREFERRED);
  const entriesMax = Math.min(SUBRANGE_KEYS_MAX, Math.max(SUBRANGE_KEYS_MIN, keys));
  return { entriesMax, bytesMax: 1024 * 1024 };
}

function indexOfKey(subranges: readonly Subrange[], key: Buffer): number {
  // The first subrange has no lower bound.
  return bisect(subranges.length - 1, (at) => key.compare(subranges[at + 1]?.after as Buffer) > 0);
}

export function subrangeOf<T extends Subrange>(subranges: readonly T[], key: Buffer): T {
  return subranges[indexOfKey(subranges, key)] as T;
}

/**
 * Puts the subrange of a portion at `index`. It ends with the key `last`, or with the slot. Returns
 * the subranges that it covers completely. The rest of a partly covered subrange keeps its state.
 */
export function replaceSubranges<T extends Subrange>(
  subranges: T[],
  index: number,
  { subrange, last }: { readonly subrange: T; readonly last: Buffer | undefined },
): T[] {
  if (last === undefined) return subranges.splice(index, subranges.length, subrange);
  const end = indexOfKey(subranges, last);
  if (subranges[end + 1]?.after?.equals(last))
    return subranges.splice(index, end + 1 - index, subrange);
  (subranges[end] as T).after = copyUnpooled(last);
  return subranges.splice(index, end - index, subrange);
}
