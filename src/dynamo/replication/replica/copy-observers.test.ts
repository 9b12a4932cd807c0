import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { encodeEnvelope, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import { contextUpTo, LOG } from '../../causality/position.ts';
import { STUB_EXPIRY } from '../../causality/stub.ts';
import { CopyObservers, type SizeListener } from './copy-observers.ts';
import type { ReplicaContext } from './replica-context.ts';

const FORMAT_WITH_FIELD_EXPIRIES = 3;

function copyOf(value: Buffer, expiresAt = 0, isCollection?: true): PlainObject {
  const dot = { actor: LOG, counter: 1 };
  const siblings = [{ dot, time: 1, expiresAt, isTombstone: false, value, isCollection }];
  const bytes = encodeObject({ context: contextUpTo(1), siblings });
  const copy = new PlainObject();
  equal(copy.readAnyType(bytes, 0, bytes.length), true);
  return copy;
}

function headOf(id: number, { expiresAt = 0, format = 1 } = {}): PlainObject {
  return copyOf(encodeEnvelope({ id, head: Buffer.alloc(64, format) }), expiresAt, true);
}

test('a head is decoded only for a change that concerns a listener', () => {
  const context = { expiring: { ended: { needsDecoded: () => false } } };
  const observers = new CopyObservers(context as unknown as ReplicaContext, {} as never);
  const text = copyOf(Buffer.from('text'));
  const expiringFields = headOf(NO_PAGES, { format: FORMAT_WITH_FIELD_EXPIRIES });
  for (const [change, before, after, isDecoded] of [
    ['created', undefined, headOf(700), false],
    ['edited', headOf(700), headOf(700), false],
    ['first pages', headOf(NO_PAGES), headOf(700), false],
    ['expires without pages', headOf(NO_PAGES), headOf(NO_PAGES, { expiresAt: 9 }), false],
    ['overwritten without pages', headOf(NO_PAGES), text, false],
    ['overwritten', headOf(700), text, true],
    ['other pages', headOf(700), headOf(800), true],
    ['expires', headOf(700), headOf(700, { expiresAt: 9 }), true],
    ['replaces a stub', copyOf(Buffer.alloc(0), STUB_EXPIRY, true), text, true],
    ['fields begin to expire', headOf(NO_PAGES), expiringFields, true],
    ['fields cease to expire', expiringFields, headOf(NO_PAGES), true],
  ] as const) {
    equal(observers.needsDecoded(before, after), isDecoded, change);
  }
  observers.reportSizesTo({} as SizeListener);
  equal(observers.needsDecoded(headOf(700), headOf(700)), true);
  equal(observers.needsDecoded(text, text), false);
});
