// Serializes the writers of each key on this node. If the old value is in memory, a
// read-modify-write finishes synchronously and never waits. Only a writer that must read from disk
// creates a queue for its key, which later writers join. Without a queue, a lock costs nothing.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { KeySpan } from '../../storage/engine.ts';

export class KeyLocks {
  readonly #queueTails = new Map<string, Promise<unknown>>();
  /**
   * The number of unfinished operations in each slot that has any. While data is read from disk,
   * some key is always locked, and this map saves the fast path from naming each key.
   */
  readonly #countBySlot = new Map<Slot, number>();

  /** Whether the key has no running or queued operation. */
  isFree(key: KeySpan): boolean {
    if (this.#queueTails.size === 0 || !this.#countBySlot.has(key.slot)) return true;
    return !this.#queueTails.has(
      nameOf({ keyspace: key.keyspace, slot: key.slot, key: key.view() }),
    );
  }

  /** Runs `operation` after all earlier operations on the same key have finished. */
  take<T>(at: KeyAt, operation: () => MaybePromise<T>): MaybePromise<T> {
    const before = this.#queueTails.size === 0 ? undefined : this.#queueTails.get(nameOf(at));
    const result = before === undefined ? operation() : before.then(operation, operation);
    if (result instanceof Promise) this.#queue(at, result);
    return result;
  }

  /** Returns the slots of the keyspace that have unfinished operations. */
  lockedSlots(keyspace: KeyspaceNumber): Set<Slot> {
    const names = [...this.#queueTails.keys()].filter((name) => name.startsWith(`${keyspace}:`));
    return new Set(names.map((name) => Number(name.split(':', 2)[1]) as Slot));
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
