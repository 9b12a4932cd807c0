// A piece is the checksummed unit of the immutable files: tables and value files. Each piece can be
// read and verified independently.
//
//   piece   flag u8 · payload · crc32 u32
//   flag    0: the payload is stored as it is; 1: as raw length u32 · LZ4 block
//
// The checksum is seeded with the position of the piece (crc32 of file number u32 · offset u64), so
// that a piece in the wrong file or at the wrong offset fails the check. Tables and value files
// share one sequence of numbers, so no two files of a directory have the same number.

import type { ByteWriter } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { compress, compressedBytesMax, decompress } from '../../../base/lz4.ts';
import { corruptionAt, decodingAt } from '../storage-errors.ts';

export const PLAIN = 0;
const LZ4 = 1;

export interface PieceLocation {
  /** The number in the file's name. */
  readonly number: number;
  readonly offset: number;
}

const seedBuffer = Buffer.alloc(12);

/** Returns the checksum seed for a piece at `offset` in file `number`. */
export function seedOf(number: number, offset: number): number {
  seedBuffer.writeUInt32BE(number, 0);
  seedBuffer.writeUIntBE(0, 4, 2);
  seedBuffer.writeUIntBE(offset, 6, 6);
  return crc32(seedBuffer);
}

/**
 * Appends a piece that will be stored at the given file and offset. The payload is compressed if
 * that saves at least an eighth.
 */
export function writePiece(
  to: ByteWriter,
  payload: Buffer,
  { number, offset }: PieceLocation,
  compression: boolean,
): void {
  const block = compression ? compressed(payload) : undefined;
  const start = to.length;
  to.u8(block === undefined ? PLAIN : LZ4);
  to.raw(block ?? payload);
  to.u32(crc32(to.view(start), seedOf(number, offset)));
}

/** Appends a piece with the content of another piece, as contentOf() returned it. */
export function writeContent(
  to: ByteWriter,
  content: Buffer,
  { number, offset }: PieceLocation,
): void {
  to.raw(content);
  to.u32(crc32(content, seedOf(number, offset)));
}

/**
 * Checks a piece of `file` and returns its payload, which is a view unless it was compressed.
 * `allocate` provides the buffer for a compressed payload. Throws CORRUPTION.
 */
export function openPiece(
  piece: Buffer,
  file: string,
  location: PieceLocation,
  allocate?: (length: number) => Buffer,
): Buffer {
  const content = contentOf(piece, file, location);
  const flag = content[0];
  if (flag === PLAIN) return content.subarray(1);
  const { offset } = location;
  if (flag !== LZ4 || content.length < 5) {
    throw corruptionAt(file, offset, `unknown compression flag ${flag}`);
  }
  const length = content.readUInt32BE(1);
  return decodingAt(file, offset, () => decompress(content.subarray(5), length, allocate));
}

/**
 * Checks a piece and returns a view of its flag and payload as they are stored. Throws CORRUPTION.
 */
export function contentOf(piece: Buffer, file: string, { number, offset }: PieceLocation): Buffer {
  const end = piece.length - 4;
  const content = piece.subarray(0, end);
  const isValid = end >= 1 && crc32(content, seedOf(number, offset)) === piece.readUInt32BE(end);
  if (!isValid) throw corruptionAt(file, offset, 'the checksum is wrong');
  return content;
}

/** The output of compressing a block of a table. Large values get a buffer of their own. */
const compressionScratch = Buffer.allocUnsafeSlow(32 * 1024);

/**
 * Returns raw length u32 · LZ4 block, valid until the next call; undefined if compression saves
 * less than an eighth.
 */
function compressed(payload: Buffer): Buffer | undefined {
  const bytesMax = 4 + compressedBytesMax(payload.length);
  const fits = bytesMax <= compressionScratch.length;
  const room = fits ? compressionScratch : Buffer.allocUnsafe(bytesMax);
  room.writeUInt32BE(payload.length, 0);
  const length = 4 + compress(payload, room.subarray(4));
  return length > payload.length - payload.length / 8 ? undefined : room.subarray(0, length);
}
