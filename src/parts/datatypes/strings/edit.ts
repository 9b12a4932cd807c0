// An `Edit` computes the new value of one string from its previous value: INCR, APPEND, SETBIT. The
// handler of a command passes it to its keys, which apply it while nothing else writes the key: the
// leader's batch, or without a majority the first live primary. So it is never retried.
//
// An `Edit` consists of a name and arguments, so that it can be sent to that primary. It is a pure
// function: the handler applies it again to the previous value, which the write's outcome contains
// anyway, to compute the reply.

import { changeExpiry } from '../expiry.ts';
import { editBitField, listFieldRanges } from './bit-fields.ts';
import { setIf } from './comparisons.ts';
import { addFloat, addInteger } from './counters.ts';
import { type EditReply, type EditResult, NOT_A_STRING, type ValueBefore } from './edited.ts';
import { type ByteRange, NO_RANGES } from './excerpt.ts';
import { appendBytes, listBitRanges, setBit, setRange } from './ranges.ts';

export interface Edit {
  readonly kind: 'edit';
  readonly name: EditName;
  readonly words: readonly Buffer[];
}

export type EditFunction = (
  words: readonly Buffer[],
  before: ValueBefore | undefined,
) => EditResult;

/**
 * The read-modify-write operations. The position in this list is an operation's number in the
 * inter-node protocol.
 */
const FUNCTIONS = {
  add: addInteger,
  'add-float': addFloat,
  append: appendBytes,
  'set-range': setRange,
  'set-bit': setBit,
  'bit-field': editBitField,
  expiry: changeExpiry,
  'set-if': setIf,
} as const satisfies Record<string, EditFunction>;

export type EditName = keyof typeof FUNCTIONS;

export const EDIT_NAMES = Object.keys(FUNCTIONS) as readonly EditName[];

/** The edits that patch a string, with the ranges that they read. An excerpt is enough for them. */
const READ_RANGES = new Map<EditName, (words: readonly Buffer[]) => readonly ByteRange[]>([
  ['append', () => NO_RANGES],
  ['set-range', () => NO_RANGES],
  ['set-bit', listBitRanges],
  ['bit-field', listFieldRanges],
]);

export function isPatch({ name }: Edit): boolean {
  return READ_RANGES.has(name);
}

/** Returns undefined if the edit needs the whole value. */
export function listReadRanges({ name, words }: Edit): readonly ByteRange[] | undefined {
  return READ_RANGES.get(name)?.(words);
}

export function evaluateEdit({ name, words }: Edit, before: ValueBefore | undefined): EditResult {
  if (!before?.isCollection || name === 'expiry') return FUNCTIONS[name](words, before);
  // As in Redis, invalid arguments are reported before a wrong type.
  const result = FUNCTIONS[name](words, undefined);
  return result.isMalformed ? result : NOT_A_STRING;
}

/**
 * Returns the error reply if the arguments are invalid regardless of the value, otherwise
 * undefined.
 */
export function validateEdit(edit: Edit): EditReply | undefined {
  const { answer, isMalformed } = evaluateEdit(edit, undefined);
  return isMalformed ? answer : undefined;
}
