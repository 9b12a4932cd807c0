// Counts the requests of each keyspace on this node, and finds the slot that most of its
// transactions across slots share (topology/partition-decision.ts). The node that executes a
// transaction counts its first two slots, whether or not they are in one replica group.
//
// Many cluster clients do not identify themselves. But they send only the keys of this node's own
// slots, so the commands for other slots tell how many commands come from standalone clients.
//
// Lock conflicts are not counted, because a gathered keyspace has none however contended it is.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import { KEYSPACE_NUMBER_MAX } from '../protocol/keyspace.ts';

/** Commands prove a cluster client if they would all be for own slots only with this chance. */
const COINCIDENCE_MAX = 0.01;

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
  /** Absent without leader commands. */
  readonly commands?: CommandCount | undefined;
}

/** The commands that the clients of this node have sent to leaders. */
export interface CommandCount {
  readonly total: number;
  /** The commands whose connection is not known as that of a cluster client. */
  readonly unidentified: number;
  /** The unidentified commands for their most popular slot. */
  readonly hottest: number;
  /** The standalone share of the unidentified commands; unknown if their slots do not tell. */
  readonly standaloneShare: number | undefined;
}

export class KeyspaceCounts {
  readonly #slotChanges = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #coordinatedMs = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #requests = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #transactions = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #ordered = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  /** The transactions by keyspace and slot. */
  readonly #bySlot: (Uint32Array | undefined)[] = [];
  readonly #commands = new Float64Array(KEYSPACE_NUMBER_MAX + 1);
  readonly #unidentifiedBySlot: (Uint32Array | undefined)[] = [];

  noteLeaderCommand(keyspace: KeyspaceNumber, slot: Slot, isFromClusterClient: boolean): void {
    this.#commands[keyspace]! += 1;
    if (isFromClusterClient) return;
    const bySlot = (this.#unidentifiedBySlot[keyspace] ??= new Uint32Array(SLOT_COUNT));
    bySlot[slot]! += 1;
  }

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
  take(ownSlots: SlotSet): KeyspaceCount[] {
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
        commands: this.#takeCommands(keyspace, ownSlots),
      });
    }
    this.#requests.fill(0);
    this.#ordered.fill(0);
    this.#transactions.fill(0);
    this.#slotChanges.fill(0);
    this.#coordinatedMs.fill(0);
    return counts;
  }

  #takeCommands(keyspace: KeyspaceNumber, ownSlots: SlotSet): CommandCount | undefined {
    const total = this.#commands[keyspace]!;
    if (total === 0) return undefined;
    const bySlot = this.#unidentifiedBySlot[keyspace] ?? new Uint32Array(0);
    let unidentified = 0;
    let hottest = 0;
    let foreign = 0;
    let slotCount = 0;
    for (let slot = 0 as Slot; slot < bySlot.length; slot++) {
      const count = bySlot[slot]!;
      if (count === 0) continue;
      slotCount += 1;
      unidentified += count;
      hottest = Math.max(hottest, count);
      if (!ownSlots.has(slot)) foreign += count;
    }
    bySlot.fill(0);
    this.#commands[keyspace] = 0;
    const ownShare = ownSlots.size / SLOT_COUNT;
    const isKnown = foreign > 0 || ownShare ** slotCount <= COINCIDENCE_MAX;
    const foreignByChance = unidentified * (1 - ownShare);
    const standaloneShare = isKnown ? Math.min(1, foreign / foreignByChance) : undefined;
    return { total, unidentified, hottest, standaloneShare };
  }
}
