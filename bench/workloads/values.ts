// The values that workloads write. A value starts with its key's id and its version, and continues
// with a slice of random printable text that depends on both. So a reader can verify every byte
// without storing the value, and compression gains as little as it does with YCSB's values.

import { randomBytes } from 'node:crypto';
import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import { mix } from './distributions.ts';

export const VALUE_BYTES_MIN = 24;
export const VALUE_BYTES_MAX = 1024 * 1024;

const ZERO = 0x30;
const COLON = 0x3a;
/**
 * The range of text offsets is much larger than a compressed block, so that values in one block
 * rarely overlap.
 */
const OFFSETS = 4 * 1024 * 1024;
const TEXT = randomBytes(OFFSETS + VALUE_BYTES_MAX).toString('base64');

export function makeValue(id: number, version: number, bytes: number): string {
  const header = `${id}:${version}:`;
  return header + payload(id, version, bytes - header.length);
}

/** Returns the version in a reply, or undefined unless the reply is an intact value of this id. */
export function parseVersion(reply: RespValue, id: number, bytes: number): number | undefined {
  if (!Buffer.isBuffer(reply) || reply.length !== bytes) return undefined;
  let [at, foundId, version] = [0, 0, 0];
  for (; at < bytes && reply[at] !== COLON; at++) foundId = 10 * foundId + digit(reply, at);
  for (at++; at < bytes && reply[at] !== COLON; at++) version = 10 * version + digit(reply, at);
  if (foundId !== id || ++at >= bytes) return undefined;
  return reply.toString('latin1', at) === payload(id, version, bytes - at) ? version : undefined;
}

function digit(bytes: Buffer, index: number): number {
  return (bytes[index] as number) - ZERO;
}

function payload(id: number, version: number, length: number): string {
  const offset = mix(mix(id) + version) % OFFSETS;
  return TEXT.slice(offset, offset + length);
}
