// Tests the bound for the size of an object against the encoder, with the longest numbers.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf, INCARNATION_MAX, NODE_NUMBER_MAX } from '../../../dynamo/causality/dot.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import type { Counter, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { encodedBytesMax } from './object-size.ts';

const LARGE = Number.MAX_SAFE_INTEGER;
const origin = { time: 1, node: NODE_NUMBER_MAX };

function actorsOf(count: number) {
  return Array.from({ length: count }, (_, at) => {
    return actorOf(NODE_NUMBER_MAX, INCARNATION_MAX - count + at);
  });
}

function counterOf(contributionCount: number): Counter {
  const { node } = origin;
  const sum = 2n ** 125n;
  const contributions = actorsOf(contributionCount).map((actor) => {
    return { actor, from: 2 ** 52, last: LARGE, sum, seen: LARGE, seenSum: sum, origin };
  });
  const order = { baseNode: node, isOverwrite: true, expiryOrigin: origin, expiryNode: node };
  return { baseTime: 1, hasBase: true, expiryTime: 1, order, contributions };
}

function objectOf(siblingCount: number, counter: Counter | undefined): StoredObject {
  const context = actorsOf(siblingCount).map((actor) => ({ actor, counter: LARGE }));
  const facts = { time: LARGE, expiresAt: LARGE, isTombstone: false, origin, deleted: origin };
  const value = Buffer.alloc(200);
  const siblings = context.map(({ actor }) => {
    return { ...facts, dot: { actor, counter: 1 }, value, counter };
  });
  return { context, siblings };
}

test('no object is larger than its bound', () => {
  for (const siblingCount of [0, 1, 200]) {
    for (const counter of [undefined, counterOf(0), counterOf(100)]) {
      const object = objectOf(siblingCount, counter);
      const { length } = encodeObject(object);
      ok(length <= encodedBytesMax(object), `${length} > ${encodedBytesMax(object)}`);
    }
  }
});
