// CRC-32 (ISO-HDLC, as in zlib and PNG), native in Node.js. It protects every batch of the commit
// log and every frame between nodes against corruption and torn writes, but not against an
// attacker. With a seed, a checksum also depends on the location of the data, so correct bytes in
// the wrong file or at the wrong offset fail too.
//
// Node.js builds zlib without the processor's instructions for CRCs, and a large node computes the
// CRC of each written byte about fifteen times. So a long message is first folded into a short
// message with the same CRC, which takes only XORs. JavaScript has no vectors, so that one loop is
// WebAssembly.
//
// The CRC is a remainder modulo a polynomial, so adding a multiple of that polynomial changes
// nothing. x^300 + x^155 + x^117 + x^89 + 1 is such a multiple, and so is its eighth power, whose
// exponents count bytes. A byte can therefore be cleared by XORing it into the bytes 145, 183, 211
// and 300 places later. Doing so from the front leaves only the end of the message.
//
// This is the only import of a `node:` module in the core. The function is pure.

import { crc32 as zlibCrc32 } from 'node:zlib';
import {
  I32_ADD,
  I32_NE,
  type Instruction,
  i32Const,
  localGet,
  localTee,
  repeatWhile,
  startModule,
  V128_XOR,
  v128Load,
  v128Store,
} from './webassembly/assembler.ts';

/** Below this length, folding costs more than it saves. */
const FOLDED_MESSAGE_BYTES_MIN = 1536;
/** Longer messages are folded in parts, which fit into the L1 cache. */
const PART_BYTES_MAX = 16 * 1024;

/** Unsigned 32-bit CRC of `bytes`, continued from `seed`; 0 starts a new checksum. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  if (bytes.length < FOLDED_MESSAGE_BYTES_MIN) return zlibCrc32(bytes, seed);
  crcOfPart ??= createFoldingCrc() ?? zlibCrc32;
  if (bytes.length <= PART_BYTES_MAX) return crcOfPart(bytes, seed);
  let crc = seed;
  for (let at = 0; at < bytes.length; at += PART_BYTES_MAX) {
    crc = crc32(bytes.subarray(at, at + PART_BYTES_MAX), crc);
  }
  return crc;
}

type Crc = (bytes: Uint8Array, seed: number) => number;

let crcOfPart: Crc | undefined;

const DISTANCES = [300, 211, 183, 145];
const VECTOR_BYTES = 16;
/** At least the greatest distance, in whole vectors and in zlib's steps of 40 bytes. */
const FOLDED_BYTES = 320;
const ZEROS = new Uint8Array(FOLDED_BYTES + VECTOR_BYTES);
/** Every message is copied so that it ends at END. Its folded form begins at FOLDED. */
const END = ZEROS.length + PART_BYTES_MAX;
const FOLDED = END - FOLDED_BYTES;

/** Returns undefined if this process cannot run the loop, as with --jitless or `ulimit -v`. */
export function createFoldingCrc(): Crc | undefined {
  const body = [assembleFold()];
  const module = startModule({ memoryBytes: END, parameterCount: 3, locals: [], body });
  if (module === undefined) return undefined;
  const fold = module.run;
  const memory = new Uint8Array(module.memory);
  const words = new DataView(module.memory);
  const folded = memory.subarray(FOLDED, END);
  return (bytes, seed) => {
    const start = END - bytes.length;
    memory.set(ZEROS, start - ZEROS.length);
    memory.set(bytes, start);
    // zlib starts from the complement of the seed, which is equivalent to XORing it into the bytes.
    words.setInt32(start, words.getInt32(start, true) ^ ~seed, true);
    fold(start & -VECTOR_BYTES, END, VECTOR_BYTES);
    // The last bytes are not cleared, so what they have passed to each other is taken back.
    memory.set(ZEROS, FOLDED - ZEROS.length);
    fold(END - VECTOR_BYTES, FOLDED - VECTOR_BYTES, -VECTOR_BYTES);
    return zlibCrc32(folded, 0xffff_ffff);
  };
}

/** XORs the bytes at all DISTANCES before a vector into it, for each vector until `stop`. */
function assembleFold(): Instruction {
  const at = 0;
  const stop = 1;
  const step = 2;
  return repeatWhile([
    localGet(at),
    localGet(at),
    v128Load(0),
    ...DISTANCES.flatMap((distance) => [
      localGet(at),
      i32Const(-distance),
      I32_ADD,
      v128Load(0),
      V128_XOR,
    ]),
    v128Store(0),
    localGet(at),
    localGet(step),
    I32_ADD,
    localTee(at),
    localGet(stop),
    I32_NE,
  ]);
}
