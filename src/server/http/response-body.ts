// Sends a response whose size depends on the request, without ever holding all of it. JSON can be
// six times as long as the bytes that it describes, and building it in one piece would block the
// event loop. So the body is produced in chunks, within the shared time slice, and only as fast as
// the client reads. A body that fits into one chunk is sent with its Content-Length.

import { isUtf8 } from 'node:buffer';
import { Readable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import type { FastifyReply } from 'fastify';
import type { TimeSlices } from '../../base/host/time-slices.ts';
import type { RequestMemory } from './request-memory.ts';

/** Resources shared by all requests to one HTTP server. */
export interface SharedResources {
  readonly memory: RequestMemory;
  readonly slices: TimeSlices;
}

/** Parts of a body, each produced by a small amount of work. A string is sent as UTF-8. */
export type Pieces = Iterable<string | Buffer>;

export const JSON_TYPE = 'application/json; charset=utf-8';

/** Tells nginx to pass each part of a response on at once, instead of filling its buffers. */
export const UNBUFFERED_HEADERS = { 'x-accel-buffering': 'no' };

const CHUNK_BYTES = 64 * 1024;
/**
 * Input bytes per piece of text. A multiple of 3, so that base64 needs no padding between pieces.
 */
const TEXT_PIECE_BYTES = 48 * 1024;

export interface ResponseBody {
  /** The Content-Type. */
  readonly type: string;
  /** Yields batches of pieces as they become available. */
  readonly batches: AsyncIterable<Pieces> | Iterable<Pieces>;
  /**
   * Up to this size, and if the memory budget allows, the body is buffered completely before the
   * response begins. Used if producing the body has side effects, because a client may treat the
   * status line as proof that they are complete.
   */
  readonly heldBytesMax?: number;
}

/**
 * Streams a response body. Rejects on a failure before the response has begun. A later failure
 * closes the connection, so that the client cannot mistake the body for complete.
 */
export async function sendPieces(
  reply: FastifyReply,
  { type, batches, heldBytesMax = 0 }: ResponseBody,
  { memory, slices }: SharedResources,
): Promise<FastifyReply> {
  const chunks = chunksOf(batches, slices);
  const held: Buffer[] = [];
  let heldBytes = 0;
  for (;;) {
    const { value: chunk = Buffer.alloc(0) } = await chunks.next();
    const isLast = chunk.length < CHUNK_BYTES;
    if (isLast && held.length === 0) return reply.type(type).send(chunk);
    held.push(chunk);
    heldBytes += chunk.length;
    if (isLast) reply.header('content-length', heldBytes);
    if (isLast || heldBytes > heldBytesMax || !memory.tryReserve(reply, chunk.length)) break;
  }
  // fastify would report a stream for a closed connection as an error of the server.
  if (reply.request.socket.destroyed) return reply.send();
  async function* all(): AsyncGenerator<Buffer> {
    yield* held.splice(0);
    if (reply.request.method !== 'HEAD') yield* chunks;
  }
  reply.headers(UNBUFFERED_HEADERS);
  return reply.type(type).send(Readable.from(all(), { objectMode: false }));
}

/**
 * Sends a binary body that is complete, without joining its chunks in a copy. It empties the array,
 * because the objects of a response outlive it, and would keep the chunks until a full collection.
 */
export function sendChunks(reply: FastifyReply, chunks: Buffer[]): FastifyReply {
  if (reply.request.socket.destroyed) return reply.send();
  const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
  reply.type('application/octet-stream').header('content-length', length);
  function* drain(): Generator<Buffer> {
    while (chunks.length > 0) yield chunks.shift() as Buffer;
  }
  return reply.send(Readable.from(drain()));
}

/** Joins pieces into chunks. Only the last chunk is shorter than CHUNK_BYTES. */
async function* chunksOf(
  batches: ResponseBody['batches'],
  slices: TimeSlices,
): AsyncGenerator<Buffer, undefined> {
  let buffers: Buffer[] = [];
  let text = '';
  let length = 0;
  const take = () => {
    if (text !== '') buffers.push(Buffer.from(text));
    const chunk = buffers.length === 1 ? (buffers[0] as Buffer) : Buffer.concat(buffers);
    buffers = [];
    text = '';
    length = 0;
    return chunk;
  };
  for await (const pieces of batches) {
    for (const piece of pieces) {
      length += piece.length;
      if (typeof piece === 'string') text += piece;
      else {
        buffers.push(Buffer.from(text), piece);
        text = '';
      }
      if (length < CHUNK_BYTES) continue;
      yield take();
      await slices.next();
    }
  }
  if (length > 0) yield take();
}

/** Splits raw bytes into pieces. */
export function* bytePieces(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; at += TEXT_PIECE_BYTES) {
    yield bytes.subarray(at, at + TEXT_PIECE_BYTES);
  }
}

/**
 * Encodes bytes as text, in pieces that end on character boundaries. Invalid UTF-8 becomes U+FFFD.
 */
export function* textPieces(bytes: Buffer, encoding: 'utf8' | 'base64'): Generator<string> {
  const decoder = new StringDecoder(encoding);
  for (const piece of bytePieces(bytes)) yield decoder.write(piece);
  yield decoder.end();
}

/** Yields two JSON fields: `name`, with the bytes as text or base64, and `encoding`. */
export function* encodedFieldPieces(name: string, bytes: Buffer): Generator<string> {
  const encoding = isUtf8(bytes) ? 'utf8' : 'base64';
  yield `"${name}":`;
  yield* jsonStringPieces(bytes, encoding);
  yield `,"encoding":"${encoding}"`;
}

/** Yields bytes as a quoted JSON string. */
export function* jsonStringPieces(bytes: Buffer, encoding: 'utf8' | 'base64'): Generator<string> {
  if (bytes.length <= TEXT_PIECE_BYTES) {
    yield JSON.stringify(bytes.toString(encoding));
    return;
  }
  yield '"';
  for (const text of textPieces(bytes, encoding)) yield JSON.stringify(text).slice(1, -1);
  yield '"';
}
