// Tells which keys have expired: each once, by the leader of its slot, and only if somebody wants
// to know. Nothing is written when a key expires, so this file has to look. It keeps for each slot
// when its next key expires, and then reads the keys that the index of the slot lists for that time
// (dead-slots.ts). If the index lacks some of them, as after a start, it reads the whole slot.
//
// Caches of clients need the expiry of every copy, so that a change of leader hides none. While
// they ask for it, a node also reads the slots that it does not lead.
//
// A key that is written or erased after it has expired and before its slot is read is told then.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT } from '../../base/ids.ts';
import { readVersion } from '../../causality/object-format.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import { STUB_EXPIRY } from '../../causality/stub.ts';
import type { Timer } from '../../host/host.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { type Entry, KeySpan } from '../../storage/engine.ts';
import type { BaseContext } from './base-context.ts';
import type { DeadSlots } from './dead-slots.ts';
import { deadFrom } from './purge-watermarks.ts';
import { readableIn } from './readable-entries.ts';

export type TellEnded = (keyspace: KeyspaceNumber, key: Buffer) => void;
export type TellExpiredCopy = (keyspace: KeyspaceNumber, key: Buffer, expiredAtMs: number) => void;

type StoredKey = Pick<Entry, 'key' | 'value'>;

interface WatchedSlot extends SlotAt {
  /** When the next key expires, or earlier: wall clock, in milliseconds since 1970. */
  nextMs: number;
  /** Keys that expired up to this moment are told. */
  toldMs: number;
  /** While the slot is read: `nextMs` from before. */
  dueMs?: number;
  /** While the slot is read: the keys that expired in the meantime and are told already. */
  told: Set<string> | undefined;
}

/** Redis looks for expired keys as often. */
const LOOK_MS = 100;
/** The pause after a look lasts at least so many times as long, for other work comes first. */
const SHARE = 4;
/** After this time a slot is read again that could not be read. */
const RETRY_MS = 10_000;

export class EndedKeys {
  readonly #context: BaseContext;
  readonly #dead: DeadSlots;
  readonly #slots = new Map<number, WatchedSlot>();
  #tell: TellEnded | undefined;
  #tellCopy: TellExpiredCopy | undefined;
  #timer: Timer | undefined;

  constructor(context: BaseContext, dead: DeadSlots) {
    this.#context = context;
    this.#dead = dead;
  }

  /** From now on `tell` hears of each key that expires; undefined: nobody does. */
  tellTo(tell: TellEnded | undefined): void {
    this.#listen(tell, this.#tellCopy);
  }

  /** The same for each copy of this node, whichever node leads its slot. */
  tellCopiesTo(tellCopy: TellExpiredCopy | undefined): void {
    this.#listen(this.#tell, tellCopy);
  }

  /** No key that expired up to this time is still to be published. */
  get publishedUntilMs(): number {
    let untilMs = Number.POSITIVE_INFINITY;
    for (const { dueMs = Number.POSITIVE_INFINITY, nextMs, toldMs } of this.#slots.values()) {
      untilMs = Math.min(untilMs, Math.max(toldMs, Math.min(dueMs, nextMs) - 1));
    }
    return untilMs;
  }

