// The commands of an EXEC. A short list keeps the words as they were received. A long list is kept
// in the encoding in which commands travel to the leader: a SET takes about 30 bytes there, and ten
// times as much as an array of Buffers.
//
//   (varint number of words │ bytes word*)*
//
// A command without words stands for a command that the client's own node runs after the commit.

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';

type Words = readonly Buffer[];
export type Commands = readonly Words[] | Buffer;

const UNENCODED_WORDS_MAX = 256;

export class CommandList {
  /** The slot of the first declared key. */
  slot: Slot | undefined;
  /** The slot of some declared key that is not in `slot`. */
  otherSlot: Slot | undefined;
  wordCount = 0;
  #content: Words[] | ByteWriter = [];
  /** The receive buffer that the words keep in memory. An idle client must not hold many. */
  #memory: ArrayBufferLike | undefined;

  get content(): Commands {
    return this.#content instanceof ByteWriter ? this.#content.view() : this.#content;
  }

  add(args: Words, keys: readonly Buffer[]): void {
    this.wordCount += args.length;
    if (Array.isArray(this.#content) && !this.#mayKeep(args)) {
      const w = new ByteWriter();
      writeCommands(w, this.#content);
      this.#content = w;
      this.#memory = undefined;
    }
    if (this.#content instanceof ByteWriter) writeCommand(this.#content, args);
    else this.#content.push(args);
    for (const key of keys) this.declare(key);
  }

  #mayKeep(args: Words): boolean {
    if (this.wordCount > UNENCODED_WORDS_MAX) return false;
    // The parser shares the names of commands.
    for (let at = 1; at < args.length; at++) {
      const { buffer } = args[at] as Buffer;
      this.#memory ??= buffer;
      if (buffer !== this.#memory) return false;
    }
    return true;
  }

  /** Replaces the nth command without words by `wordsOf(n)`, which may have no words either. */
  fillPlaceholders(wordsOf: (index: number) => Words): void {
    const { content } = this;
    this.#content = [];
    this.wordCount = 0;
    let index = 0;
    for (const args of readCommands(content)) {
      this.add(args.length > 0 ? args : wordsOf(index++), []);
    }
  }

  /** Notes a key that the commands depend on. */
  declare(key: Buffer): void {
    if (this.otherSlot !== undefined) return;
    const slot = slotOf(key);
    this.slot ??= slot;
    if (slot !== this.slot) this.otherSlot = slot;
  }
}

export function writeCommand(w: ByteWriter, args: readonly Buffer[]): void {
  w.varint(args.length);
  for (const word of args) w.bytes(word);
}

export function writeCommands(w: ByteWriter, commands: Commands): void {
  if (commands instanceof Uint8Array) w.raw(commands);
  else for (const args of commands) writeCommand(w, args);
}

/** Returns an upper bound of the encoded size. */
export function sizeOfCommand(args: Words): number {
  let bytes = 4;
  for (const { length } of args) bytes += length + (length < 0x80 ? 1 : 4);
  return bytes;
}

export function sizeOfCommands(commands: Commands): number {
  if (commands instanceof Uint8Array) return commands.length;
  let bytes = 0;
  for (const args of commands) bytes += sizeOfCommand(args);
  return bytes;
}

/** Returns the words of each command. The iterator throws BAD_BYTES. */
export function readCommands(commands: Commands): IterableIterator<Words> {
  return commands instanceof Uint8Array ? decodeCommands(commands) : commands.values();
}

function* decodeCommands(bytes: Buffer): Generator<Words, void> {
  const r = new ByteReader(bytes);
  while (r.left > 0) yield readCommand(r);
}

/** Returns the words of the next command, as views of the reader's bytes. Throws BAD_BYTES. */
export function readCommand(r: ByteReader): Words {
  const count = r.varint();
  if (count > r.left) throw badBytes('a command has more words than bytes');
  const args = new Array<Buffer>(count);
  for (let at = 0; at < count; at++) args[at] = r.bytes();
  return args;
}
