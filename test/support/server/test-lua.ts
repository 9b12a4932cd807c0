// Runs a chunk with the standard globals, for the tests of the engine.

import assert from 'node:assert/strict';
import {
  Closure,
  callFunction,
  compile,
  firstResult,
  type Limits,
  LuaError,
  type LuaValue,
  newGlobals,
  runSandboxed,
} from '../../../src/parts/lua/lua.ts';

const WORK_MAX = 1e9;
const globals = newGlobals({});

/** Returns the first result, or `error: ` and the message. Throws what `limits` throws. */
export function run(source: string, limits: Partial<Limits> = {}): LuaValue {
  let work = 0;
  const onWork = (units: number) =>
    assert.ok((work += units) < WORK_MAX, 'the script does not end');
  const defaults = { memoryBytesMax: 64 * 1024 * 1024, onWork };
  const options = { globals, limits: { ...defaults, ...limits }, randomState: 0 };
  const program = compile(source, '=test', options);
  const outcome =
    program instanceof LuaError
      ? program
      : runSandboxed(options, () => callFunction(new Closure(program, []), []));
  return outcome instanceof LuaError ? `error: ${outcome.value}` : firstResult(outcome);
}
