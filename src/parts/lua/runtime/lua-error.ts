// The exception that carries a Lua error to the nearest `pcall`. Every other exception passes
// through `pcall`, which is how the host stops a script.

import type { LuaValue } from './values.ts';

/**
 * A Lua error. The class does not extend Error, because capturing a stack trace costs more than
 * most scripts.
 */
export class LuaError {
  readonly value: LuaValue;

  constructor(value: LuaValue) {
    this.value = value;
  }
}
