// The iterators of `pairs` and `ipairs`. A `for` loop recognizes them and runs them without a call.

import { checkInt32, checkTable, optional } from './arguments.ts';
import { NativeFunction } from './functions.ts';
import { NO_VALUES, type Results, type Values } from './values.ts';

export function next(args: Values): Results {
  const table = checkTable(args, 0);
  const cursor = table.nextCursor(table.cursorOf(optional(args, 1)));
  return cursor === 0 ? undefined : [table.keyAt(cursor), table.valueAt(cursor)];
}

export const PAIRS_ITERATOR = new NativeFunction(next);

export const IPAIRS_ITERATOR = new NativeFunction((args) => {
  const key = checkInt32(args, 1) + 1;
  const value = checkTable(args, 0).get(key);
  return value === undefined ? NO_VALUES : [key, value];
});
