// Encoding of the counter state (counter.ts) that accompanies a value, at the end of an object:
//
//   varint  0: the sibling has no counter; otherwise 2 × the number of contributions, + 2 if
//           there is a base, + 1 if not
//   varint  0: there never was a base; otherwise 1 + time of the sibling − time of the base
//   varint  the same for the time of the expiry
//           If the sibling has an origin, either may be later than the sibling. Each is then a
//           number: time of the sibling − that time.
//   only if the sibling has an origin (object-format.ts):
//     varint  node number of the writer of the base, + 2^21 if the base is an overwrite
//     origin  of the expiry
//     varint  node number of the writer of the expiry
//   for each contribution, ascending by actor:
//     varint  node number of the actor
//     varint  its incarnation
//     varint  counter of its first dot here
//     varint  last dot − first dot
//     number  the sum
//     varint  0: all of it counts; otherwise 1 + last dot that does not − first dot
//     number  the sum up to there, only if that is not 0
//     u8      only if the sibling has an origin: 1 if the contribution's origin follows, else 0
//     origin
//
// A `number` is a varint of any length, of 2n for n ≥ 0 and of −2n − 1 for n < 0. A contribution
// takes about 15 bytes, 6 of which are the actor.

import { assert } from '../../base/assert.ts';
import { type ByteReader, type ByteWriter, badBytes } from '../../base/bytes.ts';
import { type ExactInteger, narrowInteger } from '../../base/exact-integer.ts';
import { NO_ORDER } from './counter.ts';
import { incarnationOf, NODE_NUMBER_MAX, nodeNumberOf } from './dot.ts';
import { NO_NODE, NO_ORIGIN } from './origin.ts';
import { readOrigin, writeOrigin } from './origin-format.ts';
import type { Contribution, Counter, CounterOrder, Sibling } from './stored-object.ts';
import { decodeActor } from './vector-format.ts';

const CONTRIBUTION_BYTES_MIN = 6;
const OVERWRITE_OFFSET = NODE_NUMBER_MAX + 1;
/** Maximum weight of a byte of a `number`. A sum of 64-bit integers never gets this large. */
const NUMBER_SCALE_MAX = 2 ** 125;

export function writeCounter(w: ByteWriter, sibling: Sibling): void {
  const { time, origin, counter } = sibling;
  if (counter === undefined) {
    w.varint(0);
    return;
  }
  const { baseTime, hasBase, expiryTime, order, contributions } = counter;
  assert(!origin === !order, 'a counter has origins if and only if its sibling has an origin');
  w.varint(2 * contributions.length + (hasBase ? 2 : 1));
  writeTime(w, baseTime, sibling);
  writeTime(w, expiryTime, sibling);
  if (order !== undefined) {
    w.varint(order.baseNode + (order.isOverwrite ? OVERWRITE_OFFSET : 0));
    writeOrigin(w, order.expiryOrigin, time);
    w.varint(order.expiryNode);
  }
  for (const contribution of contributions) {
    const { actor, from, last, sum, seen, seenSum } = contribution;
    w.varint(nodeNumberOf(actor));
    w.varint(incarnationOf(actor));
    w.varint(from);
    w.varint(last - from);
    writeNumber(w, sum);
    w.varint(seen === 0 ? 0 : seen - from + 1);
    if (seen !== 0) writeNumber(w, seenSum);
    if (origin === undefined)
      assert(!contribution.origin, 'a contribution has an origin only if its sibling does');
    else w.u8(contribution.origin === undefined ? 0 : 1);
    if (contribution.origin !== undefined) writeOrigin(w, contribution.origin, time);
  }
}

function writeTime(w: ByteWriter, time: number, sibling: Sibling): void {
  if (sibling.origin === undefined) w.varint(time === 0 ? 0 : sibling.time - time + 1);
  else writeNumber(w, sibling.time - time);
}

/** Reads the counter state of a sibling. Throws BAD_BYTES if the input is malformed. */
export function readCounter(r: ByteReader, sibling: Sibling): Counter | undefined {
  const head = r.varint();
  if (head === 0) return undefined;
  const hasBase = head % 2 === 0;
  const count = (head - (hasBase ? 2 : 1)) / 2;
  if (count * CONTRIBUTION_BYTES_MIN > r.left)
    throw badBytes(`${count} contributions do not fit in ${r.left} bytes`);
  const baseTime = readTime(r, sibling);
  const expiryTime = readTime(r, sibling);
  const order = sibling.origin && readOrder(r, sibling.time);
  const contributions = new Array<Contribution>(count);
  for (let i = 0; i < count; i++) {
    const contribution = readContribution(r, sibling);
    if (i > 0 && contributions[i - 1]!.actor >= contribution.actor)
      throw badBytes('contributions are not ascending');
    contributions[i] = contribution;
  }
  return { baseTime, hasBase, expiryTime, order, contributions };
}

