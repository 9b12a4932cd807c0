// Serializes the writers of each key on this node. If the old value is in memory, a
// read-modify-write finishes synchronously and never waits. Only a writer that must read from disk
// creates a queue for its key, which later writers join. Without a queue, a lock costs nothing.
//
// While a received table is added, its slots are held: all their keys count as locked.

import { assert } from '../../../base/assert.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { KeySpan, SlotRange } from '../../../parts/storage/engine.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';

export interface Hold {
  /** Resolves when the operations that began before the hold have finished. */
  readonly whenIdle: Promise<unknown>;
  /** Makes the waiting operations reject with the error, and all further ones until release(). */
  readonly fail: (error: unknown) => void;
  release(): void;
}

interface HeldSlots extends SlotRange {
  readonly released: Promise<void>;
}

export class KeyLocks {
  #held: HeldSlots | undefined;
  readonly #queueTails = new Map<string, Promise<unknown>>();
  /**
   * The number of unfinished operations in each slot that has any. While data is read from disk,
   * some key is always locked, and this map saves the fast path from naming each key.
   */
  readonly #countBySlot = new Map<Slot, number>();

  /** Whether the key has no running or queued operation. */
  isFree(key: KeySpan): boolean {
    if (this.#held !== undefined && isWithin(this.#held, key)) return false;
    if (this.#queueTails.size === 0 || !this.#countBySlot.has(key.slot)) return true;
    return !this.#queueTails.has(
      nameOf({ keyspace: key.keyspace, slot: key.slot, key: key.view() }),
    );
  }

  /** Runs `operation` after all earlier operations on the same key have finished. */
  take<T>(at: KeyAt, operation: () => MaybePromise<T>): MaybePromise<T> {
    const before = this.#queueTails.size === 0 ? undefined : this.#queueTails.get(nameOf(at));
    const held = this.#held;
    const run = held && isWithin(held, at) ? () => held.released.then(operation) : operation;
    const result = before === undefined ? run() : before.then(run, run);
    if (result instanceof Promise) this.#queue(at, result);
    return result;
  }

  /** Makes new operations in the slots wait. Only one range is held at a time. */
  hold({ keyspace, fromSlot, toSlot }: SlotRange): Hold {
    assert(this.#held === undefined, 'tables are added one at a time');
    const { promise: released, reject, resolve } = Promise.withResolvers<void>();
    released.catch(() => undefined);
    const held = { keyspace, fromSlot, toSlot, released };
    this.#held = held;
    const earlier = [...this.#queueTails].filter(([name]) => isWithin(held, slotOfName(name)));
    const release = () => {
      this.#held = undefined;
      resolve();
    };
    return { whenIdle: Promise.all(earlier.map(([, tail]) => tail)), fail: reject, release };
  }

  /** Returns undefined if no slot of the keyspace is held. Rejects if the hold has failed. */
  whenReleased(keyspace: KeyspaceNumber): Promise<void> | undefined {
    return this.#held?.keyspace === keyspace ? this.#held.released : undefined;
  }

  /** Returns the slots of the keyspace that are held or have unfinished operations. */
  lockedSlots(keyspace: KeyspaceNumber): Set<Slot> {
    const locked = [...this.#queueTails.keys()].map(slotOfName);
    const slots = locked.filter((at) => at.keyspace === keyspace).map(({ slot }) => slot);
    const held = this.#held?.keyspace === keyspace ? SlotSet.ofSpans([this.#held]) : [];
    return new Set([...slots, ...held]);
  }

  /** Returns the keys of the slot that have unfinished operations. */
  lockedKeys({ keyspace, slot }: SlotAt): Buffer[] {
    const prefix = `${keyspace}:${slot}:`;
    const names = [...this.#queueTails.keys()].filter((name) => name.startsWith(prefix));
    return names.map((name) => Buffer.from(name.slice(prefix.length), 'latin1'));
  }

  #queue(at: KeyAt, operation: Promise<unknown>): void {
    const name = nameOf(at);
    const slot = at.slot;
    const finished: Promise<void> = operation.then(
      () => this.#release(name, slot, finished),
      () => this.#release(name, slot, finished),
    );
    this.#queueTails.set(name, finished);
    this.#countBySlot.set(slot, (this.#countBySlot.get(slot) ?? 0) + 1);
  }

  #release(name: string, slot: Slot, finished: Promise<unknown>): void {
    const count = (this.#countBySlot.get(slot) as number) - 1;
    if (count === 0) this.#countBySlot.delete(slot);
    else this.#countBySlot.set(slot, count);
    if (this.#queueTails.get(name) === finished) this.#queueTails.delete(name);
  }
}

function nameOf({ keyspace, slot, key }: KeyAt): string {
  return `${keyspace}:${slot}:${key.toString('latin1')}`;
}

function slotOfName(name: string): SlotAt {
  const [keyspace, slot] = name.split(':', 2).map(Number);
  return { keyspace: keyspace as KeyspaceNumber, slot: slot as Slot };
}

function isWithin({ keyspace, fromSlot, toSlot }: SlotRange, at: SlotAt): boolean {
  return at.keyspace === keyspace && at.slot >= fromSlot && at.slot <= toSlot;
}
