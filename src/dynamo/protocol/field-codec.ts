// The building blocks of message formats. A codec describes a format once, for writing and for
// reading, and larger codecs are composed of smaller ones. docs/internals/formats.md defines
// the primitive types.

import { type ByteReader, type ByteWriter, badBytes, readMany } from '../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { Actor, Dot } from '../causality/dot.ts';
import type { Rank } from '../causality/rank.ts';

export interface Codec<T> {
  readonly write: (w: ByteWriter, value: T) => void;
  /** Throws BAD_BYTES. The buffers of the result are views of the input. */
  readonly read: (r: ByteReader) => T;
}

/** A codec for each field of `T`, in the order in which the fields are written. */
export type Fields<T> = { readonly [Name in keyof Required<T>]: Codec<T[Name]> };

export const U8: Codec<number> = { write: (w, n) => w.u8(n), read: (r) => r.u8() };
export const U16: Codec<number> = { write: (w, n) => w.u16(n), read: (r) => r.u16() };
export const U32: Codec<number> = { write: (w, n) => w.u32(n), read: (r) => r.u32() };
export const VARINT: Codec<number> = { write: (w, n) => w.varint(n), read: (r) => r.varint() };
export const BYTES: Codec<Buffer> = { write: (w, bytes) => w.bytes(bytes), read: (r) => r.bytes() };
export const TEXT: Codec<string> = { write: (w, text) => w.text(text), read: (r) => r.text() };
export const FLAG: Codec<boolean> = enumCodec([false, true], 'flag');
export const KEYSPACE: Codec<KeyspaceNumber> = { write: U8.write, read: readKeyspace };
export const SLOT: Codec<Slot> = { write: U16.write, read: readSlot };

/** Exactly `length` bytes, without a length before them. */
export function raw(length: number): Codec<Buffer> {
  return { write: (w, bytes) => w.raw(bytes), read: (r) => r.raw(length) };
}

/** The fields of an object, one after the other. */
export function record<T>(fields: Fields<T>): Codec<T> {
  const entries = Object.entries(fields) as [keyof T, Codec<T[keyof T]>][];
  return {
    write(w, value) {
      for (const [name, codec] of entries) codec.write(w, value[name]);
    },
    read(r) {
      const value = {} as T;
      for (const [name, codec] of entries) value[name] = codec.read(r);
      return value;
    },
  };
}

/** A varint count, followed by the elements. */
export function list<T>(element: Codec<T>): Codec<readonly T[]> {
  return {
    write(w, elements) {
      w.varint(elements.length);
      for (const each of elements) element.write(w, each);
    },
    read: (r) => readMany(r, element.read),
  };
}

/** The byte 0 for undefined, or the byte 1 followed by the value. */
export function optional<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write(w, value) {
      w.u8(value === undefined ? 0 : 1);
      if (value !== undefined) codec.write(w, value);
    },
    read: (r) => (r.u8() === 0 ? undefined : codec.read(r)),
  };
}

/** Bytes or a text whose `empty` value stands for undefined. */
export function emptyIfAbsent<T extends Buffer | string>(
  codec: Codec<T>,
  empty: T,
): Codec<T | undefined> {
  return converted(codec, {
    encode: (value) => value ?? empty,
    decode: (value) => (value.length === 0 ? undefined : value),
  });
}

/** One byte with the index of the value in `values`. `what` names the value in errors. */
export function enumCodec<const T>(values: readonly T[], what: string): Codec<T> {
  return {
    write: (w, value) => w.u8(values.indexOf(value)),
    read: (r) => oneOf(values, r.u8(), what),
  };
}

/** A value that is written as another value. */
export function converted<T, Written>(
  codec: Codec<Written>,
  { encode, decode }: { encode(value: T): Written; decode(written: Written): T },
): Codec<T> {
  return { write: (w, value) => codec.write(w, encode(value)), read: (r) => decode(codec.read(r)) };
}

/** Like `codec`, but reading an invalid value throws BAD_BYTES with the message `why`. */
export function checked<T>(codec: Codec<T>, isValid: (value: T) => boolean, why: string): Codec<T> {
  const read = (r: ByteReader) => {
    const value = codec.read(r);
    if (!isValid(value)) throw badBytes(why);
    return value;
  };
  return { write: codec.write, read };
}

/** `varint origin time │ varint origin node │ varint time │ u8 1 for a read` */
export const RANK: Codec<Rank> = {
  write(w, { isRead, originNode, originTime, time }) {
    w.varint(originTime);
    w.varint(originNode);
    w.varint(time);
    w.u8(Number(isRead));
  },
  read: (r) => ({
    originTime: r.varint(),
    originNode: r.varint(),
    time: r.varint(),
    isRead: r.u8() === 1,
  }),
};

export function writeDot(w: ByteWriter, dot: Dot): void {
  w.varint(dot.actor);
  w.varint(dot.counter);
}

export function readDot(r: ByteReader): Dot {
  return { actor: r.varint() as Actor, counter: r.varint() };
}

/** Returns the element at `index`. Throws BAD_BYTES if the index is out of range. */
export function oneOf<const T>(list: readonly T[], index: number, what: string): T {
  if (index >= list.length) throw badBytes(`unknown ${what} kind ${index}`);
  return list[index] as T;
}

export function readKeyspace(r: ByteReader): KeyspaceNumber {
  return r.u8() as KeyspaceNumber;
}

/** Reads a slot number. Throws BAD_BYTES if it is out of range. */
export function readSlot(r: ByteReader): Slot {
  const slot = r.u16();
  if (slot >= SLOT_COUNT) throw badBytes(`slot ${slot} is out of range`);
  return slot as Slot;
}
