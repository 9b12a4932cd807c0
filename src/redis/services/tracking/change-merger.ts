// Merges the reports of all replicas about one write into one invalidation, for BCAST clients.
//
// A BCAST client may read through other connections and nodes at any time. If it were notified only
// when the first replica changes, it could read the old value from the others and cache it forever.
// So every report is followed by an invalidation, and the invalidation waits briefly for the
// reports of the remaining replicas. A late report causes another invalidation.

import type { Clock, Timer } from '../../../base/host/host.ts';

/** How long an invalidation waits for a replica that is slow, down or in another data center. */
const WRITE_WAIT_MS = 20;
/** The wait for an expiry is longer, because each replica independently checks every 100 ms. */
const EXPIRY_WAIT_MS = 150;

export interface KeyChange {
  /** The keyspace and the key. */
  readonly name: string;
  /** The id of the write, which is the same on all replicas. */
  readonly write: string;
}

interface Waiting {
  reportsMissing: number;
  readonly timer: Timer;
}

export class ChangeMerger {
  readonly #clock: Clock;
  readonly #invalidate: (change: KeyChange) => void;
  readonly #waiting = new Map<string, Waiting>();

  constructor(clock: Clock, invalidate: (change: KeyChange) => void) {
    this.#clock = clock;
    this.#invalidate = invalidate;
  }

  /** Adds the report of one replica; `replicas` is the number of reports expected. */
  add(change: KeyChange, replicas: number, isExpiry: boolean): void {
    const id = `${change.write} ${change.name}`;
    const finish = () => {
      this.#waiting.get(id)?.timer.cancel();
      this.#waiting.delete(id);
      this.#invalidate(change);
    };
    const waiting = this.#waiting.get(id);
    const reportsMissing = (waiting?.reportsMissing ?? replicas) - 1;
    if (reportsMissing <= 0) finish();
    else if (waiting !== undefined) waiting.reportsMissing = reportsMissing;
    else {
      const timer = this.#clock.after(isExpiry ? EXPIRY_WAIT_MS : WRITE_WAIT_MS, finish);
      this.#waiting.set(id, { reportsMissing, timer });
    }
  }

  clear(): void {
    for (const { timer } of this.#waiting.values()) timer.cancel();
    this.#waiting.clear();
  }
}
