// Encodes and decodes the fields that several messages have in common.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../base/ids.ts';
import type { Actor, Dot } from '../causality/dot.ts';
import { readVector, writeVector } from '../causality/version-vector.ts';
import type { SlotAt } from './addressing.ts';
import type { OtherCopy } from './copies.ts';

export function writeOthers(w: ByteWriter, others: readonly OtherCopy[]): void {
  w.varint(others.length);
  for (const { index, context } of others) {
    w.varint(index);
    writeVector(w, context);
  }
}

export function readOthers(r: ByteReader): OtherCopy[] {
  return readMany(r, (each) => ({ index: each.varint(), context: readVector(each) }));
}

export function writeDot(w: ByteWriter, dot: Dot): void {
  w.varint(dot.actor);
  w.varint(dot.counter);
}

export function readDot(r: ByteReader): Dot {
  return { actor: r.varint() as Actor, counter: r.varint() };
}

/** Reads a count and that many elements. Throws BAD_BYTES if the count exceeds the bytes left. */
export function readMany<T>(r: ByteReader, readOne: (r: ByteReader) => T): T[] {
  const count = r.varint();
  if (count > r.left) throw badBytes(`a list of ${count} elements cannot fit in ${r.left} bytes`);
  const list: T[] = [];
  for (let index = 0; index < count; index++) list.push(readOne(r));
  return list;
}

/** Returns the element at `index`. Throws BAD_BYTES if the index is out of range. */
export function oneOf<const T>(list: readonly T[], index: number, what: string): T {
  if (index >= list.length) throw badBytes(`unknown ${what} kind ${index}`);
  return list[index] as T;
}

// Codecs for fields that many messages share.

export function writeSlotAt(w: ByteWriter, at: SlotAt): void {
  w.u8(at.keyspace);
  w.u16(at.slot);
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
