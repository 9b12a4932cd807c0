// Function libraries. The cluster stores their source code in the topology, like its users, so
// libraries are durable, identical on all nodes, and known to nodes that join. This file looks up
// their functions.

import { printable } from '../../../base/byte-text.ts';
import type { Clock, Log } from '../../../host/host.ts';
import { type FunctionDeclaration, INVALID_NAME } from './function-registry.ts';
import { BudgetExceeded, InlineBudget } from './inline-budget.ts';
import { type Script, sha1Of } from './script-cache.ts';
import { type CompiledScripts, listFunctions } from './script-engine.ts';
import type { LogLevel, ScriptHost } from './script-host.ts';
import { toBuffer, ValueLimitError } from './script-values.ts';

export interface Library {
  readonly name: string;
  readonly text: Buffer;
  readonly functions: readonly LibraryFunction[];
}

export interface LibraryFunction {
  readonly name: string;
  readonly description: Buffer | null;
  readonly flags: readonly string[];
  readonly script: Script;
}

/** Thrown if a library, or a change to the set of libraries, is invalid. */
export class LibraryError extends Error {}

/** Maximum total size of all libraries. It is small because every topology includes them. */
const LIBRARIES_BYTES_MAX = 256 * 1024;
/**
 * Time limit for the top-level code of a library, as in Redis. The main limit is the work counter,
 * which makes all nodes accept the same libraries.
 */
const LOAD_MS_MAX = 500;
/** The size limit above already bounds the work of parsing a library. */
const PARSE_LIMITS = { memoryBytesMax: 2 ** 30, onWork() {} };

export class Libraries {
  readonly #compiled: CompiledScripts;
  readonly #clock: Clock;
  readonly #log: Log;
  #texts: readonly string[] = [];
  #byText = new Map<string, Library>();
  #functions = new Map<string, LibraryFunction>();

