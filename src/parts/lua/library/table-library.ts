// The library `table` (section 5.5 of the manual), with the functions that remain from Lua 5.0.

import {
  checkFunction,
  checkInt32,
  checkString,
  checkTable,
  optional,
} from '../runtime/arguments.ts';
import { call } from '../runtime/calls.ts';
import { libraryError } from '../runtime/errors.ts';
import { spend } from '../runtime/meter.ts';
import { lessThan, toText } from '../runtime/operations.ts';
import { StringBuilder } from '../runtime/strings.ts';
import {
  firstResult,
  isTruthy,
  type LuaValue,
  NO_VALUES,
  type Results,
  typeName,
  type Values,
} from '../runtime/values.ts';
import type { Members } from './library-table.ts';
import { sortTable } from './table-sort.ts';

const WORK_PER_ITEM = 15;

export const TABLE_FUNCTIONS: Members = {
  concat,
  foreach(args) {
    const table = checkTable(args, 0);
    const visit = checkFunction(args, 1);
    for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
      const result = firstResult(call(visit, [table.keyAt(at), table.valueAt(at)]));
      if (result !== undefined) return result;
    }
    return NO_VALUES;
  },
  foreachi(args) {
    const table = checkTable(args, 0);
    const visit = checkFunction(args, 1);
    for (let key = 1, last = table.length(); key <= last; key++) {
      const result = firstResult(call(visit, [key, table.get(key)]));
      if (result !== undefined) return result;
    }
    return NO_VALUES;
  },
  getn: (args) => checkTable(args, 0).length(),
  insert,
  maxn(args) {
    const table = checkTable(args, 0);
    let largest = 0;
    for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
      spend(WORK_PER_ITEM);
      const key = table.keyAt(at);
      if (typeof key === 'number' && key > largest) largest = key;
    }
    return largest;
  },
  remove,
  setn(args) {
    checkTable(args, 0);
    throw libraryError("'setn' is obsolete");
  },
  sort(args) {
    const table = checkTable(args, 0);
    const order = optional(args, 1) === undefined ? undefined : checkFunction(args, 1);
    const byOrder = (a: LuaValue, b: LuaValue) => isTruthy(firstResult(call(order, [a, b])));
    sortTable(table, order === undefined ? lessThan : byOrder);
    return NO_VALUES;
  },
};

function concat(args: Values): Results {
  const separator = checkString(args, 1, '');
  const table = checkTable(args, 0);
  const first = checkInt32(args, 2, 1);
  const last = optional(args, 3) === undefined ? table.length() : checkInt32(args, 3);
  const result = new StringBuilder();
  for (let key = first; key <= last; key++) {
    const value = table.get(key);
    const text = toText(value);
    if (text === undefined) {
      throw libraryError(
        `invalid value (${typeName(value)}) at index ${key} in table for 'concat'`,
      );
    }
    result.add(text);
    if (key < last && separator !== '') result.add(separator);
  }
  return result.finish();
}

function insert(args: Values): Results {
  const table = checkTable(args, 0);
  const end = table.length() + 1;
  if (args.length !== 2 && args.length !== 3) {
    throw libraryError("wrong number of arguments to 'insert'");
  }
  const position = args.length === 2 ? end : checkInt32(args, 1);
  for (let key = end; key > position; key--) {
    spend(WORK_PER_ITEM);
    table.set(key, table.get(key - 1));
  }
  table.set(position, args[args.length - 1]);
  return NO_VALUES;
}

function remove(args: Values): Results {
  const table = checkTable(args, 0);
  const last = table.length();
  const position = checkInt32(args, 1, last);
  if (position < 1 || position > last) return NO_VALUES;
  const removed = table.get(position);
  for (let key = position; key < last; key++) {
    spend(WORK_PER_ITEM);
    table.set(key, table.get(key + 1));
  }
  table.set(last, undefined);
  return removed;
}
