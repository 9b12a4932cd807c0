// Records which slots and keys are written to during a flush, or while a corrupt slot is checked.
// A flush can drop everything else without reading it. Each flush has its own record, because a
// second flush may begin while the first still waits for the disk, and the two keep different keys.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { KeyLocks } from './key-locks.ts';

/** Limits a record to about 50,000 short keys. Beyond that, it knows only the slots. */
const RECORD_BYTES_MAX = 4 * 1024 * 1024;
const ENTRY_BYTES = 64;

export class SlotRecord {
  readonly keyspace: KeyspaceNumber;
  readonly slots = new Set<Slot>();
  /** Whether this node has derived a value from an existing value, without the log. */
  hasDerivedWrite = false;
  readonly #onlySlot: Slot | undefined;
  /** The written keys as latin1 strings, or undefined if they were too many. */
  #keys: Map<Slot, Set<string>> | undefined = new Map();
  #bytes = 0;

  constructor(keyspace: KeyspaceNumber, onlySlot: Slot | undefined) {
    this.keyspace = keyspace;
    this.#onlySlot = onlySlot;
  }

  note(at: KeyAt | KeySpan): void {
    const { keyspace, slot } = at;
    if (keyspace !== this.keyspace || slot !== (this.#onlySlot ?? slot)) return;
    this.slots.add(slot);
    if (this.#keys === undefined) return;
    const name = (at instanceof KeySpan ? at.view() : at.key).toString('latin1');
    const names = this.#keys.get(slot) ?? new Set();
    if (names.has(name)) return;
    this.#keys.set(slot, names.add(name));
    this.#bytes += ENTRY_BYTES + name.length;
    if (this.#bytes > RECORD_BYTES_MAX) this.#keys = undefined;
  }

  /** Records that any key of the slot may have been written. */
  noteAllKeys({ keyspace, slot }: SlotAt): void {
    if (keyspace !== this.keyspace || slot !== (this.#onlySlot ?? slot)) return;
    this.slots.add(slot);
    this.#keys = undefined;
  }

  /** Returns the written keys of a slot, or undefined if too many keys were written. */
  keysIn(slot: Slot): Buffer[] | undefined {
    if (this.#keys === undefined) return undefined;
    return Array.from(this.#keys.get(slot) ?? [], (name) => Buffer.from(name, 'latin1'));
  }

  /** Begins a new record of keys. */
  forgetKeys(): void {
    this.#keys = new Map();
    this.#bytes = 0;
  }
}

export class WrittenSlots {
  readonly #records = new Set<SlotRecord>();
  readonly #keyLocks: KeyLocks;

  constructor(keyLocks: KeyLocks) {
    this.#keyLocks = keyLocks;
  }

  /** Starts to record the writes to the keyspace, or to one of its slots, until end(). */
  begin(keyspace: KeyspaceNumber, onlySlot?: Slot): SlotRecord {
    const record = new SlotRecord(keyspace, onlySlot);
    this.#records.add(record);
    return record;
  }

  note(at: KeyAt | KeySpan): void {
    if (this.#records.size === 0) return;
    for (const record of this.#records) record.note(at);
  }

  noteAllKeys(at: SlotAt): void {
    for (const record of this.#records) record.noteAllKeys(at);
  }

  /** Resolves when no received table is being added to the keyspace. Rejects if one is stuck. */
  async whenNoTableIsAdded(keyspace: KeyspaceNumber): Promise<void> {
    await this.#keyLocks.whenReleased(keyspace);
  }

  noteDerivedWrite(keyspace: KeyspaceNumber): void {
    for (const record of this.#records) record.hasDerivedWrite ||= record.keyspace === keyspace;
  }

  /** Returns the recorded slots plus the slots with a write in progress. */
  slotsOf({ keyspace, slots }: SlotRecord): ReadonlySet<Slot> {
    return slots.union(this.lockedSlots(keyspace));
  }

  /** Like SlotRecord.keysIn(), after adding the keys with a write in progress to the record. */
  keysOf(record: SlotRecord, slot: Slot): Buffer[] | undefined {
    const at = { keyspace: record.keyspace, slot };
    for (const key of this.#keyLocks.lockedKeys(at)) record.note({ ...at, key });
    return record.keysIn(slot);
  }

  /**
   * Returns the slots with a write in progress. Such a write relies on the state that it has read.
   */
  lockedSlots(keyspace: KeyspaceNumber): ReadonlySet<Slot> {
    return this.#keyLocks.lockedSlots(keyspace);
  }

  end(record: SlotRecord): void {
    this.#records.delete(record);
  }
}
