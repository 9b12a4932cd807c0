// The sender of a table merges each object with the receiver's watermark, although the receiver may
// have the key. That must not cost the receiver a live value.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSpan } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { mergeStored } from '../../crdt/active-merge.ts';
import { writeActive } from '../../crdt/active-write.ts';
import { mergeWithAbsent } from './table-contents.ts';

/** A key of the first slot. */
const TABLE_KEY = Buffer.alloc(4);
const LIVE = { expiresAt: 0, isTombstone: false };

type Write = (known: StoredObject, node: number) => StoredObject;

const WRITES: Readonly<Record<string, Write>> = {
  sibling: (known, node) => {
    const sibling = { ...LIVE, dot: dotOf(node), time: node, value: Buffer.from(`${node}`) };
    return writeSibling(known, [], sibling);
  },
  increment: (known, node) => {
    const value = Buffer.from(`${Number(known.siblings[0]?.value ?? 0) + 1}`);
    const moment = { dot: dotOf(node), time: node, nowMs: 0 };
    return writeActive(known, { ...LIVE, value, effect: 1 }, moment);
  },
};

function dotOf(node: number) {
  return { actor: actorOf(node, 1), counter: 1 };
}

/** Returns what the table has for the object. */
function send(object: StoredObject, watermark: VersionVector): StoredObject | undefined {
  const watermarks = [{ slot: 0 as Slot, watermark }];
  const span = new ByteSpan();
  span.pointAt(encodeObject(object));
  const isSent = mergeWithAbsent({ isLinearizable: false, watermarks })(TABLE_KEY, span);
  return isSent ? decodeObject(span.view()) : undefined;
}

function listValues(object: StoredObject | undefined): string[] | undefined {
  return object?.siblings.map(({ value }) => String(value));
}

for (const [name, write] of Object.entries(WRITES)) {
  const older = write(EMPTY_OBJECT, 1);
  const newer = write(older, 2);

  test(`a transfer erases no live ${name} below the receiver's watermark`, () => {
    const watermark = [...older.context, dotOf(3)];
    const received = mergeStored(older, send(newer, watermark) ?? EMPTY_OBJECT);
    deepEqual(listValues(mergeStored(received, newer)), listValues(newer));
  });

  test(`each ${name} above the watermark is sent, and none if all are below it`, () => {
    deepEqual(listValues(send(newer, [dotOf(3)])), listValues(newer));
    equal(send(newer, newer.context), undefined);
  });
}
