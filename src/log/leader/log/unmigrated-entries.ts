// Tracks the committed entries whose objects have not reached the other side of a migration (rule 1
// of hand-over.ts). The log must keep these objects, because the next leader has to send them.
//
// The other side may be unreachable for days, and a log is trimmed only from its start. So the
// leader logs such objects again at the end, and their earlier entry can then be settled:
//
//   │ a │ b │ c │ …   ──►   │ a │ b │ c │ … │ a' │   ──►   │ a' │ …
//
// Applying objects twice changes nothing, and to any later leader a' is an ordinary entry.
// Meanwhile the slots that move to that side accept no writes, so the pending objects do not grow.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { OUTAGE_FIX } from '../../../base/link-fault.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Group } from './group.ts';
import type { HandOver } from './hand-over.ts';

/** An entry that repeats objects takes no further entry's objects beyond this size. */
const REPEATED_BYTES = 1024 * 1024;

const UNREACHABLE = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'the slot of the key is moving, and too few replicas on the other side accept writes',
  `Nothing was done. ${OUTAGE_FIX}`,
);

interface Copy {
  readonly entry: LogEntry;
  /** The positions of the entries that hold the objects: a committed one, and perhaps a later. */
  positions: readonly number[];
  /** The groups that did not store the objects in the last attempt that has ended. */
  unreached: readonly Group[];
  isInFlight: boolean;
}

export class UnmigratedEntries {
  readonly #group: Group;
  readonly #handOver: HandOver;
  readonly #onProgress: () => void;
  /** By the position of the original entry, in ascending order. */
  readonly #copies = new Map<number, Copy>();
  /** The entries up to this position have been sent, or need not be. */
  #sent = 0;
  /** The position of the last entry that repeats objects. */
  #repeated = 0;
  /** The groups in `unreached` of any copy; undefined if that must be computed again. */
  #unreached: ReadonlySet<Group> | undefined;

  constructor(group: Group, handOver: HandOver, onProgress: () => void) {
    this.#group = group;
    this.#handOver = handOver;
    this.#onProgress = onProgress;
  }

  get isEmpty(): boolean {
    return this.#copies.size === 0;
  }

  /** Size of the objects that the other side has failed to store. */
  get failedBytes(): number {
    let bytes = 0;
    for (const { entry, unreached } of this.#copies.values()) {
      if (unreached.length > 0) bytes += entry.items.length;
    }
    return bytes;
  }

  /** Whether the other side has the objects of a committed entry, if it must. */
  isCopied(position: number): boolean {
    return !this.#copies.has(position);
  }

  /** Like isCopied(), for all entries up to the position. */
  isCopiedUpTo(position: number): boolean {
    return (this.#copies.keys().next().value ?? Number.POSITIVE_INFINITY) > position;
  }

  /** Returns the error for a write to the slot, if its other side is known to store nothing. */
  refusalOf(slot: Slot): KvorumError | undefined {
    this.#unreached ??= new Set([...this.#copies.values()].flatMap((copy) => copy.unreached));
    const sides = this.#handOver.sidesOf(this.#group, slot);
    return sides.some((side) => this.#unreached?.has(side)) ? UNREACHABLE : undefined;
  }

  /**
   * Sends the objects of the entries that have been committed since the last call. Returns the
   * position of the first entry that the log must keep; Infinity if there is none.
   */
  advance(): number {
    const { committed, log, settled } = this.#group.raft;
    for (const entry of log.entries) {
      const { position } = entry;
      if (position <= Math.max(this.#sent, settled)) continue;
      if (position > committed) break;
      this.#sent = position;
      if (position === this.#repeated || this.#handOver.isAtRest(entry)) continue;
      this.#send({ entry, positions: [position], unreached: [], isInFlight: false });
    }
    let first = Number.POSITIVE_INFINITY;
    if (this.isEmpty) return first;
    for (const copy of this.#copies.values()) {
      if ((copy.positions[1] ?? Infinity) <= committed) copy.positions = copy.positions.slice(1);
      first = Math.min(first, copy.positions[0] as number);
    }
    return first;
  }

  retry(): void {
    for (const copy of this.#copies.values()) if (!copy.isInFlight) this.#send(copy);
  }

  #send(copy: Copy): void {
    const { position } = copy.entry;
    const note = (isStored: boolean, unreached: readonly Group[]) => {
      if (unreached.length > 0 || copy.unreached.length > 0) this.#unreached = undefined;
      Object.assign(copy, { unreached, isInFlight: false });
      if (isStored) this.#copies.delete(position);
    };
    const copying = this.#handOver.copy(this.#group, copy.entry);
    if (copying !== true) this.#copies.set(position, copy);
    if (!(copying instanceof Promise)) {
      note(copying, []);
      return;
    }
    copy.isInFlight = true;
    void copying.then((unreached) => {
      note(unreached.length === 0, unreached);
      this.#onProgress();
    });
  }

  /**
   * If only failed copies keep the first unsettled entry from being settled, calls `append` to log
   * their objects again, together with those of the next failed copies. `append` returns the
   * position of the new entry. If it throws, nothing has changed.
   */
  repeat(first: LogEntry, append: (items: Buffer) => number): void {
    if (this.#repeated > this.#sent) return;
    const oldest = [...this.#copies.values()].sort((a, b) => a.positions[0]! - b.positions[0]!);
    const taken: Copy[] = [];
    let bytes = 0;
    for (const copy of oldest) {
      const isFirst = copy.positions[0] === first.position;
      if (isFirst ? copy.unreached.length === 0 : taken.length === 0) return;
      if (copy.unreached.length === 0) continue;
      bytes += copy.entry.items.length;
      if (!isFirst && bytes > REPEATED_BYTES) break;
      taken.push(copy);
    }
    if (taken.length === 0) return;
    this.#repeated = append(Buffer.concat(taken.map(({ entry }) => entry.items)));
    for (const copy of taken) {
      assert(copy.positions.length === 1, 'only one entry that repeats objects is uncommitted');
      copy.positions = [...copy.positions, this.#repeated];
    }
  }
}
