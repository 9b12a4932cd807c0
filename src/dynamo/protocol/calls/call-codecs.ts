// The codecs that peer calls need in addition to field-codec.ts. A request or a response has a
// known length, so its last field may take all remaining bytes.

import { badBytes } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import { BYTES, type Codec, converted } from '../field-codec.ts';

/** No bytes. The value is null, because undefined stands for a missing response. */
export const EMPTY: Codec<null> = { write: () => undefined, read: () => null };

export const BOOLEAN: Codec<boolean> = {
  write: (w, value) => w.u8(Number(value)),
  read: (r) => r.u8() === 1,
};

/** A length, and a string with one character for each byte. */
export const LATIN1: Codec<string> = converted(BYTES, {
  encode: (text) => Buffer.from(text, 'latin1'),
  decode: (bytes) => bytes.toString('latin1'),
});

export const REMAINING_BYTES: Codec<Buffer> = {
  write: (w, bytes) => w.raw(bytes),
  read: (r) => r.raw(r.left),
};

/** Elements without a count, which take all remaining bytes. */
export function repeated<T>(element: Codec<T>): Codec<readonly T[]> {
  return {
    write(w, elements) {
      for (const each of elements) element.write(w, each);
    },
    read(r) {
      const elements: T[] = [];
      while (r.left > 0) elements.push(element.read(r));
      return elements;
    },
  };
}

/** A constant byte, followed by the value. */
export function prefixed<T>(prefix: number, codec: Codec<T>): Codec<T> {
  return {
    write(w, value) {
      w.u8(prefix);
      codec.write(w, value);
    },
    read(r) {
      if (r.u8() !== prefix) throw badBytes(`a value does not begin with the byte ${prefix}`);
      return codec.read(r);
    },
  };
}

/** JSON in all remaining bytes, or no bytes for undefined. Its shape is not checked. */
export function json<T>(): Codec<T> {
  return converted(REMAINING_BYTES, {
    encode: (value) => Buffer.from(JSON.stringify(value) ?? ''),
    decode(bytes) {
      try {
        return bytes.length === 0 ? undefined : JSON.parse(bytes.toString());
      } catch (error) {
        throw badBytes(`malformed JSON: ${messageOf(error)}`);
      }
    },
  });
}
