// An edit computes the value of a key from the one before: INCR, APPEND, SETBIT. The coordinator of
// the write applies it while no other writer works on the key, so each edit counts once, and no
// client has to try again because another was faster.
//
// An edit is a name and some words, so that it can travel to the leader of the slot. It is a pure
// function: the node that was asked applies it once more to the value before, which the outcome of
// a write tells anyway, and has the answer for its client.

import { addFloat, addInteger } from './add.ts';
import { editBitField } from './bit-field.ts';
import { appendBytes, setBit, setRange } from './bytes-edits.ts';
import type { EditAnswer, Edited, ValueBefore } from './edited.ts';
import { changeExpiry } from './expiry-edit.ts';

export interface Edit {
  readonly kind: 'edit';
  readonly name: EditName;
  readonly words: readonly Buffer[];
}

export type EditFunction = (words: readonly Buffer[], before: ValueBefore | undefined) => Edited;

/** The place in this list is the number of an edit between nodes. */
const FUNCTIONS = {
  add: addInteger,
  'add-float': addFloat,
  append: appendBytes,
  'set-range': setRange,
  'set-bit': setBit,
  'bit-field': editBitField,
  expiry: changeExpiry,
} as const satisfies Record<string, EditFunction>;

export type EditName = keyof typeof FUNCTIONS;

export const EDIT_NAMES = Object.keys(FUNCTIONS) as readonly EditName[];

export function edited({ name, words }: Edit, before: ValueBefore | undefined): Edited {
  return FUNCTIONS[name](words, before);
}

/** The error of an edit whose words are wrong whatever the value is; undefined if they are not. */
export function refusalOf(edit: Edit): EditAnswer | undefined {
  const { answer, isMalformed } = edited(edit, undefined);
  return isMalformed ? answer : undefined;
}