  constructor(compiled: CompiledScripts, clock: Clock, log: Log) {
    this.#compiled = compiled;
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns the libraries for these source texts, which the cluster has committed. */
  list(texts: readonly string[]): readonly Library[] {
    this.#update(texts);
    return [...this.#byText.values()];
  }

  /** Function names are case-insensitive, as in Redis. */
  find(texts: readonly string[], name: string): LibraryFunction | undefined {
    this.#update(texts);
    return this.#functions.get(name.toLowerCase());
  }

  #update(texts: readonly string[]): void {
    if (texts === this.#texts) return;
    this.#byText = new Map(texts.map((text) => [text, this.#committedLibrary(text)]));
    const functions = [...this.#byText.values()].flatMap((library) => library.functions);
    this.#functions = new Map(functions.map((each) => [each.name.toLowerCase(), each]));
    this.#texts = texts;
  }

  #committedLibrary(text: string): Library {
    const known = this.#byText.get(text);
    if (known !== undefined) return known;
    const bytes = Buffer.from(text, 'latin1');
    try {
      return this.read(bytes);
    } catch (thrown) {
      if (!(thrown instanceof LibraryError)) throw thrown;
      // The library's top-level code succeeded on the node that loaded it, so this failure is
      // time-dependent.
      this.#log.warn('library not read', { why: thrown.message });
      return { name: parseName(bytes), text: bytes, functions: [] };
    }
  }

  /** Compiles a library and runs its top-level code. Throws LibraryError. */
  read(text: Buffer): Library {
    checkTotalBytes(text.length);
    const name = parseName(text);
    const script: Script = {
      ...{ sha: sha1Of(text), text, luaFrom: text.indexOf('\n'), functionName: '', flags: [] },
      ...{ isLoaded: true, isSlow: false },
    };
    const functions = this.#load(script).map(({ name: functionName, description, flags }) => ({
      name: functionName,
      description: description === undefined ? null : toBuffer(description),
      flags,
      script: { ...script, functionName, flags: ['shebang', ...flags] },
    }));
    if (functions.length === 0) throw new LibraryError('No functions registered');
    return { name, text, functions };
  }

  #load(script: Script): readonly FunctionDeclaration[] {
    const program = this.#compiled.compile(script, PARSE_LIMITS);
    if (typeof program === 'string') throw new LibraryError(`Error compiling function: ${program}`);
    let problem: string;
    try {
      const listed = listFunctions(program, new LoadHost(this.#clock, this.#log));
      if (!('kind' in listed)) return listed;
      problem = toBuffer(listed.text).toString();
    } catch (thrown) {
      if (!(thrown instanceof BudgetExceeded || thrown instanceof ValueLimitError)) throw thrown;
      problem = 'ERR FUNCTION LOAD timeout';
    }
    throw new LibraryError(`Error registering functions: ${problem}`);
  }

  /** Returns the source texts with a library added, or replaced by name. Throws LibraryError. */
  with(texts: readonly string[], library: Library, mayReplace: boolean): readonly string[] {
    const libraries = texts.map((text) => this.#committedLibrary(text));
    const others = libraries.filter(({ name }) => name !== library.name);
    const index = libraries.findIndex(({ name }) => name === library.name);
    if (index >= 0 && !mayReplace) {
      throw new LibraryError(`Library '${library.name}' already exists`);
    }
    const namesOf = ({ functions }: Library) => functions.map(({ name }) => name.toLowerCase());
    const usedNames = new Set(others.flatMap(namesOf));
    const duplicate = library.functions.find(({ name }) => usedNames.has(name.toLowerCase()));
    if (duplicate !== undefined)
      throw new LibraryError(`Function ${duplicate.name} already exists`);
    const changed = index < 0 ? [...libraries, library] : libraries.with(index, library);
    const all = changed.map(({ text }) => text.toString('latin1'));
    checkTotalBytes(all.reduce((sum, text) => sum + text.length, 0));
    return all;
  }
}

/** Throws LibraryError if this total size of all libraries exceeds the limit. */
export function checkTotalBytes(bytes: number): void {
  if (bytes <= LIBRARIES_BYTES_MAX) return;
  const limit = `the limit is ${LIBRARIES_BYTES_MAX}`;
  throw new LibraryError(`the total size of all libraries would be ${bytes} bytes, but ${limit}`);
}

/** Returns the library name from the first line, `#!lua name=NAME`. Throws LibraryError. */
function parseName(text: Buffer): string {
  if (text.subarray(0, 2).toString('latin1') !== '#!') {
    throw new LibraryError('Missing library metadata');
  }
  const end = text.indexOf('\n');
  if (end < 0) throw new LibraryError('Invalid library metadata');
  const [engine, ...options] = text.toString('latin1', 2, end).match(/[^ \t-\r]+/g) ?? [];
  const names: string[] = [];
  for (const option of options) {
    if (!/^name=/i.test(option)) {
      throw new LibraryError(`Invalid metadata value given: ${printable(option)}`);
    }
    if (names.length > 0) {
      throw new LibraryError('Invalid metadata value, name argument was given multiple times');
    }
    names.push(option.slice('name='.length));
  }
  const [name] = names;
  if (name === undefined) throw new LibraryError('Library name was not given');
  if (!/^\w+$/.test(name)) throw new LibraryError(INVALID_NAME);
  if (engine?.toLowerCase() !== 'lua')
    throw new LibraryError(`Engine '${printable(engine ?? '')}' not found`);
  return name;
}

/** The top-level code of a library can write to the log, and has no API for commands. */
class LoadHost extends InlineBudget implements ScriptHost {
  readonly #clock: Clock;
  readonly #log: Log;

  constructor(clock: Clock, log: Log) {
    super(clock, LOAD_MS_MAX);
    this.#clock = clock;
    this.#log = log;
  }

  call(): never {
    throw new Error('a library cannot call commands while it is being loaded');
  }

  isAllowed(): undefined {
    return undefined;
  }

  log(level: LogLevel, text: string): void {
    this.#log[level]('script-says', { text });
  }

  seconds(): number {
    return this.#clock.monotonicMs() / 1_000;
  }
}
