// Calls, returns and coroutine switches: the loop that runs the steps of compiled functions.

import { operandError, runtimeError } from './errors.ts';
import {
  ALL_RESULTS,
  CALLED,
  type CallSite,
  Closure,
  type Coroutine,
  Frame,
  type FunctionCode,
  isFunction,
  type LuaFunction,
  type NativeBody,
  NativeFunction,
  type Origin,
  RETURNED,
  type Step,
  YIELDED,
} from './functions.ts';
import { LuaError } from './lua-error.ts';
import { allocate, OBJECT_BYTES, spend } from './meter.ts';
import { state } from './run-state.ts';
import { LuaTable } from './table.ts';
import { allResults, firstResult, type LuaValue, type Results, type Values } from './values.ts';

/** The limit of nested calls through native code (`pcall`, metamethods) and of nested syntax. */
export const NATIVE_DEPTH_MAX = 200;
/** Extra call depth for the message handler of a stack overflow, which needs frames of its own. */
const HANDLER_DEPTH = 200;
const NATIVE_CALL_COST = 30;

/**
 * The sentinel that `coroutine.yield` and suspend() return to stop the interpreter loop. It is
 * compared by identity.
 */
const YIELD: Values = [];

export function codeOf({ prototype }: Closure): FunctionCode {
  return (prototype.code ??= prototype.compile());
}

export function newSlots(code: FunctionCode): LuaValue[] {
  allocate(OBJECT_BYTES.frame + 8 * code.emptySlots.length);
  spend(code.cost);
  return code.emptySlots.slice();
}

export function pushFrame(frame: Frame): void {
  if (frame.depth > state.depthMax) throw runtimeError('stack overflow');
  state.frame = frame;
}

function newFrame(
  caller: Frame | undefined,
  closure: Closure,
  args: Values,
  site: CallSite | undefined,
): Frame {
  const code = codeOf(closure);
  const slots = newSlots(code);
  const { parameterCount } = code;
  const given = Math.min(parameterCount, args.length);
  for (let at = 0; at < given; at++) slots[at] = args[at];
  const frame = new Frame(caller, closure, slots, site);
  if (code.isVariadic && args.length > parameterCount) {
    allocate(OBJECT_BYTES.arrayItem * args.length);
    frame.varargs = parameterCount === 0 ? args : args.slice(parameterCount);
  }
  return frame;
}

/** Returns the `__call` metamethod of a value that is not a function. */
function callHandlerOf(callee: LuaValue, origin: Origin | undefined): LuaFunction {
  const handler = callee instanceof LuaTable ? callee.metatable?.get('__call') : undefined;
  if (!isFunction(handler)) throw operandError('call', callee, origin);
  return handler;
}

/** Performs the call of a step, and returns what that step returns. */
export function callFromStep(frame: Frame, site: CallSite, callee: LuaValue, args: Values): number {
  frame.line = site.line;
  if (callee instanceof NativeFunction) {
    spend(NATIVE_CALL_COST);
    state.frame = new Frame(frame, undefined, args as LuaValue[], site);
    const results = callee.run(args);
    if (results === YIELD) return YIELDED;
    state.frame = frame;
    storeResults(frame, site, results);
    return site.nextStep;
  }
  if (callee instanceof Closure) {
    pushFrame(newFrame(frame, callee, args, site));
    return CALLED;
  }
  return callFromStep(frame, site, callHandlerOf(callee, site.origin), [callee, ...args]);
}

/** Like callFromStep(), but a Lua function takes the place of `frame`. */
export function tailCall(frame: Frame, site: CallSite, callee: LuaValue, args: Values): number {
  if (callee instanceof NativeFunction) return callFromStep(frame, site, callee, args);
  frame.line = site.line;
  if (!(callee instanceof Closure)) {
    return tailCall(frame, site, callHandlerOf(callee, site.origin), [callee, ...args]);
  }
  state.frame = newFrame(frame.caller, callee, args, frame.site);
  state.frame.tailCalls = frame.tailCalls + 1;
  return CALLED;
}

function storeResults(frame: Frame, site: CallSite, results: Results): void {
  const { resultCount, resultSlot } = site;
  if (resultCount === 1) frame.slots[resultSlot] = firstResult(results);
  else if (resultCount === ALL_RESULTS) frame.results = results;
  else if (resultCount > 0) {
    const values = allResults(results);
    for (let at = 0; at < resultCount; at++) {
      frame.slots[resultSlot + at] = at < values.length ? values[at] : undefined;
    }
  }
}

/** Runs the top frame until a frame that native code has called returns, or until a yield. */
function runFrames(firstStep: number): Results {
  let frame = state.frame;
  let next = firstStep;
  for (;;) {
    const { steps } = (frame.closure as Closure).prototype.code as FunctionCode;
    do next = (steps[next] as Step)(frame);
    while (next >= 0);
    if (next === CALLED) {
      frame = state.frame;
      next = ((frame.closure as Closure).prototype.code as FunctionCode).firstStep;
    } else if (next === RETURNED) {
      const { site, results } = frame;
      if (site === undefined) return results;
      frame = frame.caller as Frame;
      state.frame = frame;
      storeResults(frame, site, results);
      next = site.nextStep;
    } else return YIELD;
  }
}

