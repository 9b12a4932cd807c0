// Opens the input of an import: decompresses gzip, and reads ahead the bytes that show the format.

import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { badOption, KvorumError, messageOf } from '../../../../base/errors.ts';

export const PIECE_BYTES = 1024 * 1024;
const HEAD_BYTES = 16;

/** An opened input: its bytes, and its first bytes as Latin-1 text. */
export interface OpenInput {
  readonly name: string;
  readonly head: string;
  readonly pieces: AsyncIterable<Buffer>;
}

export async function openInput(stream: AsyncIterable<Buffer>, name: string): Promise<OpenInput> {
  const raw = await readHead(reportingErrors(stream, name), name);
  return raw.head.startsWith('\x1f\x8b') ? readHead(gunzip(raw), name) : raw;
}

async function* reportingErrors(
  stream: AsyncIterable<Buffer>,
  name: string,
): AsyncGenerator<Buffer, void> {
  try {
    yield* stream;
  } catch (error) {
    throw new KvorumError('IO_ERROR', `cannot read ${name}`, 'Check the path.', error);
  }
}

/** Accumulates the first bytes of the input, because a pipe may deliver them one by one. */
async function readHead(rest: AsyncGenerator<Buffer, void>, name: string): Promise<OpenInput> {
  let first: Buffer = Buffer.alloc(0);
  while (first.length < HEAD_BYTES) {
    const { done, value } = await rest.next();
    if (done) break;
    first = Buffer.concat([first, value]);
  }
  async function* pieces(): AsyncGenerator<Buffer, void> {
    try {
      yield first;
      yield* rest;
    } finally {
      await rest.return();
    }
  }
  return { name, head: first.toString('latin1', 0, HEAD_BYTES), pieces: pieces() };
}

async function* gunzip({ name, pieces }: OpenInput): AsyncGenerator<Buffer, void> {
  const unpacked = createGunzip({ chunkSize: PIECE_BYTES });
  const packed = Readable.from(pieces);
  packed.on('error', (error) => unpacked.destroy(error));
  try {
    yield* packed.pipe(unpacked);
  } catch (error) {
    const fix = 'Copy the complete file again.';
    throw badOption(`${name} cannot be unpacked: ${messageOf(error)}`, fix, error);
  } finally {
    packed.destroy();
  }
}
