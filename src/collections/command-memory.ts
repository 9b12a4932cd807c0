// Limits the memory that one command on collections takes. A collection may be larger than memory,
// so a command that needs all its elements at once is refused before it exhausts the heap. The
// limits belong to the process, like the heap that they protect.

import { KvorumError } from '../base/errors.ts';

const MIB = 1024 * 1024;
/** An element takes about 300 bytes as objects. A command may take half of the memory setting. */
const MEMORY_PER_ELEMENT = 600;
/** An encoded reply exists about four times until it has reached the client. */
const MEMORY_PER_REPLY_BYTE = 4;

/** The lower limits fit into the memory that a process has beyond its setting. */
const ELEMENTS = { min: 100_000, max: 2_000_000 };
const REPLY_BYTES = { min: 32 * MIB, max: 256 * MIB };

let elementsMax = ELEMENTS.max;
let replyBytesMax = REPLY_BYTES.max;

/** Derives the limits from the memory setting. A node calls this once, when it starts. */
export function fitCommandsToMemory(memoryBytes: number): void {
  elementsMax = clamp(memoryBytes / MEMORY_PER_ELEMENT, ELEMENTS);
  replyBytesMax = clamp(memoryBytes / MEMORY_PER_REPLY_BYTE, REPLY_BYTES);
}

/** Throws VALUE_TOO_LARGE if a command would hold too many elements as objects. */
export function checkHeld(count: number): void {
  if (count > elementsMax)
    throw tooLarge(`the command needs more than ${elementsMax} elements at once`);
}

/** Throws VALUE_TOO_LARGE if the reply of a command would be too long. */
export function checkReplyBytes(bytes: number): void {
  if (bytes > replyBytesMax) throw tooLarge(`the reply has more than ${replyBytesMax} bytes`);
}

/** Returns the size at which a command that may return only a part of its result should stop. */
export function partialReplyBytesMax(): number {
  return replyBytesMax / 4;
}

function tooLarge(what: string): KvorumError {
  const fix = 'Nothing was written. Use a scan, or ask for fewer elements.';
  return new KvorumError('VALUE_TOO_LARGE', what, fix);
}

function clamp(value: number, { min, max }: { min: number; max: number }): number {
  return Math.min(Math.max(Math.floor(value), min), max);
}
