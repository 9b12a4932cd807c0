// The 32-bit hashes by which a hashed tree orders its names. They are part of the format.
//
// Names are often numbered, and are written in the order of their numbers: job:4711, job:4712. With
// an ordinary hash, each of them would rewrite a page of its own. So the last three digits of a
// name's last number are not hashed, but added to the hash of the other bytes. Up to a thousand
// consecutive names are then neighbours, and still have distinct hashes as cursors of a scan.

import type { HeadFormat } from '../head.ts';

export type NameHash = (name: Buffer) => number;

const ADDED_DIGITS = 3;
const ZERO = 0x30;
const FNV_BASIS = 0x811c9dc5;

export const NAME_HASHES: Readonly<Record<HeadFormat, NameHash>> = {
  1: hashAllBytes,
  2: hashNumberedName,
};

function hashAllBytes(name: Buffer): number {
  return spread(continueFnv(FNV_BASIS, name, 0, name.length));
}

function hashNumberedName(name: Buffer): number {
  let end = name.length;
  while (end > 0 && !isDigit(name[end - 1]!)) end -= 1;
  let start = end;
  let number = 0;
  for (let scale = 1; start > 0 && end - start < ADDED_DIGITS; scale *= 10) {
    if (!isDigit(name[start - 1]!)) break;
    number += scale * (name[--start]! - ZERO);
  }
  const hash = continueFnv(continueFnv(FNV_BASIS, name, 0, start), name, end, name.length);
  return (spread(hash) + number) >>> 0;
}

function isDigit(byte: number): boolean {
  return byte >= ZERO && byte <= ZERO + 9;
}

/** Continues an FNV-1a hash over the bytes from `start` to before `end`. */
function continueFnv(before: number, bytes: Buffer, start: number, end: number): number {
  let hash = before;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash;
}

/** Makes the high bits, by which names are ordered, depend on all bits. */
function spread(hash: number): number {
  return Math.imul(hash ^ (hash >>> 15), 0x9e3779b1) >>> 0;
}
