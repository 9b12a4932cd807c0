// Tells a leader when the local copy of a key that clients wait for has changed, whatever the
// cause (leader/blocking/waiters.ts). A write to a slot without such keys costs one look-up by
// number.

import type { Slot } from '../../../base/ids.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';

export class KeyListeners {
  /** The listeners by slot, and by keyspace and key. */
  readonly #bySlot = new Map<Slot, Map<string, Set<() => void>>>();

  /** Adds a listener, which must not use the replica. Returns the function that removes it. */
  add(at: KeyAt, listener: () => void): () => void {
    const name = nameOf(at, at.key);
    const byName = this.#bySlot.getOrInsert(at.slot, new Map());
    const listeners = byName.getOrInsert(name, new Set()).add(listener);
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0) byName.delete(name);
      if (byName.size === 0) this.#bySlot.delete(at.slot);
    };
  }

  hasSlot({ slot }: SlotAt): boolean {
    return this.#bySlot.size > 0 && this.#bySlot.has(slot);
  }

  /** Notifies the listeners of all keys in a slot. */
  notifySlot(at: SlotAt): void {
    for (const [name, listeners] of this.#bySlot.get(at.slot) ?? []) {
      if (name.startsWith(`${at.keyspace}:`)) for (const listener of listeners) listener();
    }
  }

  notify(at: SlotAt, key: Buffer): void {
    for (const listener of this.#bySlot.get(at.slot)?.get(nameOf(at, key)) ?? []) listener();
  }
}

function nameOf({ keyspace }: SlotAt, key: Buffer): string {
  return `${keyspace}:${key.toString('latin1')}`;
}
