// Adapts a user module to the MergeFunction interface. The module exports `merge(a, b)`, and may
// declare the type of its arguments and result:
//
//   export const values = 'bytes';   Uint8Array (the default); the result may also be a string
//   export const values = 'json';    the value as JSON.parse returns it
//
// The function may change its arguments. Its result is validated, because undefined, a promise or a
// Set would be lost if it were stored as JSON.

import { KvorumError } from '../../base/errors.ts';
import { canonicalJson, kindOf, parseJson } from './canonical-json.ts';
import type { MergeFunction } from './merge-function.ts';

type Merge = (a: unknown, b: unknown) => unknown;

/** Creates a merge function from a module's exports. Throws BAD_MERGE. */
export function toMergeFunction(exported: Readonly<Record<string, unknown>>): MergeFunction {
  // Node.js finds only some of the names that a CommonJS module exports; `default` has them all.
  const { merge, values = 'bytes' } = { ...Object(exported.default), ...exported };
  if (typeof merge !== 'function') {
    const names = Object.keys(exported).join(', ') || 'nothing';
    const why = merge === undefined ? `it exports ${names}` : `merge is ${kindOf(merge)}`;
    throw badMerge(
      `no function "merge" is exported: ${why}`,
      'Export it like this: export function merge(a, b)',
    );
  }
  if (values === 'bytes') return onBytes(merge as Merge);
  if (values === 'json') return onJson(merge as Merge);
  const fix = "Use export const values = 'json'; or omit the export.";
  throw badMerge(`"values" is ${kindOf(values)}, neither 'bytes' nor 'json'`, fix);
}

export function badMerge(message: string, fix: string, cause?: unknown): KvorumError {
  return new KvorumError('BAD_MERGE', message, fix, cause);
}

function onBytes(merge: Merge): MergeFunction {
  return {
    open: ({ value }) => new Uint8Array(value),
    merge: (a, b) => requireBytes(merge(a, b)),
    close: (state) => state as Uint8Array,
  };
}

function onJson(merge: Merge): MergeFunction {
  return {
    open: ({ value }) => parseJson(value),
    // The result is converted to JSON and back, so that the next step of the same merge sees the
    // same value as a later merge of the stored result.
    merge: (a, b) => JSON.parse(canonicalJson(merge(a, b))),
    close: (state) => Buffer.from(canonicalJson(state)),
  };
}

function requireBytes(result: unknown): Uint8Array {
  if (typeof result === 'string') return Buffer.from(result);
  if (result instanceof Uint8Array) return result;
  throw new TypeError(`merge returned ${kindOf(result)} instead of bytes or a string`);
}
