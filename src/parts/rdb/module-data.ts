// Skips the data that modules store in RDB files and DUMP payloads. Every field has a tag, so the
// data can be skipped without the module that wrote it.
//
//   fields:        { tag │ integer, float, double or string }* │ 0
//   key metadata:  243 │ number of classes │ { class, 4 bytes │ fields }*        (Redis 8.6)

import { badBytes } from '../../base/bytes.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import { readLength, skipString } from './rdb-string.ts';

/** In Redis' format this opcode precedes the type of a key that has metadata. */
export const KEY_METADATA = 243;

const TAG = { end: 0, signed: 1, unsigned: 2, float: 3, double: 4, string: 5 } as const;
const CLASS_BYTES = 4;

/** Skips the fields of a module and returns whether any of them was a string. */
export function* skipModuleFields(input: ByteInput): Reading<boolean> {
  let hasString = false;
  while (true) {
    const tag = yield* readLength(input);
    if (tag === TAG.end) return hasString;
    if (tag === TAG.signed || tag === TAG.unsigned) yield* readLength(input);
    else if (tag === TAG.float) yield* input.skip(4);
    else if (tag === TAG.double) yield* input.skip(8);
    else if (tag === TAG.string) yield* skipString(input);
    else throw badBytes(`module data has a field with the unknown tag ${tag}`);
    hasString ||= tag === TAG.string;
  }
}

/** Skips what follows the opcode KEY_METADATA. */
export function* skipKeyMetadata(input: ByteInput): Reading<void> {
  for (let classes = yield* readLength(input); classes > 0; classes--) {
    yield* input.skip(CLASS_BYTES);
    yield* skipModuleFields(input);
  }
}
