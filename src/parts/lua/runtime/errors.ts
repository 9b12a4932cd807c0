// Builds error messages with their position, such as "user_script:3: attempt to call a nil value".

import type { Frame, Origin } from './functions.ts';
import { LuaError } from './lua-error.ts';
import { state } from './run-state.ts';
import { truncateAtNul } from './strings.ts';
import { type LuaValue, typeName } from './values.ts';

/** Maximum width of a chunk name in a runtime error message. */
const CHUNK_NAME_WIDTH = 60;

/**
 * Formats a chunk name for messages: `=name` and `@name` are names, anything else is source text.
 */
export function displayChunkName(source: string, width = CHUNK_NAME_WIDTH): string {
  if (source.startsWith('=')) return source.slice(1, width);
  if (source.startsWith('@')) {
    const room = width - 8;
    return source.length - 1 > room ? `...${source.slice(-room)}` : source.slice(1);
  }
  const shown = source.slice(0, width - 17).split(/[\r\n]/, 1)[0] as string;
  return `[string "${shown}${shown.length < source.length ? '...' : ''}"]`;
}

function positionOf(frame: Frame | undefined): string {
  if (frame?.closure === undefined) return '';
  return `${displayChunkName(frame.closure.prototype.source)}:${frame.line}: `;
}

/**
 * Returns the source position of the function `level` calls below the running function; empty if
 * unknown.
 */
export function positionAtLevel(level: number): string {
  let frame: Frame | undefined = state.frame;
  let left = level;
  for (; left > 0 && frame !== undefined; frame = frame.caller) left -= 1 + frame.tailCalls;
  return left === 0 ? positionOf(frame) : '';
}

/**
 * Builds the error for a failed Lua operation. It has a source position only if a Lua function is
 * running.
 */
export function runtimeError(message: string): LuaError {
  return new LuaError(positionOf(state.frame) + message);
}

/** Builds the error for a failed library function, with the source position of its caller. */
export function libraryError(message: string): LuaError {
  return new LuaError(positionAtLevel(1) + message);
}

export function operandError(action: string, value: LuaValue, origin?: Origin): LuaError {
  const type = `a ${typeName(value)} value`;
  if (origin === undefined) return runtimeError(`attempt to ${action} ${type}`);
  const name = truncateAtNul(origin.name);
  return runtimeError(`attempt to ${action} ${origin.kind} '${name}' (${type})`);
}
