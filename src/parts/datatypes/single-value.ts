// The types that are one value, such as a JSON document (base/data-types.ts). The value is the only
// element of a collection. So a short value stays in the head and a long value takes a page, and
// expiry, repair and backups treat it like any collection.

import type { SingleValueType } from '../../base/data-types.ts';
import type { Collection } from './collection.ts';
import { parseJsonInSteps } from './json/parser.ts';
import { printInSteps } from './json/printer.ts';
import { JsonError } from './json/value.ts';
import type { Steps } from './steps.ts';
import { valueAt, valueEntry } from './tree/tree.ts';

/** As large as the longest argument of a command, so that one command can copy any value. */
export const SINGLE_VALUE_BYTES_MAX = 16 * 1024 * 1024;

type Normalizer = (bytes: Buffer) => Steps<Buffer | undefined>;

const NORMALIZERS: Readonly<Record<SingleValueType, Normalizer>> = {
  *json(text) {
    try {
      return yield* printInSteps(yield* parseJsonInSteps(text));
    } catch (error) {
      if (error instanceof JsonError) return undefined;
      throw error;
    }
  },
};

export function readSingleValue(collection: Collection): Buffer {
  return collection.tree(0).map(0, 1, valueAt)[0] as Buffer;
}

export function writeSingleValue(collection: Collection, value: Buffer): void {
  const tree = collection.tree(0);
  if (tree.count === 0) tree.append([valueEntry(value)]);
  else tree.replaceAt(0, value);
}

/**
 * Returns the form in which a value from a dump or a file is stored, or undefined if it is invalid
 * or beyond a limit. Commands rely on that form, so no other bytes may be stored.
 */
export function* normalizeSingleValue(
  type: SingleValueType,
  bytes: Buffer,
): Steps<Buffer | undefined> {
  const value = yield* NORMALIZERS[type](bytes);
  return value !== undefined && value.length <= SINGLE_VALUE_BYTES_MAX ? value : undefined;
}
