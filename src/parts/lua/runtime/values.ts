// How Lua values are represented.
//
//   nil → undefined    boolean → boolean    number → number    the other types → LuaObject
//   string → a JavaScript string with one character for each byte (latin1)
//
// A script can only index a LuaTable, whose keys are never JavaScript property names, so it cannot
// reach a prototype or any other object of the host.

export type LuaValue = undefined | boolean | number | string | LuaObject;

/** A LuaTable, Closure, NativeFunction or Coroutine, or NULL. */
export interface LuaObject {
  readonly typeName: 'table' | 'function' | 'thread' | 'userdata';
}

/** A list of arguments or results. It is never modified after it has been passed on. */
export type Values = readonly LuaValue[];
/** The results of a Lua function. A single result needs no array. */
export type Results = LuaValue | Values;

export const NO_VALUES: Values = [];

/** The cell of a local variable that closures share. */
export class Box {
  value: LuaValue;

  constructor(value: LuaValue) {
    this.value = value;
  }
}

/** The only userdata value: `cjson.null`. */
export const NULL: LuaObject = { typeName: 'userdata' };

export function typeName(value: LuaValue): string {
  if (value === undefined) return 'nil';
  return typeof value === 'object' ? value.typeName : typeof value;
}

export function isTruthy(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

export function firstResult(results: Results): LuaValue {
  return Array.isArray(results) ? results[0] : (results as LuaValue);
}

export function allResults(results: Results): Values {
  return Array.isArray(results) ? results : [results as LuaValue];
}
