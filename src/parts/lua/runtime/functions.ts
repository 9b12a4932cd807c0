// Functions, their call frames, and coroutines.
//
// A Lua function is a list of steps. A step is a closure that does a piece of work without calling
// Lua code, and returns the index of the next step or one of the signals below. Frames are ordinary
// objects, so the depth of Lua calls does not depend on the JavaScript stack, a tail call replaces
// its frame, and a suspended coroutine is a chain of frames.

import { allocate, OBJECT_BYTES } from './meter.ts';
import { type Box, type LuaValue, NO_VALUES, type Results, type Values } from './values.ts';

export type LuaFunction = Closure | NativeFunction;

export type Step = (frame: Frame) => number;

/** Step signal: a new frame is on top of the stack. */
export const CALLED = -1;
/** Step signal: the function has finished, with its results in `frame.results`. */
export const RETURNED = -2;
/** Step signal: the running coroutine has yielded. */
export const YIELDED = -3;

export interface FunctionCode {
  readonly steps: readonly Step[];
  readonly firstStep: number;
  /**
   * The template for a frame's slots. A copy of this array keeps one representation in V8, whatever
   * is stored in it later.
   */
  readonly emptySlots: readonly undefined[];
  readonly parameterCount: number;
  readonly isVariadic: boolean;
  /** The units of work charged for one call. Loops are charged separately. */
  readonly cost: number;
}

/** How the source names a value, for messages such as "attempt to call global 'f'". */
export interface Origin {
  readonly kind: 'local' | 'global' | 'upvalue' | 'field' | 'method';
  readonly name: string;
}

/** A `resultCount` that keeps all results, in `frame.results` of the caller. */
export const ALL_RESULTS = -1;

export interface CallSite {
  readonly line: number;
  readonly origin: Origin | undefined;
  /** The first of the slots that receive the results. */
  readonly resultSlot: number;
  readonly resultCount: number;
  /** The step at which the caller continues. */
  readonly nextStep: number;
}

export class Frame {
  readonly caller: Frame | undefined;
  /** The Lua closure that the frame runs; undefined for a native function. */
  readonly closure: Closure | undefined;
  /**
   * The frame's locals and temporaries; a captured local is in a Box. For a native function, the
   * slots hold its arguments.
   */
  readonly slots: (LuaValue | Box)[];
  /**
   * The call site of the frame; undefined if the function was called by native code, which then
   * receives the results.
   */
  readonly site: CallSite | undefined;
  readonly depth: number;
  varargs = NO_VALUES;
  results: Results = undefined;
  /** The source line; set only before an operation that can fail or call. */
  line = 0;
  /**
   * Number of frames that this frame has replaced through tail calls. They count as levels for
   * `error`.
   */
  tailCalls = 0;
  /** The memory of a native function's unfinished result, which no Lua value refers to yet. */
  heldBytes = 0;

  constructor(
    caller: Frame | undefined,
    closure: Closure | undefined,
    slots: (LuaValue | Box)[],
    site: CallSite | undefined,
  ) {
    this.caller = caller;
    this.closure = closure;
    this.slots = slots;
    this.site = site;
    this.depth = caller === undefined ? 1 : caller.depth + 1;
  }
}

/**
 * The compiled form that all closures of one function expression share. It holds no state of a run.
 */
export interface Prototype {
  /** The chunk name, such as `@user_script`. */
  readonly source: string;
  /** The approximate memory of the whole chunk, and the last heap traversal that counted it. */
  readonly chunk: { readonly bytes: number; mark: number };
  /**
   * The compiled code; undefined until the first call, because most functions of a large script
   * never run.
   */
  code: FunctionCode | undefined;
  compile(): FunctionCode;
}

export class Closure {
  readonly prototype: Prototype;
  readonly upvalues: readonly Box[];
  /** The last heap traversal that visited this object. */
  mark = 0;

  constructor(prototype: Prototype, upvalues: readonly Box[]) {
    this.prototype = prototype;
    this.upvalues = upvalues;
  }

  get typeName(): 'function' {
    return 'function';
  }
}

export type NativeBody = (args: Values) => Results;

/** A function that is written in TypeScript. */
export class NativeFunction {
  readonly run: NativeBody;
  /** The values that `run` keeps alive, which count as memory of the script. */
  readonly retained: Values;
  mark = 0;

  constructor(run: NativeBody, retained = NO_VALUES) {
    this.run = run;
    this.retained = retained;
  }

  get typeName(): 'function' {
    return 'function';
  }
}

export class Coroutine {
  readonly body: Closure;
  status: 'suspended' | 'running' | 'normal' | 'dead' = 'suspended';
  /** The frame of the pending call of `yield`; undefined unless the coroutine has yielded. */
  frame: Frame | undefined = undefined;
  /** While the coroutine runs: the frame that resumed it. */
  resumer: Frame | undefined = undefined;
  /** While the coroutine runs: the native depth at which it may yield. */
  nativeDepth = 0;
  mark = 0;

  constructor(body: Closure) {
    allocate(OBJECT_BYTES.function);
    this.body = body;
  }

  get typeName(): 'thread' {
    return 'thread';
  }
}

export function isFunction(value: LuaValue): value is LuaFunction {
  return value instanceof Closure || value instanceof NativeFunction;
}
