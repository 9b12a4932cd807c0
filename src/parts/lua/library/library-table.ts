// Builds the table of a library.

import { type NativeBody, NativeFunction } from '../runtime/functions.ts';
import { LuaTable } from '../runtime/table.ts';
import type { LuaValue } from '../runtime/values.ts';

export type Members = Readonly<Record<string, LuaValue | NativeBody>>;

export function newLibrary(members: Members): LuaTable {
  const table = new LuaTable();
  for (const [name, member] of Object.entries(members)) {
    table.set(name, typeof member === 'function' ? new NativeFunction(member) : member);
  }
  return table;
}

/** Builds a library table that all script runs share, and that therefore no script may modify. */
export function readOnlyLibrary(members: Members): LuaTable {
  const table = newLibrary(members);
  table.isReadOnly = true;
  return table;
}
