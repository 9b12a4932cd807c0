import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../base/ids.ts';
import type { Listing } from '../../protocol/messages.ts';
import { commonEnd, versionsByKey } from './local-keys.ts';

const version = { context: [], siblings: [] };

/**
 * Builds a listing. Each key has the form "key@slot.hash", and the optional `next` has the form
 * "slot.hash".
 */
function listing(keys: string[], next?: string): Listing {
  const positionOf = (text: string) => {
    const [slot, hash] = text.split('.').map(Number) as [number, number];
    return { slot: slot as Slot, hash };
  };
  const entries = keys.map((text) => {
    const [key, place] = text.split('@') as [string, string];
    return { key: Buffer.from(key), ...positionOf(place), version };
  });
  return { kind: 'listing', entries, next: next === undefined ? undefined : positionOf(next) };
}

function table(listings: Listing[]): [string, string][] {
  return versionsByKey(listings, commonEnd(listings)).map(({ key, versions }) => {
    return [`${key}`, versions.map((each) => (each === undefined ? '-' : 'x')).join('')];
  });
}

test('the keys of all listings are combined', () => {
  deepEqual(table([listing(['a@1.5', 'b@1.7']), listing(['b@1.7', 'c@2.0']), listing([])]), [
    ['a', 'x--'],
    ['b', 'xx-'],
    ['c', '-x-'],
  ]);
});

test('keys beyond the end of the shortest listing are left to the next page', () => {
  const short = listing(['a@1.5'], '1.6');
  deepEqual(commonEnd([short, listing([], '3.0'), listing([])]), { slot: 1, hash: 6 });
  deepEqual(table([short, listing(['a@1.5', 'b@1.6', 'c@2.0'], '3.0')]), [['a', 'xx']]);
  deepEqual(commonEnd([listing([]), listing([])]), undefined);
});
