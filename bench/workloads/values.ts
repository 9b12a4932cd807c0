// The values that workloads write. A value starts with its key's id and its version, and continues
// with a slice of random printable text that depends on both. So a reader can verify every byte
// without storing the value, and compression gains as little as it does with YCSB's values.

import { randomBytes } from 'node:crypto';
import type { RespValue } from '../../src/client/reply-parser.ts';
import { mix } from './distributions.ts';

export const VALUE_BYTES_MIN = 24;
export const VALUE_BYTES_MAX = 1024 * 1024;

/** Much larger than a compressed block, so that values in one block rarely overlap. */
const OFFSETS = 4 * 1024 * 1024;
const TEXT = randomBytes(OFFSETS + VALUE_BYTES_MAX).toString('base64');

export function makeValue(id: number, version: number, bytes: number): string {
  const header = `${id}:${version}:`;
  const offset = mix(mix(id) + version) % OFFSETS;
  return header + TEXT.slice(offset, offset + bytes - header.length);
}

/** Returns the version in a reply, or undefined unless the reply is an intact value of this id. */
export function parseVersion(reply: RespValue, id: number, bytes: number): number | undefined {
  if (!Buffer.isBuffer(reply) || reply.length !== bytes) return undefined;
  const text = reply.toString('latin1');
  const start = text.indexOf(':') + 1;
  const version = Number(text.slice(start, text.indexOf(':', start)));
  return text === makeValue(id, version, bytes) ? version : undefined;
}
