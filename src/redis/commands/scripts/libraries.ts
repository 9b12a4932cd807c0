// Function libraries. The cluster stores their source code in the topology, like its users, so
// libraries are durable, identical on all nodes, and known to nodes that join. This file looks up
// their functions.

import { printable } from '../../../base/byte-text.ts';
import { crc32 } from '../../../base/checksum.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { DEFINITIONS_BYTES_MAX } from '../../../dynamo/protocol/messages/definition-limit.ts';
import { error, type Reply } from '../replies/reply.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import { INVALID_NAME } from './function-registry.ts';
import { type Script, sha1Of, shebangWords } from './script-cache.ts';
import { toBuffer } from './script-values.ts';
import { type CheckDependencies, checkScript } from './source-check.ts';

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

interface LibraryIndex {
  readonly byText: ReadonlyMap<string, Library>;
  /** Maps the name of a function, in lower case, to that function. */
  readonly functions: ReadonlyMap<string, LibraryFunction>;
}

/**
 * Looks up function libraries. Reading a library may need a worker thread, so all methods can
 * reject with TransactionAborted.
 */
export class Libraries {
  readonly #dependencies: CheckDependencies;
  #latest: { readonly texts: readonly string[]; index: MaybePromise<LibraryIndex> } | undefined;
  #checksum = { texts: [] as readonly string[], value: 0 };
  /** The libraries of the last complete index. */
  #known: LibraryIndex['byText'] = new Map();

