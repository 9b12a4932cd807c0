// CRC-32 (ISO-HDLC, as in zlib and PNG), native in Node.js. It protects every batch of the commit
// log and every frame between nodes against corruption and torn writes, but not against an
// attacker. With a seed, a checksum also depends on the location of the data, so correct bytes in
// the wrong file or at the wrong offset fail too.
//
// This is the only import of a `node:` module in the core. The function is pure.

import { crc32 as zlibCrc32 } from 'node:zlib';

/** Unsigned 32-bit CRC of `bytes`, continued from `seed`; 0 starts a new checksum. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return zlibCrc32(bytes, seed);
}
