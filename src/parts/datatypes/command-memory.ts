// Limits the memory that one command, transaction or script takes. A collection may be larger than
// memory, and a short command can name a large value a million times. So such a request is refused
// before it exhausts the memory. The limits belong to the process, as that memory does.

import { KvorumError } from '../../base/errors.ts';

export interface CommandLimits {
  /** The elements of collections that a command may hold as objects. */
  readonly elementsMax: number;
  /** The values and pages that a command may read. */
  readonly heldBytesMax: number;
  /** The live memory of a script. Its garbage and its thread take as much again. */
  readonly scriptBytesMax: number;
  /** The size of a reply, and the number of its values (commands/replies/reply-size.ts). */
  readonly replyBytesMax: number;
  readonly replyItemsMax: number;
}

const MIB = 1024 * 1024;
/** An element takes about 300 bytes as objects. A command may take half of the memory setting. */
const MEMORY_PER_ELEMENT = 600;
/** A value of a reply takes about 100 bytes as an object. */
const MEMORY_PER_REPLY_ITEM = 256;
/** An encoded reply exists up to three times on a node until it has reached the client. */
const MEMORY_PER_REPLY_BYTE = 3;

/** The lower limits fit into the memory that a process has beyond its setting. */
const ELEMENTS = { min: 100_000, max: 2_000_000 };
const HELD_BYTES = { min: 128 * MIB, max: 256 * MIB };
const SCRIPT_BYTES = { min: 64 * MIB, max: 256 * MIB };
const REPLY_BYTES = { min: 64 * MIB, max: 512 * MIB };
/** The lower limit allows one value for each argument of the longest transaction. */
const REPLY_ITEMS = { min: 600_000, max: 4_000_000 };

let limits = limitsFor(Number.POSITIVE_INFINITY);

export function commandLimits(): CommandLimits {
  return limits;
}

/** Derives the limits from the memory setting. A node calls this once, when it starts. */
export function fitCommandsToMemory(memoryBytes: number): void {
  limits = limitsFor(memoryBytes);
}

/** Gives a worker thread the limits of its process. */
export function adoptCommandLimits(ofProcess: CommandLimits): void {
  limits = ofProcess;
}

/** Throws VALUE_TOO_LARGE if a command would hold too many elements as objects. */
export function checkHeld(count: number): void {
  if (count <= limits.elementsMax) return;
  const why = `the command needs more than ${limits.elementsMax} elements at once`;
  const fix = 'Nothing was written. Use a scan, or ask for fewer elements.';
  throw new KvorumError('VALUE_TOO_LARGE', why, fix);
}

/** Throws VALUE_TOO_LARGE if a command would hold copies of too many values. */
export function checkHeldBytes(bytes: number): void {
  if (bytes <= limits.heldBytesMax) return;
  const why = `the request holds values of more than ${limits.heldBytesMax} bytes`;
  throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Use fewer keys at a time.');
}

function limitsFor(memoryBytes: number): CommandLimits {
  return {
    elementsMax: clamp(memoryBytes / MEMORY_PER_ELEMENT, ELEMENTS),
    heldBytesMax: clamp(memoryBytes, HELD_BYTES),
    scriptBytesMax: clamp(memoryBytes, SCRIPT_BYTES),
    replyBytesMax: clamp(memoryBytes / MEMORY_PER_REPLY_BYTE, REPLY_BYTES),
    replyItemsMax: clamp(memoryBytes / MEMORY_PER_REPLY_ITEM, REPLY_ITEMS),
  };
}

function clamp(value: number, { min, max }: { min: number; max: number }): number {
  return Math.min(Math.max(Math.floor(value), min), max);
}
