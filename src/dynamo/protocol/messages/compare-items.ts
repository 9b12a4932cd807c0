// Encodes the items of a batch of reads whose versions other replicas confirm (`compare-many`).
//
//   item    as in batch-items.ts; its bytes are one of
//             nothing                                  the key is absent
//             version                                  it begins with the format of the object
//             u8 0 | u64 digest of the slot | version  see reads/vouching.ts

import type { ByteSpan } from '../../../base/bytes.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { Digest } from '../../../parts/storage/engine-key.ts';
import type { BatchItems } from './batch-items.ts';

/** No object has this format. */
const WITH_DIGEST = 0;
const DIGEST_ITEM_BYTES = 9;

/** The version is the first `length` bytes of `copy`. */
export function addCompareItem(
  items: BatchItems,
  key: KeySpan,
  copy: ByteSpan,
  length: number,
  slotDigest: Digest | undefined,
): void {
  if (slotDigest === undefined) {
    items.addPrefix(key, copy, length);
    return;
  }
  const at = items.begin(key, DIGEST_ITEM_BYTES + length);
  const { buffer } = items;
  buffer[at] = WITH_DIGEST;
  buffer.writeInt32BE(slotDigest.high, at + 1);
  const versionFrom = buffer.writeInt32BE(slotDigest.low, at + 5);
  for (let i = 0; i < length; i++) buffer[versionFrom + i] = copy.bytes[copy.from + i] as number;
  items.end(at, versionFrom + length);
}

/** Points `version` at the version in the bytes of an item, and returns the digest before it. */
export function readCompareItem(
  { bytes, from, length }: ByteSpan,
  version: ByteSpan,
): Digest | undefined {
  if (length <= DIGEST_ITEM_BYTES || bytes[from] !== WITH_DIGEST) {
    version.pointAt(bytes, from, length);
    return undefined;
  }
  version.pointAt(bytes, from + DIGEST_ITEM_BYTES, length - DIGEST_ITEM_BYTES);
  return { high: bytes.readInt32BE(from + 1), low: bytes.readInt32BE(from + 5) };
}
