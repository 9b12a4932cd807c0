// An upper bound for the size of an encoded object (causality/object-format.ts). With it, a write
// set checks its limits without encoding an object for each write.

import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';

/** The sizes of the parts of an object, if each varint has its greatest value. */
const HEAD_BYTES_MAX = 8;
const CONTEXT_ENTRY_BYTES_MAX = 17;
const SIBLING_BYTES_MAX = 56;
const TABLE_LENGTH_BYTES_MAX = 5;
const COUNTER_BYTES_MAX = 41;
const CONTRIBUTION_BYTES_MAX = 84;

export function encodedBytesMax({ context, siblings }: StoredObject): number {
  let bytes = HEAD_BYTES_MAX + CONTEXT_ENTRY_BYTES_MAX * context.length;
  for (const { counter, table, value } of siblings) {
    bytes += SIBLING_BYTES_MAX + value.length;
    if (table !== undefined) bytes += TABLE_LENGTH_BYTES_MAX + table.length;
    if (counter !== undefined)
      bytes += COUNTER_BYTES_MAX + CONTRIBUTION_BYTES_MAX * counter.contributions.length;
  }
  return bytes;
}
