// Implements the conditions IFEQ, IFNE, IFDEQ and IFDNE, and SET with such a condition.

import { NO_BYTES } from '../../../base/bytes.ts';
import type { EditResult, NextValue, ValueBefore } from './edited.ts';
import { errorResult, malformedResult, replyOnlyResult } from './edited.ts';
import { xxh3 } from './xxh3.ts';

/** Maximum size of a new value and an operand that travel to another node in one message. */
export const COMPARED_BYTES_MAX = 20 * 1024 * 1024;
const DIGEST_CHARACTERS = 16;
export const BAD_DIGEST = `ERR must be exactly ${DIGEST_CHARACTERS} hexadecimal characters`;
const EXPIRY = /^(keep|default|\d{1,16})$/;

/** Compares the value of a key, or the digest of that value, with an operand. */
export interface Comparison {
  readonly name: 'ifeq' | 'ifne' | 'ifdeq' | 'ifdne';
  readonly operand: Buffer;
}

export function isComparison(option: string): option is Comparison['name'] {
  return option === 'ifeq' || option === 'ifne' || option === 'ifdeq' || option === 'ifdne';
}

export function digestOf(value: Buffer): string {
  return xxh3(value).toString(16).padStart(DIGEST_CHARACTERS, '0');
}

/** A missing key differs from everything. As in Redis, only a digest that is used must be valid. */
export function compare(
  { name, operand }: Comparison,
  value: Buffer | undefined,
): boolean | 'bad-digest' {
  const wantsEqual = name === 'ifeq' || name === 'ifdeq';
  if (value === undefined) return !wantsEqual;
  if (name === 'ifeq' || name === 'ifne') return value.equals(operand) === wantsEqual;
  if (operand.length !== DIGEST_CHARACTERS) return 'bad-digest';
  return (digestOf(value) === operand.toString('latin1').toLowerCase()) === wantsEqual;
}

/**
 * Replaces the value if a comparison holds, and replies 1 or 0. The arguments are the new value,
 * its expiry (a time, `keep` or `default`), the name of the comparison and its operand.
 */
export function setIf(words: readonly Buffer[], before: ValueBefore | undefined): EditResult {
  const next = parseReplacement(words);
  const name = words[2]?.toString('latin1') ?? '';
  if (next === undefined || !isComparison(name)) return malformedResult('ERR syntax error');
  const holds = compare({ name, operand: words[3] ?? NO_BYTES }, before?.value);
  if (holds === 'bad-digest') return errorResult(BAD_DIGEST);
  return holds ? { answer: 1, next } : replyOnlyResult(0);
}

/** Returns what setIf() writes if its comparison holds, or undefined for malformed arguments. */
export function parseReplacement(words: readonly Buffer[]): NextValue | undefined {
  const value = words[0] ?? NO_BYTES;
  const expiry = words[1]?.toString('latin1') ?? '';
  if (!EXPIRY.test(expiry) || Number(expiry) > Number.MAX_SAFE_INTEGER) return undefined;
  const expiresAt = expiry === 'keep' || expiry === 'default' ? expiry : Number(expiry);
  return { length: value.length, make: () => Buffer.from(value), expiresAt };
}
