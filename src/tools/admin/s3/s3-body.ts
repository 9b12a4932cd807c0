// Reads the body of a response into a buffer of bounded size.
//
// Servers and proxies answer a request for a range in three ways: with status 206, with status 200
// and the same bytes (rclone), or with the whole object. So the headers, and not the status, tell
// where the body begins. Of a whole object, only the range is kept, and the rest is not awaited.

import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';

/** A page of a listing has 1,000 keys of at most 1 KB each. */
const RESPONSE_BYTES_MAX = 8 * 1024 * 1024;

export interface SdkResponse {
  readonly statusCode: number;
  readonly headers: IncomingHttpHeaders;
  body: Readable;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** Rejects if the body is cut off or too large. A range is short if the object ends in it. */
export async function readBody(response: SdkResponse, range?: ByteRange): Promise<Buffer> {
  if (range !== undefined && response.statusCode < 300) return await readRange(response, range);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response.body) {
    bytes += chunk.length;
    if (bytes > RESPONSE_BYTES_MAX) throw new Error('the response is too large');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, bytes);
}

async function readRange(response: SdkResponse, range: ByteRange): Promise<Buffer> {
  const { offset, length } = range;
  const end = offset + length;
  const start = findStart(response, range);
  const chunks: Buffer[] = [];
  let position = start;
  for await (const chunk of response.body) {
    if (start > offset) throw new Error('the response has another range than was requested');
    const wanted = chunk.subarray(Math.max(0, offset - position), end - position);
    if (wanted.length > 0) chunks.push(wanted);
    position += chunk.length;
    if (position > end) break;
  }
  return Buffer.concat(chunks);
}

/** Returns the offset in the object at which the body begins. */
function findStart({ headers, statusCode }: SdkResponse, { offset, length }: ByteRange): number {
  const [, start] = /^bytes[ =](\d+)-/i.exec(headers['content-range'] ?? '') ?? [];
  if (start !== undefined) return Number(start);
  return statusCode === 206 || Number(headers['content-length']) === length ? offset : 0;
}
