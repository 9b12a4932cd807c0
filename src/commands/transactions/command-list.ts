// The commands of a transaction, in the encoding in which they travel to the leader.
// A queued SET takes about 30 bytes here, and ten times as much as an array of Buffers.
//
//   (varint number of words │ bytes word*)*
//
// A command without words stands for a command that the client's own node runs after the commit.

import { ByteReader, ByteWriter, VARINT_BYTES_MAX } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import { slotOf } from '../../ring/slot.ts';

export class CommandList {
  /** The slot of the first declared key. */
  slot: Slot | undefined;
  /** The slot of some declared key that is not in `slot`. */
  otherSlot: Slot | undefined;
  wordCount = 0;
  #writer = new ByteWriter();

  get bytes(): Buffer {
    return this.#writer.view();
  }

  /** Appends a copy of a command. */
  add(args: readonly Buffer[], keys: readonly Buffer[]): void {
    this.wordCount += args.length;
    writeCommand(this.#writer, args);
    for (const key of keys) this.declare(key);
  }

  /** Replaces the nth command without words by `wordsOf(n)`, which may have no words either. */
  fillPlaceholders(wordsOf: (index: number) => readonly Buffer[]): void {
    const { bytes } = this;
    this.#writer = new ByteWriter(bytes.length);
    this.wordCount = 0;
    let index = 0;
    for (const args of readCommands(bytes)) this.add(args.length > 0 ? args : wordsOf(index++), []);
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

/** Returns the room that writeCommand() needs. */
export function sizeOfCommand(args: readonly Buffer[]): number {
  let bytes = VARINT_BYTES_MAX;
  for (const word of args) bytes += VARINT_BYTES_MAX + word.length;
  return bytes;
}

/** Yields the words of each command as views of `bytes`. Throws BAD_BYTES. */
export function* readCommands(bytes: Buffer): Generator<readonly Buffer[], void> {
  const r = new ByteReader(bytes);
  while (r.left > 0) yield readCommand(r);
}

/** Returns the name of the first command, without reading its arguments. Throws BAD_BYTES. */
export function readFirstName(bytes: Buffer): string {
  const r = new ByteReader(bytes);
  return r.varint() === 0 ? '' : r.bytes().toString('latin1').toUpperCase();
}

/** Returns the words of the next command. Throws BAD_BYTES. */
export function readCommand(r: ByteReader): readonly Buffer[] {
  const args: Buffer[] = [];
  for (let left = r.varint(); left > 0; left--) args.push(r.bytes());
  return args;
}