/** Calls a value from native code. `site` only names the function in messages. */
export function call(callee: LuaValue, args: Values, site?: CallSite): Results {
  if (!isFunction(callee)) return call(callHandlerOf(callee, undefined), [callee, ...args], site);
  if (++state.nativeDepth >= NATIVE_DEPTH_MAX) throw runtimeError('C stack overflow');
  const caller = state.frame;
  let results: Results;
  spend(NATIVE_CALL_COST);
  if (callee instanceof Closure) {
    pushFrame(newFrame(caller, callee, args, undefined));
    results = runFrames(codeOf(callee).firstStep);
  } else {
    state.frame = new Frame(caller, undefined, args as LuaValue[], site);
    results = callee.run(args);
  }
  state.frame = caller;
  state.nativeDepth--;
  return results;
}

/** Returns the Lua error that an exception stands for, and rethrows any other exception. */
export function toLuaError(thrown: unknown): LuaError {
  if (thrown instanceof LuaError) {
    spend(2_000);
    return thrown;
  }
  // The limits on nesting multiply, so together they can still exhaust the JavaScript stack.
  if (thrown instanceof RangeError && thrown.message.includes('call stack')) {
    spend(1_000_000);
    return new LuaError('C stack overflow');
  }
  throw thrown;
}

/**
 * Calls a value, and returns its results or its error. `onError` runs while the frames of the
 * failed call are still on the stack, and may replace the error.
 */
export function protectedCall(
  callee: LuaValue,
  args: Values,
  onError?: (error: LuaError) => LuaError,
): Results | LuaError {
  const { frame, nativeDepth, depthMax } = state;
  try {
    return call(callee, args);
  } catch (thrown) {
    const error = toLuaError(thrown);
    if (onError === undefined) return error;
    // One level of native depth stays in use, so that error handlers which fail inside handlers
    // cannot nest indefinitely.
    state.nativeDepth = nativeDepth + 1;
    state.depthMax = depthMax + HANDLER_DEPTH;
    return onError(error);
  } finally {
    state.frame = frame;
    state.nativeDepth = nativeDepth;
    state.depthMax = depthMax;
  }
}

/** Runs a suspended coroutine until it yields, returns or fails. */
export function resume(coroutine: Coroutine, args: Values): Results | LuaError {
  if (coroutine.status !== 'suspended') {
    return new LuaError(`cannot resume ${coroutine.status} coroutine`);
  }
  const { frame, nativeDepth, coroutine: resumer } = state;
  if (nativeDepth >= NATIVE_DEPTH_MAX) return new LuaError('C stack overflow');
  if (resumer !== undefined) resumer.status = 'normal';
  coroutine.status = 'running';
  coroutine.resumer = frame;
  coroutine.nativeDepth = ++state.nativeDepth;
  state.coroutine = coroutine;
  try {
    const results = runFrames(restoreStack(coroutine, args));
    if (results !== YIELD) return results;
    coroutine.frame = state.frame;
    return state.frame.slots as Values;
  } catch (thrown) {
    return toLuaError(thrown);
  } finally {
    coroutine.status = coroutine.frame === undefined ? 'dead' : 'suspended';
    coroutine.resumer = undefined;
    if (resumer !== undefined) resumer.status = 'running';
    state.coroutine = resumer;
    state.frame = frame;
    state.nativeDepth = nativeDepth;
  }
}

/** Makes the frames of a coroutine the current stack, and returns the step to run. */
function restoreStack(coroutine: Coroutine, args: Values): number {
  const { frame: yieldFrame, body } = coroutine;
  if (yieldFrame === undefined) {
    const base = new Frame(undefined, undefined, [], undefined);
    state.frame = newFrame(base, body, args, undefined);
    return codeOf(body).firstStep;
  }
  const site = yieldFrame.site as CallSite;
  coroutine.frame = undefined;
  state.frame = yieldFrame.caller as Frame;
  storeResults(state.frame, site, args);
  return site.nextStep;
}

/** Whether only Lua functions lie between the running native function and the host. */
export function maySuspend(): boolean {
  return state.nativeDepth === 1 && state.frame.site !== undefined;
}

/**
 * Returns the results with which a native function suspends the whole run, if maySuspend(). When
 * the run continues, `body` is called in its place with the same arguments.
 */
export function suspend(body: NativeBody): Results {
  const { frame } = state;
  const site = frame.site as CallSite;
  state.continuation = new NativeFunction(() => {
    state.continuation = undefined;
    state.frame = frame;
    const results = body(frame.slots as Values);
    if (results === YIELD) return YIELD;
    state.frame = frame.caller as Frame;
    storeResults(state.frame, site, results);
    return runFrames(site.nextStep);
  });
  return YIELD;
}

/** The body of `coroutine.yield`. The resumer finds the arguments in the frame of this call. */
export function yieldToResumer(): Results {
  if (state.coroutine?.nativeDepth !== state.nativeDepth) {
    throw runtimeError('attempt to yield across metamethod/C-call boundary');
  }
  return YIELD;
}
