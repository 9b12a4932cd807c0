// Applies the merge function of a keyspace to the objects in a portion of a snapshot. An export has
// the values that clients read, and only the nodes can run a merge module.

import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import type { Merger } from '../../../dynamo/merge/merger.ts';
import { mergedValues } from '../../../dynamo/objects/merged-values.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import { decodeItems, encodeItems, type SlotItem } from '../slot-reads/slot-items.ts';
import { decodeParts, encodeParts, type SlotPart } from '../slot-reads/slot-part.ts';

export interface MergeSetting {
  readonly keyspace: Keyspace;
  readonly merger: Merger;
  readonly nowMs: number;
}

/** Returns the parts with one value for each key. Siblings that cannot be merged stay. */
export async function withMergedValues(parts: Buffer, setting: MergeSetting): Promise<Buffer> {
  const keyspace = setting.keyspace.number;
  const merged: SlotPart[] = [];
  for (const part of decodeParts(parts)) {
    const items: SlotItem[] = [];
    for (const { key, object, slot } of decodeItems(part.items)) {
      items.push({
        slot,
        key,
        object: await mergeObject({ keyspace, slot, key }, object, setting),
      });
    }
    merged.push({ ...part, items: encodeItems(items) });
  }
  return encodeParts(merged);
}

async function mergeObject(at: KeyAt, encoded: Buffer, setting: MergeSetting): Promise<Buffer> {
  const object = decodeObject(encoded);
  const live = liveSiblings(object, setting.nowMs);
  if (isPage(at) || live.length === 0 || live.some((each) => each.isCollection)) return encoded;
  const { values } = await mergedValues(setting.merger, setting.keyspace, at, live);
  if (values === live) return encoded;
  const siblings = values.map((value) => ({ ...value, isTombstone: false }));
  return encodeObject({ context: object.context, siblings });
}
