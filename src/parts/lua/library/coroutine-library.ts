// The library `coroutine` (section 5.2 of the manual). runtime/calls.ts switches the stacks.

import { argumentError } from '../runtime/arguments.ts';
import { resume, yieldToResumer } from '../runtime/calls.ts';
import { libraryError } from '../runtime/errors.ts';
import { Closure, Coroutine, NativeFunction } from '../runtime/functions.ts';
import { LuaError } from '../runtime/lua-error.ts';
import { allocateString } from '../runtime/meter.ts';
import { toText } from '../runtime/operations.ts';
import { state } from '../runtime/run-state.ts';
import type { Values } from '../runtime/values.ts';
import { withStatus } from './base-library.ts';
import type { Members } from './library-table.ts';

export const COROUTINE_FUNCTIONS: Members = {
  create,
  resume: (args) => withStatus(resume(checkCoroutine(args), args.slice(1))),
  running: () => state.coroutine,
  status: (args) => checkCoroutine(args).status,
  wrap,
  yield: yieldToResumer,
};

function create([body]: Values): Coroutine {
  if (!(body instanceof Closure)) throw argumentError(0, 'Lua function expected');
  return new Coroutine(body);
}

function checkCoroutine([value]: Values): Coroutine {
  if (!(value instanceof Coroutine)) throw argumentError(0, 'coroutine expected');
  return value;
}

function wrap(args: Values): NativeFunction {
  const coroutine = create(args);
  return new NativeFunction(
    (values) => {
      const outcome = resume(coroutine, values);
      if (!(outcome instanceof LuaError)) return outcome;
      const message = toText(outcome.value);
      if (message === undefined) throw outcome;
      allocateString(message.length);
      throw libraryError(message);
    },
    [coroutine],
  );
}
