// Counts the requests of each keyspace on this node, and finds the slot that most of its
// transactions across slots share (topology/partition-decision.ts). The node that executes a
// transaction counts its first two slots, whether or not they are in one replica group.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { KEYSPACE_NUMBER_MAX } from '../../protocol/keyspace.ts';

export interface KeyspaceCount {
  readonly keyspace: KeyspaceNumber;
  /** See KeyspaceLoad. */
  readonly slotChanges: number;
  readonly coordinatedMs: number;
  readonly requests: number;
  readonly transactions: number;
  readonly hottestTransactions: number;
  /** The requests that have paid for order across keys. */
  readonly ordered: number;
}

export class KeyspaceCounts {
  readonly #slotChanges = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #coordinatedMs = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #requests = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #transactions = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #ordered = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  /** The transactions by keyspace and slot. */
  readonly #bySlot: (Uint32Array | undefined)[] = [];

  noteRequest(keyspace: KeyspaceNumber): void {
    this.#requests[keyspace]! += 1;
  }

  noteOrdered(keyspace: KeyspaceNumber): void {
    this.#ordered[keyspace]! += 1;
  }

  noteTransaction(keyspace: KeyspaceNumber, first: Slot, second: Slot): void {
    const bySlot = (this.#bySlot[keyspace] ??= new Uint32Array(SLOT_COUNT));
    bySlot[first]! += 1;
    bySlot[second]! += 1;
    this.#transactions[keyspace]! += 1;
  }

  noteSlotChange(keyspace: KeyspaceNumber): void {
    this.#slotChanges[keyspace]! += 1;
  }

  noteCoordinated(keyspace: KeyspaceNumber, durationMs: number): void {
    this.#coordinatedMs[keyspace]! += durationMs;
  }

  /** Returns the counts since the previous call, for the keyspaces that were used. */
  take(): KeyspaceCount[] {
    const counts: KeyspaceCount[] = [];
    for (let keyspace = 0 as KeyspaceNumber; keyspace <= KEYSPACE_NUMBER_MAX; keyspace++) {
      const requests = this.#requests[keyspace]!;
      const transactions = this.#transactions[keyspace]!;
      if (requests + transactions === 0) continue;
      const bySlot = transactions === 0 ? undefined : this.#bySlot[keyspace];
      const hottestTransactions = bySlot?.reduce((a, b) => Math.max(a, b)) ?? 0;
      bySlot?.fill(0);
      const ordered = this.#ordered[keyspace]!;
      const slotChanges = this.#slotChanges[keyspace]!;
      const coordinatedMs = this.#coordinatedMs[keyspace]!;
      counts.push({
        keyspace,
        ordered,
        slotChanges,
        coordinatedMs,
        requests,
        transactions,
        hottestTransactions,
      });
    }
    this.#requests.fill(0);
    this.#ordered.fill(0);
    this.#transactions.fill(0);
    this.#slotChanges.fill(0);
    this.#coordinatedMs.fill(0);
    return counts;
  }
}
