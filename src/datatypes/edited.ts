// The results that edits share.

import type { Effect } from '../causality/counter.ts';

/** Redis refuses a longer string (proto-max-bulk-len). */
export const STRING_BYTES_MAX = 512 * 1024 * 1024;

export const EMPTY = Buffer.alloc(0);

/** Nothing is written. */
export function answered(answer: EditAnswer): Edited {
  return { answer, next: undefined };
}

/** The value before does not allow the edit. */
export function refused(text: string): Edited {
  return answered({ kind: 'error', text });
}

/** The words are wrong, whatever the value is. */
export function malformed(text: string): Edited {
  return { ...refused(text), isMalformed: true };
}

export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';
export const TOO_LONG = refused('ERR string exceeds maximum allowed size (proto-max-bulk-len)');

/** A short value. */
export function valued(text: string, answer: EditAnswer): Edited {
  const value = Buffer.from(text, 'latin1');
  return { answer, next: { length: value.length, make: () => value } };
}

/** The value that an edit begins with. */
export interface ValueBefore {
  readonly value: Buffer;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAt: number;
}

/** What the client is told, in the terms of the Redis protocol. */
export type EditAnswer =
  | string
  | number
  | bigint
  | null
  | readonly EditAnswer[]
  | { readonly kind: 'error'; readonly text: string };

export interface Edited {
  readonly answer: EditAnswer;
  /** Undefined: nothing is written. */
  readonly next: NextValue | 'deleted' | undefined;
  /** The words are wrong, whatever the value is. */
  readonly isMalformed?: true;
}

export interface NextValue {
  readonly length: number;
  /** Only the coordinator of the write calls this. */
  readonly make: () => Buffer;
  /** Undefined: as before, or as the keyspace says if there was no value. */
  readonly expiresAt?: number;
  /** What it does to the value before, if it does not replace it: see causality/counter.ts. */
  readonly effect?: Effect;
}
