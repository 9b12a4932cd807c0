// The encoding of an origin (origin.ts) within a sibling. It takes two to six bytes within the race
// window.
//
//   varint  the time of the sibling minus the time of the origin
//   varint  node number; 0: none

import { assert } from '../../base/assert.ts';
import { type ByteReader, type ByteWriter, badBytes } from '../../base/bytes.ts';
import { NODE_NUMBER_MAX } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import { NO_NODE, NO_ORIGIN, type Origin } from './origin.ts';

export function writeOrigin(w: ByteWriter, { time, node }: Origin, siblingTime: HybridTime): void {
  assert(time <= siblingTime, 'an origin is not later than its sibling');
  w.varint(siblingTime - time);
  w.varint(node);
}

/**
 * Reads an origin, which is encoded relative to `siblingTime`. Throws BAD_BYTES if the input is
 * malformed.
 */
export function readOrigin(r: ByteReader, siblingTime: HybridTime): Origin {
  const distance = r.varint();
  const node = r.varint();
  if (distance > siblingTime) throw badBytes('an origin is before 1970');
  if (node > NODE_NUMBER_MAX) throw badBytes(`an origin has the invalid node number ${node}`);
  if (distance === siblingTime && node === NO_NODE) return NO_ORIGIN;
  return { time: siblingTime - distance, node };
}
