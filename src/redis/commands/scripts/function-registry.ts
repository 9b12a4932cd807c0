// `redis.register_function`, with which the top-level code of a library declares its functions.

import {
  isFunction,
  LuaTable,
  type LuaValue,
  NO_VALUES,
  type Results,
  RunLocal,
  retain,
  spend,
  toText,
  type Values,
} from '../../../parts/lua/lua.ts';
import { apiError } from './redis-api.ts';
import { FUNCTION_FLAGS } from './script-cache.ts';

/** A function that a library registers. Its strings hold one byte per character. */
export interface FunctionDeclaration {
  readonly name: string;
  readonly description: string | undefined;
  /** The function's flags, in the order of FUNCTION_FLAGS. */
  readonly flags: readonly string[];
}

export const INVALID_NAME =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one ' +
  'character long';
const API_NAME = 'redis.register_function';

/** The functions that the library of the current run has registered. */
export const registry = new RunLocal(() => ({
  isOpen: true,
  declarations: [] as FunctionDeclaration[],
  /** Maps a function name to its Lua callback. */
  callbacks: retain(new LuaTable()),
}));

type Registration = FunctionDeclaration & { readonly callback: LuaValue };

export function registerFunction(args: Values): Results {
  const { isOpen, declarations, callbacks } = registry.get();
  if (!isOpen) throw apiError(`${API_NAME} can only be called on FUNCTION LOAD command`);
  if (args.length < 1 || args.length > 2) {
    throw apiError(`wrong number of arguments to ${API_NAME}`);
  }
  const { callback, ...declaration } =
    args.length === 1 ? readNamed(args[0]) : readPositional(args);
  const { name, description = '' } = declaration;
  spend(200 + 2 * name.length + 2 * description.length);
  if (!/^\w+$/.test(name)) throw apiError(INVALID_NAME);
  if (callbacks.get(name) !== undefined) throw apiError('Function already exists in the library');
  callbacks.set(name, callback);
  if (description !== '') retain(description);
  declarations.push(declaration);
  return NO_VALUES;
}

function readPositional([first, callback]: Values): Registration {
  const name = toText(first);
  if (name === undefined) throw apiError(`first argument to ${API_NAME} must be a string`);
  if (!isFunction(callback)) throw apiError(`second argument to ${API_NAME} must be a function`);
  return { name, callback, description: undefined, flags: [] };
}

function readNamed(table: LuaValue): Registration {
  if (!(table instanceof LuaTable)) {
    throw apiError(
      `calling ${API_NAME} with a single argument is only applicable to Lua table ` +
        '(representing named arguments).',
    );
  }
  let name: string | undefined;
  let description: string | undefined;
  let callback: LuaValue;
  let flags: readonly string[] = [];
  for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
    const key = keyword(table.keyAt(at));
    const value = table.valueAt(at);
    if (key === undefined)
      throw apiError(`named argument key given to ${API_NAME} is not a string`);
    if (key === 'function_name') name = readString(key, value);
    else if (key === 'description') description = readString(key, value);
    else if (key === 'flags') flags = readFlags(value);
    else if (key !== 'callback') throw apiError(`unknown argument given to ${API_NAME}`);
    else if (isFunction(value)) callback = value;
    else throw apiError(`callback argument given to ${API_NAME} must be a function`);
  }
  if (name === undefined) throw apiError(`${API_NAME} must get a function name argument`);
  if (callback === undefined) throw apiError(`${API_NAME} must get a callback argument`);
  return { name, callback, description, flags };
}

/** Argument names and flags are short and case-insensitive. */
function keyword(value: LuaValue): string | undefined {
  spend(100);
  return toText(value)?.slice(0, 64).toLowerCase();
}

function readString(key: string, value: LuaValue): string {
  const text = toText(value);
  if (text === undefined) throw apiError(`${key} argument given to ${API_NAME} must be a string`);
  return text;
}

function readFlags(list: LuaValue): string[] {
  if (!(list instanceof LuaTable)) {
    throw apiError(`flags argument to ${API_NAME} must be a table representing function flags`);
  }
  const requestedFlags = new Set<string>();
  for (let key = 1; list.get(key) !== undefined; key++) {
    const flag = keyword(list.get(key)) ?? '';
    if (!FUNCTION_FLAGS.includes(flag)) throw apiError('unknown flag given');
    requestedFlags.add(flag);
  }
  return FUNCTION_FLAGS.filter((flag) => requestedFlags.has(flag));
}
