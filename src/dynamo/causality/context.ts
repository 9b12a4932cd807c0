// The context in the form that clients receive: an opaque string that a read or write returns and
// that the next write sends back (HTTP header X-Kvorum-Context).
//
//   base64url of   u8 format, 1 · u8 keyspace · vector (vector-format.ts) · u32 crc32 of these
//             or   u8 format, 2 · u8 keyspace · varint values · vector · u32 crc32 of these
//
// An expiry does not change the vector, so a context also says how many values its client has seen.
// Format 1 stands for one value.
//
// Clients may truncate, quote, mix up or store these strings, and a write with a wrong context
// silently replaces siblings that its writer has not read. The checksum and the keyspace number
// catch such mistakes. They do not protect against forgery.

import { ByteReader, ByteSpan, ByteWriter } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import { hasCode, KvorumError } from '../../base/errors.ts';
import { INCARNATION_EPOCH_MS, type KeyspaceNumber } from '../../base/ids.ts';
import { incarnationOf, nodeNumberOf } from './dot.ts';
import { NO_NODE } from './origin.ts';
import { LOG } from './position.ts';
import { readVector, writeVector } from './vector-format.ts';
import { CUT_ACTOR, type VersionVector } from './version-vector.ts';

const ONE_VALUE_FORMAT = 1;
const COUNT_FORMAT = 2;
const CRC_BYTES = 4;
// A node that started while its clock was years ahead keeps that incarnation number, so its
// contexts must be accepted. An incarnation further ahead than this limit can only be forged. It
// must be rejected, because later incarnations need higher numbers and there are only 32 bits.
const AHEAD_MS_MAX = 10 * 365 * 86_400_000;

const BYTES_MIN = 3 + CRC_BYTES;

// Maximum length of an encoded context: half of the 16 KiB that Node.js accepts for all headers of
// a request. That is enough for more than 500 actors; a typical context has three.
const TEXT_LENGTH_MAX = 8_192;

const scratch = new ByteWriter(64);

/** Encodes a context for clients. `vector` may already have been serialized by writeVector(). */
export function encodeContext(
  vector: VersionVector | ByteSpan,
  keyspace: KeyspaceNumber,
  valueCount = 1,
): string {
  const w = scratch;
  w.clear();
  w.u8(valueCount === 1 ? ONE_VALUE_FORMAT : COUNT_FORMAT);
  w.u8(keyspace);
  if (valueCount !== 1) w.varint(valueCount);
  if (vector instanceof ByteSpan) w.advanceTo(vector.copyTo(w.reserve(vector.length), w.length));
  else writeVector(w, vector);
  w.u32(crc32(w.view()));
  return w.view().toString('base64url');
}

/** What a client has seen of a key. */
export interface ClientContext {
  readonly context: VersionVector;
  readonly valueCount: number;
}

/** Returns the vector of a context. Throws like decodeClientContext(). */
export function decodeContext(text: string, keyspace: KeyspaceNumber): VersionVector {
  return decodeClientContext(text, keyspace).context;
}

/** Throws BAD_CONTEXT if encodeContext did not create the text, or did so for another keyspace. */
export function decodeClientContext(text: string, keyspace: KeyspaceNumber): ClientContext {
  const bytes = decodeAndVerify(text);
  const r = new ByteReader(bytes);
  const format = r.u8();
  if (format !== ONE_VALUE_FORMAT && format !== COUNT_FORMAT)
    throw badContext(`has format version ${format}, which this node does not support`);
  const origin = r.u8();
  if (origin !== keyspace) {
    throw badContext(
      `belongs to keyspace number ${origin}, but the request is for keyspace ${keyspace}`,
    );
  }
  try {
    const valueCount = format === COUNT_FORMAT ? r.varint() : 1;
    const context = readVector(r);
    r.end();
    return { context, valueCount };
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES'))
      throw badContext('does not contain a valid version vector', error);
    throw error;
  }
}

/** Throws BAD_CONTEXT if `vector` contains an incarnation that cannot have started yet. */
export function rejectFutureIncarnations(vector: VersionVector, wallMs: number): void {
  const latest = Math.floor((wallMs + AHEAD_MS_MAX - INCARNATION_EPOCH_MS) / 1000);
  for (const entry of vector) {
    // The log has a single incarnation. A later one would cover all its future writes.
    if (nodeNumberOf(entry.actor) === NO_NODE && (entry.actor > LOG || entry.isClosed)) {
      throw badContext('refers to a node that cannot exist');
    }
    const incarnation = entry.actor === CUT_ACTOR ? entry.counter : incarnationOf(entry.actor);
    if (incarnation > latest)
      throw badContext(
        `refers to node incarnation ${incarnation}, which would start years from now`,
      );
  }
}

/** Decodes the text and verifies its checksum, which is removed from the result. */
function decodeAndVerify(text: string): Buffer {
  if (text.length > TEXT_LENGTH_MAX) {
    throw badContext(`is ${text.length} characters long; the maximum is ${TEXT_LENGTH_MAX}`);
  }
  const bytes = Buffer.from(text, 'base64url');
  // Buffer.from() ignores characters that are not base64url, so re-encode the result to detect
  // them.
  if (bytes.toString('base64url') !== text) throw badContext('is not base64url');
  if (bytes.length < BYTES_MIN) throw badContext('is too short');
  const checksumAt = bytes.length - CRC_BYTES;
  const body = bytes.subarray(0, checksumAt);
  if (crc32(body) !== bytes.readUInt32BE(checksumAt)) throw badContext('has an invalid checksum');
  return body;
}

function badContext(why: string, cause?: unknown): KvorumError {
  const fix = 'Read the key again and send the returned context unchanged, or omit the context.';
  return new KvorumError('BAD_CONTEXT', `the context ${why}`, fix, cause);
}
