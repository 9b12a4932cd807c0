// A put in a keyspace with siblings has missed a write from a node whose clock is ahead.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../../causality/dot.ts';
import { fromMillis } from '../../causality/hybrid-clock.ts';
import { EMPTY_OBJECT, mergeObjects } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { WriteOrder } from '../../causality/successor.ts';
import { nextObject, replacement } from '../../objects/next-object.ts';
import { SIBLINGS_KEYSPACE } from '../../protocol/keyspace.ts';
import { planRepeat } from './put-rules.ts';

const NOW_MS = 1_800_000_000_000;

interface Write {
  readonly node: number;
  readonly order?: WriteOrder;
  /** Undefined for a delete. */
  readonly value?: string;
  readonly expiresAt?: number;
}

/** The clock of each node is ahead by as many milliseconds as its number says. */
function write(known: StoredObject, { node, order = 'blind', value, expiresAt = 0 }: Write) {
  const author = {
    nextDot: () => ({ actor: actorOf(node, 1), counter: 1 }),
    nextTime: () => fromMillis(NOW_MS + node),
  };
  const put = value === undefined ? undefined : { value: Buffer.from(value), expiresAt };
  const options = { author, order, mayCount: false, purgedTime: 0, nowMs: NOW_MS };
  return nextObject(SIBLINGS_KEYSPACE, known, replacement(known, put), options);
}

const PUT = write(EMPTY_OBJECT, { node: 1, value: 'put' });
const DEAD_WRITES = {
  'a delete': write(EMPTY_OBJECT, { node: 2 }),
  'an expired value': write(EMPTY_OBJECT, { node: 2, value: 'old', expiresAt: 1 }),
};

/** The replica with the copy `reported` has told the coordinator of the put what it has missed. */
function plan(reported: StoredObject) {
  const minted = { dot: PUT.dot, version: PUT.object };
  const object = mergeObjects(PUT.object, reported);
  return planRepeat(SIBLINGS_KEYSPACE, object, minted, reported.context, NOW_MS);
}

test('a put is written again if a later value hides it', () => {
  equal(plan(write(EMPTY_OBJECT, { node: 2, value: 'old' }).object).kind, 'write-again');
});

for (const [name, dead] of Object.entries(DEAD_WRITES)) {
  test(`a put that is visible beside ${name} is not written again`, () => {
    deepEqual(plan(dead.object), { kind: 'discard', dots: [dead.dot] });
  });

  test(`a put does not undo a command that has read it beside ${name}`, () => {
    const both = mergeObjects(PUT.object, dead.object);
    const commands: Record<string, Write> = {
      APPEND: { node: 3, order: 'derived', value: 'put and more' },
      GETDEL: { node: 3, order: 'derived' },
      DEL: { node: 3, order: 'blind-delete' },
    };
    for (const [command, each] of Object.entries(commands)) {
      equal(plan(write(both, each).object).kind, 'none', command);
    }
  });
}

test('a put does not undo a command that has found the key deleted after the put', () => {
  const deleted = write(PUT.object, { node: 2, order: 'derived' });
  const created = write(deleted.object, { node: 3, order: 'derived', value: 'SET NX' });
  equal(plan(created.object).kind, 'none');
});

test('a put does not discard a value that was created after a later put and its delete', () => {
  // The later put may discard this put at the same time, which would leave the key without a value.
  const later = write(EMPTY_OBJECT, { node: 2, value: 'later put' });
  const deleted = write(later.object, { node: 3, order: 'derived' });
  const created = write(deleted.object, { node: 4, order: 'derived', value: 'SET NX' });
  equal(plan(created.object).kind, 'write-again');
});
