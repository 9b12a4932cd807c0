// Combines the listings of several replicas, which begin at the same position but may end at
// different positions. The result ends where the shortest listing ends.

import type { ObjectVersion } from '../../../dynamo/causality/siblings.ts';
import type { ScannedKeys } from '../../../dynamo/protocol/messages/listing-messages.ts';
import { isOnPage, type PageBounds } from './key-positions.ts';

export interface KeyVersions {
  readonly key: Buffer;
  /**
   * The key's version in each listing, by index, or undefined where the listing is missing the key.
   */
  readonly versions: (ObjectVersion | undefined)[];
  /** Number of listings in which the key is known to have the requested type. */
  typedCopies: number;
}

/** Returns every key of the page that any of the listings has. */
export function versionsByKey(listings: readonly ScannedKeys[], page: PageBounds): KeyVersions[] {
  const found = new Map<string, KeyVersions>();
  for (const [index, listing] of listings.entries()) {
    for (const entry of listing.entries) {
      const name = entry.key.toString('latin1');
      let known = found.get(name);
      if (known === undefined) {
        if (!isOnPage(page, entry.slot, entry.key)) continue;
        known = { key: entry.key, versions: listings.map(() => undefined), typedCopies: 0 };
        found.set(name, known);
      }
      known.versions[index] = entry.version;
      if (entry.hasType) known.typedCopies += 1;
    }
  }
  return [...found.values()];
}