function readOrder(r: ByteReader, siblingTime: number): CounterOrder {
  const nodeField = r.varint();
  const expiryOrigin = readOrigin(r, siblingTime);
  const expiryNode = r.varint();
  if (nodeField === NO_NODE && expiryOrigin === NO_ORIGIN && expiryNode === NO_NODE)
    return NO_ORDER;
  const isOverwrite = nodeField >= OVERWRITE_OFFSET;
  const baseNode = isOverwrite ? nodeField - OVERWRITE_OFFSET : nodeField;
  if (Math.max(baseNode, expiryNode) > NODE_NUMBER_MAX)
    throw badBytes('a counter has an invalid node number');
  return { baseNode, isOverwrite, expiryOrigin, expiryNode };
}

function readTime(r: ByteReader, { time: siblingTime, origin }: Sibling): number {
  if (origin !== undefined) {
    const time = siblingTime - Number(readNumber(r));
    if (time < 0 || time > Number.MAX_SAFE_INTEGER)
      throw badBytes('a counter timestamp is out of range');
    return time;
  }
  const distance = r.varint() - 1;
  if (distance >= siblingTime) throw badBytes('a counter timestamp is not positive');
  return distance < 0 ? 0 : siblingTime - distance;
}

function readContribution(r: ByteReader, sibling: Sibling): Contribution {
  const actor = decodeActor(r.varint(), r.varint());
  const from = r.varint();
  const last = from + r.varint();
  const sum = readNumber(r);
  const unseen = r.varint();
  const seen = unseen === 0 ? 0 : from + unseen - 1;
  if (from === 0 || last > Number.MAX_SAFE_INTEGER || seen > last) {
    throw badBytes('a contribution has an invalid dot range');
  }
  const seenSum = unseen === 0 ? 0 : readNumber(r);
  const hasOrigin = sibling.origin === undefined ? 0 : r.u8();
  if (hasOrigin > 1) throw badBytes(`a contribution has the unknown flag ${hasOrigin}`);
  const origin = hasOrigin === 0 ? undefined : readOrigin(r, sibling.time);
  return { actor, from, last, sum, seen, seenSum, origin };
}

/** The first byte has the sign and six bits, so that a safe integer never has to be doubled. */
function writeNumber(w: ByteWriter, value: ExactInteger): void {
  if (typeof value === 'bigint') {
    writeLargeNumber(w, value);
    return;
  }
  const sign = value < 0 ? 1 : 0;
  const magnitude = Math.abs(value) - sign;
  const rest = Math.floor(magnitude / 0x40);
  w.u8(((magnitude - rest * 0x40) << 1) | sign | (rest > 0 ? 0x80 : 0));
  if (rest > 0) w.varint(rest);
}

function writeLargeNumber(w: ByteWriter, value: bigint): void {
  let rest = value < 0n ? -2n * value - 1n : 2n * value;
  for (; rest >= 0x80n; rest >>= 7n) w.u8(Number(rest & 0x7fn) | 0x80);
  w.u8(Number(rest));
}

function readNumber(r: ByteReader): ExactInteger {
  let byte = r.u8();
  const isNegative = (byte & 1) === 1;
  let magnitude = (byte & 0x7f) >> 1;
  /** The bits that a number may be unable to hold. */
  let excess: bigint | undefined;
  for (let scale = 0x40; byte >= 0x80; scale *= 0x80) {
    if (scale > NUMBER_SCALE_MAX) throw badBytes('a varint in a counter is too long');
    byte = r.u8();
    const part = (byte & 0x7f) * scale;
    if (magnitude + part < Number.MAX_SAFE_INTEGER) magnitude += part;
    else excess = (excess ?? 0n) + BigInt(part);
  }
  if (excess === undefined) return isNegative ? -1 - magnitude : magnitude;
  const large = excess + BigInt(magnitude);
  return narrowInteger(isNegative ? -1n - large : large);
}
