// The closures that read, write and construct tables.

import type { Frame } from '../runtime/functions.ts';
import { assignIndex, index } from '../runtime/operations.ts';
import { state } from '../runtime/run-state.ts';
import { LuaTable } from '../runtime/table.ts';
import type { LuaValue } from '../runtime/values.ts';
import { computedOperand, type Evaluate, type Operand, read } from './operand.ts';
import type { StepFactory } from './step-list.ts';

/** A constructor stores its positional items in batches, after the keyed fields among them. */
const ITEMS_PER_BATCH = 50;
const CACHED_NAME_LENGTH_MAX = 64;

export const GLOBALS = computedOperand(() => state.globals);

export function indexClosure(object: Operand, key: Operand, line: number): Evaluate {
  const { constant } = key;
  if (typeof constant === 'string' && constant.length <= CACHED_NAME_LENGTH_MAX) {
    return fieldClosure(object, intern(constant), line);
  }
  return (frame) => {
    const table = read(frame, object);
    const wanted = read(frame, key);
    if (table instanceof LuaTable) {
      const value = table.get(wanted);
      if (value !== undefined || table.metatable === undefined) return value;
    }
    frame.line = line;
    return index(table, wanted, object.origin);
  };
}

/**
 * Returns a closure that reads a named field. It caches the field's entry index, because the tables
 * that one expression reads usually have the field at the same index.
 */
function fieldClosure(object: Operand, name: string, line: number): Evaluate {
  let cached = 0;
  return (frame) => {
    const table = object === GLOBALS ? state.globals : read(frame, object);
    if (table instanceof LuaTable) {
      const { entries } = table;
      const isHit = cached < entries.length && entries[cached] === name;
      const at = isHit ? cached : table.indexOfKey(name);
      if (at >= 0) {
        cached = at;
        const value = entries[at + 1];
        if (value !== undefined) return value;
      }
      if (table.metatable === undefined) return undefined;
    }
    frame.line = line;
    return index(table, name, object.origin);
  };
}

/**
 * Interns a string by using it as a property name, because V8 compares interned strings by address.
 */
function intern(name: string): string {
  const names: Record<string, true> = Object.create(null);
  names[name] = true;
  return Object.keys(names)[0] as string;
}

export interface IndexTarget {
  readonly object: Operand;
  readonly key: Operand;
  readonly line: number;
}

export function assignIndexStep({ object, key, line }: IndexTarget, value: Operand): StepFactory {
  return (next) => (frame) => {
    const table = read(frame, object);
    const wanted = read(frame, key);
    const assigned = read(frame, value);
    frame.line = line;
    if (table instanceof LuaTable && table.metatable === undefined) table.set(wanted, assigned);
    else assignIndex(table, wanted, assigned, object.origin);
    return next;
  };
}

export interface CompiledField {
  readonly key: Operand | undefined;
  readonly value: Operand;
  readonly line: number;
  /** The number of positional items before this field. */
  readonly itemsBefore: number;
}

export function storeField(frame: Frame, table: LuaTable, field: CompiledField): void {
  const { itemsBefore } = field;
  const key = field.key === undefined ? itemsBefore + 1 : read(frame, field.key);
  const value = read(frame, field.value);
  frame.line = field.line;
  if (!isPendingItem(key, itemsBefore)) table.set(key, value);
}

/** In `{'a', [1] = 'b'}` the positional item wins, because its batch is stored later. */
function isPendingItem(key: LuaValue, itemCount: number): boolean {
  if (typeof key !== 'number' || key > itemCount || !Number.isInteger(key)) return false;
  return key > itemCount - (itemCount % ITEMS_PER_BATCH);
}

/**
 * Returns the initial size of the array or hash part of a new table: the count, rounded up to four
 * significant bits.
 */
export function initialSize(count: number): number {
  const unit = 2 ** Math.max(0, 28 - Math.clz32(count));
  return Math.ceil(count / unit) * unit;
}
