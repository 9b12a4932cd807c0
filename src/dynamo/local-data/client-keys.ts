// Scans the keys of clients, without the pages of collections that share their slots.

import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Reader, ScanLimits, ScanPortion, ScanRange } from '../../parts/storage/engine.ts';
import { isPage, keyAfterPages } from '../protocol/page-keys.ts';

/** Keys rarely continue with this many bytes 0xff. */
const HIGH_BYTES = Buffer.alloc(16, 0xff);

/** Returns bytes that sort shortly before the key, or undefined if the key is empty. */
export function keyBefore(key: Buffer): Buffer | undefined {
  const last = key.at(-1);
  if (last === undefined) return undefined;
  const front = key.subarray(0, -1);
  return last === 0 ? front : Buffer.concat([front, Buffer.of(last - 1), HIGH_BYTES]);
}

/** Like Reader.scan(). It reads the pages of a slot only until it reaches one of the limits. */
export function scanClientKeys(
  engine: Reader,
  range: ScanRange,
  limits: ScanLimits,
): MaybePromise<ScanPortion> {
  return thenOrNow(engine.scan(range, limits), (found) => {
    const { next } = found;
    const entries = found.entries.filter((entry) => !isPage(entry));
    const isInPages = next?.after !== undefined && isPage({ slot: next.fromSlot, key: next.after });
    return { entries, next: isInPages ? { ...next, after: keyAfterPages(next.fromSlot) } : next };
  });
}