  get #isOn(): boolean {
    return this.#tell !== undefined || this.#tellCopy !== undefined;
  }

  #listen(tell: TellEnded | undefined, tellCopy: TellExpiredCopy | undefined): void {
    const wasOn = this.#isOn;
    this.#tell = tell;
    this.#tellCopy = tellCopy;
    if (!this.#isOn) this.close();
    else if (!wasOn) {
      const nowMs = this.#context.view.wallMs();
      for (const slot of this.#dead.all()) this.#watch(slot, 0, nowMs);
      this.#lookLater(LOOK_MS);
    }
  }

  close(): void {
    this.#tell = undefined;
    this.#tellCopy = undefined;
    this.#timer?.cancel();
    this.#slots.clear();
  }

  /** Learns of a change of this node's copy. */
  note(at: KeyAt | KeySpan, before: ObjectVersion, after: ObjectVersion): void {
    if (!this.#isOn) return;
    const wasMs = deadFrom(before);
    const isMs = deadFrom(after);
    const nowMs = this.#context.view.wallMs();
    if (wasMs !== 0 && wasMs <= nowMs) {
      const slot = this.#slots.get(numberOf(at));
      const key = at instanceof KeySpan ? at.view() : at.key;
      if (slot !== undefined) this.#tellOnce(slot, key, wasMs);
    }
    if (isMs > STUB_EXPIRY && isMs !== Number.POSITIVE_INFINITY) {
      // It may expire before it is stored.
      this.#watch(at, isMs, Math.min(nowMs, isMs - 1));
    }
  }

  #watch({ keyspace, slot }: SlotAt, nextMs: number, toldMs: number): void {
    const number = numberOf({ keyspace, slot });
    const known = this.#slots.get(number);
    if (known !== undefined) known.nextMs = Math.min(known.nextMs, nextMs);
    else this.#slots.set(number, { keyspace, slot, nextMs, toldMs, told: undefined });
  }

  #tellOnce(slot: WatchedSlot, key: Buffer, endedMs: number): void {
    if (endedMs <= slot.toldMs) return;
    const name = key.toString('latin1');
    if (slot.told?.has(name)) return;
    slot.told?.add(name);
    if (this.#leads(slot)) this.#tell?.(slot.keyspace, key);
    this.#tellCopy?.(slot.keyspace, key, endedMs);
  }

  #leads({ keyspace: number, slot }: SlotAt): boolean {
    const { keyspaces, view } = this.#context;
    const isConfigured = keyspaces.some((keyspace) => keyspace.number === number);
    return isConfigured && view.leader(view.keyspace(number), slot) === view.self;
  }

  #lookLater(ms: number): void {
    this.#timer?.cancel();
    this.#timer = this.#context.clock.after(ms, () => this.#look());
  }

  async #look(): Promise<void> {
    const { clock, view } = this.#context;
    const fromMs = clock.monotonicMs();
    for (const slot of this.#slots.values()) {
      if (slot.nextMs > view.wallMs()) continue;
      if (this.#tellCopy !== undefined || this.#leads(slot)) await this.#read(slot);
      else slot.toldMs = view.wallMs(); // by the leader
      if (!this.#isOn) return;
    }
    this.#lookLater(Math.max(LOOK_MS, SHARE * (clock.monotonicMs() - fromMs)));
  }

  async #read(slot: WatchedSlot): Promise<void> {
    // The keys that are being erased are in no index. Erasing them tells of them.
    if (this.#dead.at(slot)?.isErasing) return;
    const untilMs = this.#context.view.wallMs();
    slot.dueMs = slot.nextMs;
    slot.nextMs = Number.POSITIVE_INFINITY;
    slot.told = new Set();
    try {
      for await (const { key, value } of this.#candidates(slot, untilMs)) {
        const endMs = deadFrom(readVersion(new ByteReader(value)));
        if (endMs > untilMs) slot.nextMs = Math.min(slot.nextMs, endMs);
        else this.#tellOnce(slot, key, endMs);
      }
      slot.toldMs = untilMs;
    } catch (error) {
      // The disk is damaged, which others report, or the node closes.
      if (!(error instanceof KvorumError)) throw error;
      slot.nextMs = Math.min(slot.nextMs, untilMs + RETRY_MS);
    }
    slot.told = undefined;
    slot.dueMs = undefined;
    if (slot.nextMs === Number.POSITIVE_INFINITY) this.#slots.delete(numberOf(slot));
  }

  /** Yields at least the keys that expired since the last look, and notes when others will. */
  async *#candidates(slot: WatchedSlot, untilMs: number): AsyncGenerator<StoredKey, void> {
    const { engine } = this.#context;
    const index = this.#dead.at(slot)?.index;
    if (index === undefined || index.unindexedFromMs <= untilMs) {
      yield* readableIn(engine, slot);
      return;
    }
    const { keys, nextMs } = index.keys.between(slot.toldMs, untilMs);
    slot.nextMs = Math.min(slot.nextMs, nextMs, index.unindexedFromMs);
    for (const key of keys) {
      const stored = await engine.get({ keyspace: slot.keyspace, slot: slot.slot, key });
      if (stored !== undefined) yield { key, value: stored.value };
    }
  }
}

function numberOf({ keyspace, slot }: SlotAt): number {
  return keyspace * SLOT_COUNT + slot;
}
