// The hints of this node: which other nodes lack a copy that it has. The engine stores them; their
// numbers for each target are also in memory.
//
// A hint is written in one batch with its copy, or after it, and while no other writer works on the
// key. Otherwise a power failure could leave a hint without a copy.
//
// Hints are limited for each target, by size and by age. If a target is away for longer, or misses
// more, anti-entropy brings it up to date, and no further hints are accepted for it.
//
// Hints of a keyspace that was removed from the configuration rest, as its keys do: nobody could
// take them, and they must not keep this node from leaving.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.6.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Clock } from '../../host/host.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { Engine, Entry, ScanRange } from '../../storage/engine.ts';
import type { EngineKey, Put, Removal } from '../../storage/engine-key.ts';
import type { BaseContext } from './base-context.ts';
import { readableEntries } from './readable-entries.ts';

export interface HintLimits {
  /** Maximum size of the hints for one target, in bytes, without the copies that they refer to. */
  readonly bytesMax: number;
  /** Time for which an absent target gets new hints, in milliseconds. */
  readonly windowMs: number;
}

export const HINT_LIMITS: HintLimits = { bytesMax: 64 * 1024 ** 2, windowMs: 24 * 3_600_000 };

/** The first hint of a slot nearly always answers whether there is any. */
const PAGE = { entriesMax: 16, bytesMax: 4 * 1024 };

/** The hints for one target. */
export interface PendingHints {
  count: number;
  bytes: number;
  /** When the oldest hint was written: wall clock, in milliseconds since 1970. */
  sinceMs: number;
  /** The same by the monotonic clock, which measures the window. */
  monotonicSinceMs: number;
}

export interface HintCounters {
  kept: number;
  delivered: number;
  /** Hints refused because of a limit. Anti-entropy repairs these keys. */
  refused: number;
}

/** A hint that is needed, and whether the engine already has it. */
export interface NeededHint {
  readonly hint: Hint;
  /** Sequence number of the write that stored the hint; 0 if it is not stored yet. */
  readonly sequence: number;
}

type HintParts = Pick<BaseContext, 'clock' | 'engine' | 'keyspaces'>;

export class HintBook {
  readonly counters: HintCounters = { kept: 0, delivered: 0, refused: 0 };
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #keyspaces: ReadonlySet<KeyspaceNumber>;
  readonly #limits: HintLimits;
  #pending = new Map<number, PendingHints>();
  /** Slots that could not be read when the hints were counted. Theirs may be lacking. */
  #uncounted: ReadonlySet<Slot> = new Set();
  /** How often the counts have changed. */
  #changes = 0;

  constructor({ clock, engine, keyspaces }: HintParts, limits: HintLimits = HINT_LIMITS) {
    this.#engine = engine;
    this.#clock = clock;
    this.#keyspaces = new Set(keyspaces.map(({ number }) => number));
    this.#limits = limits;
  }

  /** By node number of the target. Targets without hints are omitted. */
  get pending(): ReadonlyMap<number, PendingHints> {
    return this.#pending;
  }

  /** Whether there is certainly no hint. */
  get isEmpty(): boolean {
    return this.#pending.size === 0 && this.#uncounted.size === 0;
  }

