// The keyspaces into which an import or a restore is loading tables (keyspace/bulk-load/). Two
// kinds of background work wait for the end of a load:
//
// - Purges. A tombstone is all that keeps a later batch from bringing a deleted key back, and a
//   watermark must not cover the dots of a table that is still on its way.
// - Routine anti-entropy, which would copy the keys of such a table one by one.
//
// A load also keeps the pages that await their heads (leader/pages/anchor.ts), and changes how a
// counter starts (next-object.ts).
//
// A command renews its load regularly, so a load whose command has died ends by itself.

import type { Clock } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import type { HybridTime } from '../../../causality/hybrid-clock.ts';

const LEASE_MS = 60_000;
/** Only the batches that were on their way can follow the end of a load, so few ends matter. */
const ENDED_LOADS_MAX = 64;

interface Hold {
  readonly keyspace: KeyspaceNumber;
  /** A monotonic time. */
  readonly untilMs: number;
}

export class RunningLoads {
  readonly #clock: Clock;
  /** The loads by their keyspaces and times, and the batches that this node coordinates. */
  readonly #holds = new Map<string | symbol, Hold>();
  readonly #ended: string[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isHeld(keyspace: KeyspaceNumber): boolean {
    for (const [name, hold] of this.#holds) {
      if (hold.untilMs <= this.#clock.monotonicMs()) this.#holds.delete(name);
      else if (hold.keyspace === keyspace) return true;
    }
    return false;
  }

  isRunning(keyspace: KeyspaceNumber, time: HybridTime): boolean {
    return (this.#holds.get(`${keyspace} ${time}`)?.untilMs ?? 0) > this.#clock.monotonicMs();
  }

  hasEnded(keyspace: KeyspaceNumber, time: HybridTime): boolean {
    return this.#ended.includes(`${keyspace} ${time}`);
  }

  renew(keyspace: KeyspaceNumber, time: HybridTime): void {
    if (this.hasEnded(keyspace, time)) return;
    const untilMs = this.#clock.monotonicMs() + LEASE_MS;
    this.#holds.set(`${keyspace} ${time}`, { keyspace, untilMs });
  }

  end(keyspace: KeyspaceNumber, time: HybridTime): void {
    this.#holds.delete(`${keyspace} ${time}`);
    if (this.#ended.push(`${keyspace} ${time}`) > ENDED_LOADS_MAX) this.#ended.shift();
  }

  /** Holds the keyspace for one batch, until the returned function is called. */
  hold(keyspace: KeyspaceNumber): () => void {
    const name = Symbol('batch');
    this.#holds.set(name, { keyspace, untilMs: Number.POSITIVE_INFINITY });
    return () => this.#holds.delete(name);
  }
}
