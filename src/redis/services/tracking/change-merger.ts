// Merges the reports of all replicas about one write into one invalidation, for BCAST clients.
//
// A BCAST client may read through other connections and nodes at any time. If it were notified only
// when the first replica changes, it could read the old value from the others and cache it forever.
// So every report is followed by an invalidation, and the invalidation waits briefly for the
// reports of the remaining replicas. A late report causes another invalidation.
//
// A write of another data center is acknowledged before the replicas here have it. So for all
// clients, its invalidation waits until so many of them have reported that each read finds it.

import type { Clock, Timer } from '../../../base/host/host.ts';

/** How long an invalidation waits for a replica that is slow, down or in another data center. */
const WRITE_WAIT_MS = 20;
/** The wait for an expiry is longer, because each replica independently checks every 100 ms. */
const EXPIRY_WAIT_MS = 150;
/** The longest wait for the needed reports. A replica may skip a write that has been replaced. */
const NEEDED_WAIT_MS = 1_000;
/** Beyond this number of waiting writes, each further report is passed on at once. */
const WAITING_MAX = 100_000;

export interface KeyChange {
  /** The keyspace and the key. */
  readonly name: string;
  /** The id of the write, which is the same on all replicas. */
  readonly write: string;
}

export interface ExpectedReports {
  /** The number of replicas that report the change. */
  readonly all: number;
  /** The number of reports after which a read finds the change. */
  readonly needed: number;
  readonly isExpiry: boolean;
}

interface Waiting {
  reportCount: number;
  timer: Timer | undefined;
}

export class ChangeMerger {
  readonly #clock: Clock;
  readonly #invalidate: (change: KeyChange) => void;
  readonly #waiting = new Map<string, Waiting>();

  constructor(clock: Clock, invalidate: (change: KeyChange) => void) {
    this.#clock = clock;
    this.#invalidate = invalidate;
  }

  /** Adds the report of one replica. */
  add(change: KeyChange, { all, isExpiry, needed }: ExpectedReports): void {
    const id = `${change.write} ${change.name}`;
    const waiting = this.#waiting.getOrInsert(id, { reportCount: 0, timer: undefined });
    const finish = () => {
      waiting.timer?.cancel();
      this.#waiting.delete(id);
      this.#invalidate(change);
    };
    waiting.reportCount += 1;
    if (waiting.reportCount >= all || this.#waiting.size > WAITING_MAX) finish();
    else if (waiting.reportCount === needed) {
      waiting.timer?.cancel();
      waiting.timer = this.#clock.after(isExpiry ? EXPIRY_WAIT_MS : WRITE_WAIT_MS, finish);
    } else waiting.timer ??= this.#clock.after(NEEDED_WAIT_MS, finish);
  }

  clear(): void {
    for (const { timer } of this.#waiting.values()) timer?.cancel();
    this.#waiting.clear();
  }
}
