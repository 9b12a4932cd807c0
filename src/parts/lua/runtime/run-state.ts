// All mutable state of one run of a script. Each run gets a new RunState, and everything that runs
// share is read-only, so no run can leave anything behind for the next.
//
// Only one run executes at a time, so the current state is a module variable and not an argument of
// every step.

import type { Coroutine, NativeFunction } from './functions.ts';
import { Frame } from './functions.ts';
import { allocate } from './meter.ts';
import type { LuaObject, LuaValue } from './values.ts';

/** The depth of Lua calls at which redis-server reports a stack overflow. */
const CALL_DEPTH_MAX = 16_383;

let localCount = 0;

export class RunState {
  globals: LuaObject;
  readonly stringMetatable: LuaObject;
  /** The 48 bits of the random number generator. */
  randomState: number;
  /** The frame at the bottom of the Lua call stack, which represents the host. */
  readonly hostFrame = new Frame(undefined, undefined, [], undefined);
  /** The frame at the top of the Lua call stack. */
  frame = this.hostFrame;
  coroutine: Coroutine | undefined = undefined;
  /** Number of unfinished calls from native code to Lua; each uses the JavaScript stack. */
  nativeDepth = 0;
  /** Maximum stack depth: one more than CALL_DEPTH_MAX, to allow for the frame of the host. */
  depthMax = CALL_DEPTH_MAX + 1;
  /** The values of the RunLocals, by their indexes. */
  readonly locals = new Array<unknown>(localCount);
  /** While the run is suspended: the function that continues it. */
  continuation: NativeFunction | undefined = undefined;

  constructor(globals: LuaObject, stringMetatable: LuaObject, randomState: number) {
    this.globals = globals;
    this.stringMetatable = stringMetatable;
    this.randomState = randomState;
  }
}

export let state: RunState;

export function setState(next: RunState): void {
  state = next;
}

/** State of a library that starts fresh in every run, such as the settings of cjson. */
export class RunLocal<Value extends object> {
  readonly #index = localCount++;
  readonly #create: () => Value;

  constructor(create: () => Value) {
    this.#create = create;
  }

  get(): Value {
    return (state.locals[this.#index] ??= this.#create()) as Value;
  }
}

/** Counts a value that only the host refers to as script memory until the run ends. */
export function retain<Value extends LuaValue>(value: Value): Value {
  state.hostFrame.slots.push(value);
  return value;
}

/** Accounts for memory that the running native function holds until it returns. */
export function hold(bytes: number): void {
  allocate(bytes);
  state.frame.heldBytes += bytes;
}
