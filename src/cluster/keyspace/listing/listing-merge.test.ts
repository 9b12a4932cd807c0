import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../base/ids.ts';
import type { ScannedKeys } from '../../../dynamo/protocol/messages/listing-messages.ts';
import { commonEnd, startOfSlot } from './key-positions.ts';
import { versionsByKey } from './listing-merge.ts';

const version = { context: [], siblings: [] };
const from = startOfSlot(0);

function parseKey(text: string) {
  const [key, slot] = text.split('@') as [string, string];
  return { key: Buffer.from(key), slot: Number(slot) as Slot };
}

/** Builds a listing from keys of the form "key@slot". It ends after `lastKey`, if that is given. */
function listing(keys: string[], lastKey?: string): ScannedKeys {
  const entries = keys.map((text) => ({ ...parseKey(text), version, hasType: false }));
  const last = lastKey === undefined ? undefined : parseKey(lastKey);
  const next = last && { slot: last.slot, after: last.key };
  return { kind: 'scanned-keys', examined: 3, entries, next };
}

function table(listings: ScannedKeys[]): [string, string][] {
  const page = { from, next: commonEnd(listings) };
  return versionsByKey(listings, page).map(({ key, versions }) => {
    return [`${key}`, versions.map((each) => (each === undefined ? '-' : 'x')).join('')];
  });
}

test('the keys of all listings are combined', () => {
  deepEqual(table([listing(['a@1', 'b@1']), listing(['b@1', 'c@2']), listing([])]), [
    ['a', 'x--'],
    ['b', 'xx-'],
    ['c', '-x-'],
  ]);
});

test('keys beyond the end of the shortest listing are left to the next page', () => {
  const short = listing(['a@1'], 'a@1');
  deepEqual(commonEnd([listing([], 'b@1'), short, listing([])]), short.next);
  deepEqual(table([short, listing(['a@1', 'b@1', 'c@2'], 'c@2')]), [['a', 'xx']]);
  deepEqual(commonEnd([listing([]), listing([])]), undefined);
});
