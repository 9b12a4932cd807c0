// Turns source text into a function. There is no bytecode: every chunk is parsed as text.

import type { Prototype } from '../runtime/functions.ts';
import { state } from '../runtime/run-state.ts';
import { BYTES_PER_TOKEN, Lexer } from '../syntax/lexer.ts';
import { parseChunk } from '../syntax/parser.ts';
import { newPrototype } from './function-compiler.ts';

/** Compiles Lua source text into a function prototype. Throws LuaError for a syntax error. */
export function loadChunk(text: string, chunkName: string): Prototype {
  const lexer = new Lexer(text, chunkName);
  const definition = parseChunk(lexer, state.nativeDepth);
  const bytes = text.length + chunkName.length + BYTES_PER_TOKEN * (lexer.tokenCount + 8);
  return newPrototype(definition, { source: chunkName, chunk: { bytes, mark: 0 } });
}
