// Decides whether SCAN, KEYS and DBSIZE of a connection cover only the slots of this node, because
// its client asks every node. A key that is listed twice does less harm than a missing key, so in
// doubt they cover the whole cluster.

import type { ClusterClientDetector } from './cluster-client-detection.ts';

/** `single`: KEYS or DBSIZE. `scan`: the first page of a scan. */
export type Listing = 'single' | 'scan' | 'next-page';

export class ListingScope {
  #hasSlotMap = false;
  #isReadOnly = false;
  #trustsKeys = true;
  #isScanLocal = false;

  noteSlotMap(): void {
    this.#hasSlotMap = true;
  }

  /** `redis-cli --bigkeys` and the TypeScript client send READONLY, and ask only one node. */
  noteReadOnly(): void {
    this.#isReadOnly = true;
  }

  /** Keys are listed by slot, so a client that reads them in turn resembles a cluster client. */
  noteListedKeys(detector: ClusterClientDetector): void {
    if (!detector.isClusterClient) this.#trustsKeys = false;
  }

  /** A scan keeps the scope of its first page. Its other connections cover the whole cluster. */
  isLocal(listing: Listing, detector: ClusterClientDetector): boolean {
    // Sorted keys may come from a listing on another connection of the client's pool.
    const trustsKeys = this.#trustsKeys && !detector.hasSortedSlots;
    const isClusterClient = this.#hasSlotMap || (trustsKeys && detector.usesOnlyOwnSlots);
    const isLocal = isClusterClient && !this.#isReadOnly;
    if (listing === 'scan') this.#isScanLocal = isLocal;
    return listing === 'next-page' ? isLocal && this.#isScanLocal : isLocal;
  }
}