  /**
   * Counts the stored hints. Call this before anything else. If hints come or go meanwhile, the
   * counts stay as they are.
   */
  async load(): Promise<void> {
    const changes = this.#changes;
    const pending = new Map<number, PendingHints>();
    const unreadable = new Set<Slot>();
    for await (const hint of this.all(unreadable)) count(pending, hint, this.#clock);
    if (this.#changes !== changes) return;
    this.#pending = pending;
    this.#uncounted = unreadable;
  }

  /** Whether load() may find more than it did: a read has failed, but no file is damaged. */
  get mayLoadMore(): boolean {
    if (this.#uncounted.size === 0) return false;
    return !this.#engine.damagedSlots(HINTS_KEYSPACE).isSupersetOf(this.#uncounted);
  }

  /** All stored hints, except those of the slots that are added to `unreadable`. */
  async *all(unreadable?: Set<Slot>): AsyncGenerator<Hint> {
    for await (const entry of readableEntries(this.#engine, HINTS_KEYSPACE, unreadable)) {
      const hint = readHint(entry);
      if (this.#keyspaces.has(hint.at.keyspace)) yield hint;
    }
  }

  /** Resets the counts after all hints were dropped. */
  forget(): void {
    this.#changes += 1;
    this.#pending.clear();
    this.#uncounted = new Set();
  }

  /** Whether there may be a hint for a key of the slot. */
  async isAny(slot: Slot): Promise<boolean> {
    if (this.#uncounted.has(slot)) return true;
    if (this.#pending.size === 0) return false;
    let range: ScanRange | undefined = { keyspace: HINTS_KEYSPACE, fromSlot: slot, toSlot: slot };
    while (range !== undefined) {
      const page = await this.#engine.scan(range, PAGE);
      if (page.entries.some((entry) => this.#keyspaces.has(readHint(entry).at.keyspace)))
        return true;
      range = page.next;
    }
    return false;
  }

  /**
   * The hint that `target` lacks the key. If it is not stored yet, the caller writes it and then
   * calls kept(). Throws or rejects with HINTS_FULL. Call this only while no other writer works on
   * the key.
   */
  hintFor(target: number, at: KeyAt): MaybePromise<NeededHint> {
    return thenOrNow(this.sequenceOf(target, at), (sequence) => {
      const hint = { target, at, sinceMs: this.#clock.wallMs() };
      if (sequence === 0) this.#refuseTooMuch(hint);
      return { hint, sequence };
    });
  }

  /** Sequence number of the write that stored the hint; 0 if there is none. */
  sequenceOf(target: number, at: KeyAt): MaybePromise<number> {
    return thenOrNow(this.#engine.get(hintKeyOf(target, at)), (stored) => stored?.sequence ?? 0);
  }

  /** Counts a hint that was written. */
  kept(hint: Hint): void {
    this.counters.kept += 1;
    this.#changes += 1;
    count(this.#pending, hint, this.#clock);
  }

  /** Counts a hint that was removed, because its target has the copy. */
  delivered({ target, at }: Hint): void {
    this.counters.delivered += 1;
    this.#changes += 1;
    const pending = this.#pending.get(target);
    if (pending === undefined) return;
    pending.count -= 1;
    pending.bytes -= hintBytes(at);
    if (pending.count === 0) this.#pending.delete(target);
  }

  #refuseTooMuch({ target, at }: Hint): void {
    const pending = this.#pending.get(target);
    if (pending === undefined) return;
    const { bytesMax, windowMs } = this.#limits;
    const isTooMuch = pending.bytes + hintBytes(at) > bytesMax;
    if (!isTooMuch && this.#clock.monotonicMs() - pending.monotonicSinceMs < windowMs) return;
    this.counters.refused += 1;
    const why = isTooMuch ? `hints for it take ${pending.bytes} bytes` : 'it is away for too long';
    const fix = 'Bring the node back; anti-entropy brings it what it missed beyond its hints.';
    throw new KvorumError('HINTS_FULL', `node number ${target} gets no more hints: ${why}`, fix);
  }
}

function count(all: Map<number, PendingHints>, { target, at, sinceMs }: Hint, clock: Clock): void {
  // Only the wall clock can tell the age of a hint from before a restart.
  const monotonicSinceMs = clock.monotonicMs() - Math.max(0, clock.wallMs() - sinceMs);
  const pending = all.get(target) ?? { count: 0, bytes: 0, sinceMs, monotonicSinceMs };
  all.set(target, pending);
  pending.count += 1;
  pending.bytes += hintBytes(at);
  pending.sinceMs = Math.min(pending.sinceMs, sinceMs);
  pending.monotonicSinceMs = Math.min(pending.monotonicSinceMs, monotonicSinceMs);
}

/**
 * Says that the node `target` lacks a key as it is on this node. A hint has no value: on delivery,
 * the current copy is sent.
 *
 *   keyspace 254, slot of the key;  key:   u32 target | u8 keyspace | the key itself
 *                                   value: varint sinceMs
 */
export interface Hint {
  /** Node number, as in dots. */
  readonly target: number;
  readonly at: KeyAt;
  /** When the hint was written: wall clock of this node, in milliseconds since 1970. */
  readonly sinceMs: number;
}

/** Reserved: no configuration can use this number. */
export const HINTS_KEYSPACE = 254 as KeyspaceNumber;

export function hintKeyOf(target: number, { keyspace, slot, key }: KeyAt): EngineKey {
  const w = new ByteWriter(key.length + 8);
  w.u32(target);
  w.u8(keyspace);
  w.raw(key);
  return { keyspace: HINTS_KEYSPACE, slot, key: w.view() };
}

export function hintPut(hint: Hint): Put {
  const w = new ByteWriter(8);
  w.varint(hint.sinceMs);
  return { ...hintKeyOf(hint.target, hint.at), kind: 'put', value: w.view(), growth: 1 };
}

export function hintRemoval({ target, at }: Hint): Removal {
  return { ...hintKeyOf(target, at), kind: 'removal', growth: -1 };
}

/** The key of the result is a view of the entry's key. Throws BAD_BYTES. */
export function readHint({ slot, key, value }: Entry): Hint {
  const r = new ByteReader(key);
  const target = r.u32();
  const keyspace = r.u8() as KeyspaceNumber;
  const at = { keyspace, slot, key: r.raw(r.left) };
  return { target, at, sinceMs: new ByteReader(value).varint() };
}

/** Size of a hint as it counts for the limit of its target, without the copy. */
export function hintBytes({ key }: KeyAt): number {
  return key.length + 16;
}
