// Codecs convert between an application's values and the bytes that are stored.

import { badOption, KvorumError, messageOf } from '../../base/errors.ts';
import { checkBytes, checkText } from './argument-checks.ts';
import type { Bytes } from './kv-reply.ts';

/** Converts values of type T to stored bytes, and back. */
export interface Codec<T> {
  encode(value: T): string | Uint8Array;
  decode(bytes: Bytes): T;
}

export interface Codecs {
  /** UTF-8 strings. This is the default. */
  readonly text: Codec<string>;
  /** Bytes, unchanged. */
  readonly bytes: Codec<Bytes>;
  /**
   * JSON. `validate` checks each value that is read, for example with the `parse` function of a
   * schema library. Without it, T is taken on trust.
   */
  json<T>(validate?: (parsed: unknown) => T): Codec<T>;
}

/** The built-in codecs: `kv.list('jobs', codecs.json<Job>())`. */
export const codecs: Codecs = {
  text: { encode: (value) => checkText('a value', value), decode: (bytes) => bytes.toString() },
  bytes: { encode: (value) => value, decode: (bytes) => bytes },
  json: <T>(validate = (parsed: unknown) => parsed as T): Codec<T> => ({
    encode: encodeJson,
    decode: (bytes) => validate(decodeJson(bytes.toString())),
  }),
};

function encodeJson(value: unknown): string {
  const fix = 'Pass a value that JSON.stringify() accepts.';
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (cause) {
    throw badOption(`the value is not JSON: ${messageOf(cause)}`, fix, cause);
  }
  if (text === undefined) throw badOption(`JSON cannot represent ${typeof value}`, fix);
  return text;
}

function decodeJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const fix = 'Read it with the codec with which it was written.';
    throw new KvorumError('BAD_BYTES', 'the stored value is not JSON', fix, cause);
  }
}

/**
 * Returns the codec, by default the codec for text. Throws BAD_OPTION for anything else, such as
 * the value in `kv.set(key, value)`.
 *
 * @internal
 */
export function checkCodec<T>(codec: Codec<T> | undefined): Codec<T> {
  if (codec === undefined) return codecs.text as Codec<unknown> as Codec<T>;
  if (typeof codec?.encode === 'function' && typeof codec.decode === 'function') return codec;
  const fix = 'Pass a codec such as codecs.json(). To write a value, use kv.put(key, value).';
  throw badOption('the argument is not a codec', fix);
}

/** @internal */
export function encodeWith<T>(codec: Codec<T>, value: T): Buffer {
  return checkBytes('value', codec.encode(value));
}
