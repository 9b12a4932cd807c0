// Helpers that build the results of read-modify-write operations.

import type { Effect } from '../../../base/write-effect.ts';
import type { StringBytes, StringValue } from './excerpt.ts';

/** Maximum string length. Redis rejects a longer string (proto-max-bulk-len). */
export const STRING_BYTES_MAX = 512 * 1024 * 1024;

/** Returns a result that replies without writing anything. */
export function replyOnlyResult(answer: EditReply): EditResult {
  return { answer, next: undefined };
}

/** Returns an error result for an operation that the previous value does not allow. */
export function errorResult(text: string): EditResult {
  return replyOnlyResult({ kind: 'error', text });
}

/** Returns an error result for arguments that are invalid regardless of the value. */
export function malformedResult(text: string): EditResult {
  return { ...errorResult(text), isMalformed: true };
}

export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';
export const NOT_A_STRING = errorResult(
  'WRONGTYPE Operation against a key holding the wrong kind of value',
);
export const TOO_LONG = errorResult('ERR string exceeds maximum allowed size (proto-max-bulk-len)');

/** Returns a result that writes the short string `text`. */
export function stringValueResult(text: string, answer: EditReply): EditResult {
  const value = Buffer.from(text, 'latin1');
  return { answer, next: { length: value.length, make: () => value } };
}

/** Returns a result that pads the old value with zeros to `length`, and then patches it. */
export function patchedResult(
  old: StringBytes,
  length: number,
  answer: EditReply,
  patch: (value: PatchTarget) => void,
): EditResult {
  const make = () => {
    const value = Buffer.allocUnsafe(length);
    value.fill(0, old.subarray(0, old.length).copy(value));
    patch(value);
    return value;
  };
  return { answer, next: { length, make, patch } };
}

/** What a patch writes to: a Buffer, or the pages of a string. */
export interface PatchTarget {
  set(bytes: ArrayLike<number>, offset: number): void;
}

/** The previous value, to which a read-modify-write is applied. */
export interface ValueBefore extends StringValue {
  /** Expiry time in milliseconds since 1970, or 0 for never. */
  readonly expiresAt: number;
  readonly isCollection?: true | undefined;
}

/** The reply to the client, in Redis protocol types. */
export type EditReply =
  | string
  | number
  | bigint
  | null
  | readonly EditReply[]
  | { readonly kind: 'error'; readonly text: string };

export interface EditResult {
  readonly answer: EditReply;
  /** The new value, or undefined if nothing is written. */
  readonly next: NextValue | 'deleted' | undefined;
  /** Set if the arguments are invalid regardless of the value. */
  readonly isMalformed?: true;
}

export interface NextValue {
  readonly length: number;
  /** Builds the new value. Only the coordinator of the write calls this function. */
  readonly make: () => Buffer;
  /**
   * Set if most bytes stay. Turns the previous value, padded with zeros to `length`, into the new
   * value in place.
   */
  readonly patch?: (value: PatchTarget) => void;
  /** The new expiry, as for a put. By default `keep`. */
  readonly expiresAt?: number | 'default' | 'keep';
  /**
   * The effect on the previous value, if the operation does not replace it (see
   * causality/counter.ts).
   */
  readonly effect?: Effect;
}