  constructor(dependencies: CheckDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns the libraries for these source texts, which the cluster has committed. */
  async list(texts: readonly string[]): Promise<readonly Library[]> {
    return [...(await this.#indexOf(texts)).byText.values()];
  }

  /** Function names are case-insensitive, as in Redis. */
  find(texts: readonly string[], name: string): MaybePromise<LibraryFunction | undefined> {
    return thenOrNow(this.#indexOf(texts), ({ functions }) => functions.get(name.toLowerCase()));
  }

  /** Like find(), but only searches the libraries that this node has already read. */
  findKnown(texts: readonly string[], name: string): LibraryFunction | undefined {
    const index = this.#latest?.texts === texts ? this.#latest.index : undefined;
    if (index && !(index instanceof Promise)) return index.functions.get(name.toLowerCase());
    const functions = texts.flatMap((text) => this.#known.get(text)?.functions ?? []);
    return functions.find((each) => each.name.toLowerCase() === name.toLowerCase());
  }

  /** Returns a number by which two nodes can tell whether they have the same libraries. */
  checksumOf(texts: readonly string[]): number {
    if (this.#checksum.texts !== texts) {
      this.#checksum = { texts, value: texts.reduce((sum, text) => crc32(toBuffer(text), sum), 0) };
    }
    return this.#checksum.value;
  }

  #indexOf(texts: readonly string[]): MaybePromise<LibraryIndex> {
    if (this.#latest?.texts === texts) return this.#latest.index;
    const index = this.#buildIndex(texts);
    this.#latest = { texts, index };
    index.then(
      (built) => {
        if (this.#latest?.index === index) this.#latest.index = built;
      },
      // The callers get the rejection, and the next caller tries again.
      () => {
        if (this.#latest?.index === index) this.#latest = undefined;
      },
    );
    return index;
  }

  async #buildIndex(texts: readonly string[]): Promise<LibraryIndex> {
    const byText = new Map<string, Library>();
    const slices = new TimeSlices(this.#dependencies.clock);
    for (const text of texts) {
      byText.set(text, this.#known.get(text) ?? (await this.#readCommitted(text)));
      await slices.next();
    }
    this.#known = byText;
    const all = [...byText.values()].flatMap((library) => library.functions);
    return { byText, functions: new Map(all.map((each) => [each.name.toLowerCase(), each])) };
  }

  async #readCommitted(text: string): Promise<Library> {
    const bytes = toBuffer(text);
    try {
      return await this.read(bytes);
    } catch (thrown) {
      if (!(thrown instanceof LibraryError)) throw thrown;
      // The library's top-level code succeeded on the node that loaded it, so a failure here means
      // that the code depends on the clock.
      this.#dependencies.log.warn('library not read', { why: thrown.message });
      return { name: parseName(bytes), text: bytes, functions: [] };
    }
  }

  /** Compiles a library and runs its top-level code. Rejects with LibraryError. */
  async read(text: Buffer): Promise<Library> {
    checkTotalBytes(text.length);
    const name = parseName(text);
    const script: Script = {
      sha: sha1Of(text),
      text,
      luaFrom: text.indexOf('\n'),
      functionName: '',
      flags: [],
      isLoaded: true,
      isSlow: false,
      overrunCount: 0,
    };
    const checked = await checkScript(this.#dependencies, script);
    if ('problem' in checked) throw new LibraryError(checked.problem);
    const functions = checked.functions.map(({ name: functionName, description, flags }) => ({
      name: functionName,
      description: description === undefined ? null : toBuffer(description),
      flags,
      script: { ...script, functionName, flags: ['shebang', ...flags] },
    }));
    if (functions.length === 0) throw new LibraryError('No functions registered');
    return { name, text, functions };
  }
}

/** Adds libraries, or replaces those with the same names. Throws LibraryError. */
export function withLibraries(
  present: readonly Library[],
  added: readonly Library[],
  mayReplace: boolean,
): readonly Library[] {
  const byName = new Map(present.map((library) => [library.name, library]));
  for (const library of added) {
    if (byName.has(library.name) && !mayReplace) {
      throw new LibraryError(`Library '${library.name}' already exists`);
    }
    byName.set(library.name, library);
  }
  const all = [...byName.values()];
  const isAdded = new Set(added);
  const namesOf = ({ functions }: Library) => functions.map(({ name }) => name.toLowerCase());
  const usedNames = new Set(all.filter((library) => !isAdded.has(library)).flatMap(namesOf));
  for (const library of all.filter((each) => isAdded.has(each))) {
    const duplicate = library.functions.find(({ name }) => usedNames.has(name.toLowerCase()));
    if (duplicate !== undefined) {
      throw new LibraryError(`Function ${duplicate.name} already exists`);
    }
    for (const name of namesOf(library)) usedNames.add(name);
  }
  checkTotalBytes(sumOf(all, ({ text }) => text.length));
  return all;
}

/** Throws LibraryError if this total size of all libraries exceeds the limit. */
export function checkTotalBytes(bytes: number): void {
  if (bytes <= DEFINITIONS_BYTES_MAX) return;
  const limit = `the limit is ${DEFINITIONS_BYTES_MAX}`;
  throw new LibraryError(`the total size of all libraries would be ${bytes} bytes, but ${limit}`);
}

/** Returns the library name from the first line, `#!lua name=NAME`. Throws LibraryError. */
function parseName(text: Buffer): string {
  if (text.subarray(0, 2).toString('latin1') !== '#!') {
    throw new LibraryError('Missing library metadata');
  }
  const end = text.indexOf('\n');
  const [first, ...options] = (end < 0 ? undefined : shebangWords(text.subarray(0, end))) ?? [];
  if (first === undefined) throw new LibraryError('Invalid library metadata');
  // Libraries that earlier releases stored may have a space before the engine.
  const isSpaced = first === '#!' && options[0]?.toLowerCase() === 'lua';
  const engine = isSpaced ? (options.shift() as string) : first.slice('#!'.length);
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
  if (engine.toLowerCase() !== 'lua') {
    throw new LibraryError(`Engine '${printable(engine)}' not found`);
  }
  return name;
}

/** Returns the reply for an error that a method of Libraries has thrown. Rethrows other errors. */
export function libraryErrorReply(thrown: unknown): Reply {
  if (thrown instanceof LibraryError) return error(`ERR ${thrown.message}`);
  if (thrown instanceof TransactionAborted) return thrown.reply;
  throw thrown;
}
