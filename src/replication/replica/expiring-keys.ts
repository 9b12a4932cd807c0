// Counts the keys of this node that have an expiry: how many will expire, how many have expired but
// are not yet erased by tombstone GC, and how many have expired since the start. DBSIZE and INFO
// use these counts.
//
// The counts are in memory. All slots with the same primaries share a map from the time of expiry
// to the number of keys that expire then. Times are rounded up by at most 1/512 of the time to
// live, which keeps the maps small for any number of keys. Every write updates them. Keys from
// before the start are counted slot by slot after the first query, slowly, because they must be
// read from disk.
//
// A stub (causality/expired-values.ts) has lost its expiry, so a change of it is subtracted from
// another past moment than it was added to. Only the sum over all past moments has a meaning.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import { millisOf } from '../../causality/hybrid-clock.ts';
import { readVersion } from '../../causality/object-format.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import { STUB_EXPIRY } from '../../causality/stub.ts';
import type { Timer } from '../../host/host.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { KeySpan, ScanRange } from '../../storage/engine.ts';
import type { BaseContext } from './base-context.ts';
import type { DeadSlots } from './dead-slots.ts';
import { EndedKeys } from './ended-keys.ts';
import { deadFrom } from './purge-watermarks.ts';

export interface Expiring {
  /** Number of keys that will expire. */
  readonly keys: number;
  /** Their average remaining time to live, in milliseconds; 0 without any keys. */
  readonly meanLeftMs: number;
}

/** The slots that have the same primaries. */
interface Group {
  /** One of the slots. */
  readonly slot: Slot;
  /** Number of keys by time of expiry, in milliseconds since 1970; no entry is 0. */
  readonly byMoment: Map<number, number>;
  /** At this size of `byMoment`, its past moments are combined. */
  momentsMax: number;
}

const MOMENTS_PER_LIFE = 512;
const MOMENTS_MAX = 4 * MOMENTS_PER_LIFE;
/**
 * Time in milliseconds for which keys from before the start are counted without a pause. The pause
 * then lasts SHARE times as long.
 */
const STEP_MS = 5;
const SHARE = 5;
const PAGE = { entriesMax: 500, bytesMax: 1024 * 1024 };
/** Attempts to count a slot between writes. The last one counts in any case. */
const TRIES_MAX = 3;
const NEVER = 0;

export class ExpiringKeys {
  /** Tells which keys expire, if somebody wants to know. */
  readonly ended: EndedKeys;
  readonly #context: BaseContext;
  /** Knows every slot that has keys with an expiry. */
  readonly #dead: DeadSlots;
  /** By number of the keyspace, then by its lists of primaries. */
  readonly #groups: (Map<readonly MemberIndex[], Group> | undefined)[] = [];
  /** Slots with uncounted keys from before the start, as keyspace × SLOT_COUNT + slot. */
  readonly #uncounted: Set<number>;
  /** The slot that is being counted, and whether it was written to since the count began. */
  #counting = { slot: -1, isTouched: false };
  #expired = 0;
  /** `#expired` includes the keys that expired up to this time. */
  #expiredUntilMs: number;
  #timer: Timer | undefined;
  #isClosed = false;

  /** `dead` must already be loaded from the data directory. */
  constructor(context: BaseContext, dead: DeadSlots) {
    this.ended = new EndedKeys(context, dead);
    this.#context = context;
    this.#dead = dead;
    this.#uncounted = new Set([...dead.all()].map(numberOf));
    this.#expiredUntilMs = context.view.wallMs();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.ended.close();
  }

  /** Counts a change from `before` to `after`, which is empty if the key was erased. */
  note(at: KeyAt | KeySpan, before: ObjectVersion, after: ObjectVersion): void {
    this.ended.note(at, before, after);
    const was = momentOf(before);
    const is = momentOf(after);
    if (was === is) return;
    const number = numberOf(at);
    if (number === this.#counting.slot) this.#counting.isTouched = true;
    if (this.#uncounted.has(number)) return;
    const group = this.#groupOf(at);
    if (group === undefined) return;
    if (was !== NEVER) {
      add(group, was, -1);
      const hasExpired = deadFrom(before) <= this.#context.view.wallMs();
      const isNews = hasExpired && was > this.#expiredUntilMs;
      if (isNews && this.#leads(at.keyspace, group)) this.#expired += 1;
    }
    if (is !== NEVER) add(group, is, 1);
    if (group.byMoment.size >= group.momentsMax) this.#combinePast(group);
  }

  #combinePast(group: Group): void {
    this.#countExpired();
    const untilMs = Math.min(this.#expiredUntilMs, this.#context.view.erasableMs());
    let past = 0;
    for (const [moment, count] of group.byMoment) {
      if (moment > untilMs) continue;
      past += count;
      group.byMoment.delete(moment);
    }
    if (past !== 0) add(group, STUB_EXPIRY, past);
    group.momentsMax = Math.max(MOMENTS_MAX, 2 * group.byMoment.size);
  }

  /** Counts the keyspace anew after some of its slots were dropped. */
  recount(keyspace: KeyspaceNumber): void {
    this.#groups[keyspace] = undefined;
    for (const slot of this.#dead.all()) {
      if (slot.keyspace === keyspace) this.#uncounted.add(numberOf(slot));
    }
  }

  /** Number of keys that have expired but are not yet erased, in these slots. */
  expiredIn(keyspace: KeyspaceNumber, slots: SlotSet): number {
    this.#countLater(0);
    const nowMs = this.#context.view.wallMs();
    let expired = 0;
    for (const { slot, byMoment } of this.#groups[keyspace]?.values() ?? []) {
      if (!slots.has(slot)) continue;
      for (const [moment, count] of byMoment) if (moment <= nowMs) expired += count;
    }
    return Math.max(0, expired);
  }

  /** Keys that have expired since the start in slots of which this node was first live primary. */
  get expired(): number {
    this.#countExpired();
    return this.#expired;
  }

  #countExpired(): void {
    const nowMs = this.#context.view.wallMs();
    for (const [keyspace, groups] of this.#groups.entries()) {
      for (const group of groups?.values() ?? []) {
        if (!this.#leads(keyspace as KeyspaceNumber, group)) continue;
        for (const [moment, count] of group.byMoment) {
          if (moment > this.#expiredUntilMs && moment <= nowMs) this.#expired += count;
        }
      }
    }
    this.#expiredUntilMs = Math.max(this.#expiredUntilMs, nowMs);
  }

  /**
   * Covers the slots of which this node is the first live primary. Keys from before the start are
   * included as soon as they are counted.
   */
  expiringIn(keyspace: KeyspaceNumber): Expiring {
    this.#countLater(0);
    const nowMs = this.#context.view.wallMs();
    let keys = 0;
    let leftMs = 0;
    for (const group of this.#groups[keyspace]?.values() ?? []) {
      if (!this.#leads(keyspace, group)) continue;
      for (const [moment, count] of group.byMoment) {
        if (moment <= nowMs) continue;
        keys += count;
        leftMs += count * (moment - nowMs);
      }
    }
    return { keys, meanLeftMs: keys === 0 ? 0 : Math.round(leftMs / keys) };
  }

  #leads(number: KeyspaceNumber, { slot }: Group): boolean {
    const { view } = this.#context;
    return view.leader(view.keyspace(number), slot) === view.self;
  }

  /** Undefined if the keyspace has been removed from the configuration. */
  #groupOf({ keyspace: number, slot }: SlotAt): Group | undefined {
    const { keyspaces, view } = this.#context;
    const keyspace = keyspaces.find((each) => each.number === number);
    if (keyspace === undefined) return undefined;
    const groups = (this.#groups[number] ??= new Map());
    const primaries = view.primaries(keyspace, slot);
    let group = groups.get(primaries);
    if (group === undefined) {
      group = { slot, byMoment: new Map(), momentsMax: MOMENTS_MAX };
      groups.set(primaries, group);
    }
    return group;
  }

  #countLater(afterMs: number): void {
    if (this.#uncounted.size === 0 || this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#context.clock.after(afterMs, () => this.#countNext());
  }

  async #countNext(): Promise<void> {
    const { clock } = this.#context;
    const fromMs = clock.monotonicMs();
    for (const number of this.#uncounted) {
      try {
        await this.#countSlot(number);
      } catch (error) {
        // Keys that cannot be read are not counted. A repair of the damage writes them anew.
        if (!(error instanceof KvorumError)) throw error;
        this.#uncounted.delete(number);
      }
      if (clock.monotonicMs() - fromMs > STEP_MS) break;
    }
    this.#timer = undefined;
    this.#countLater((clock.monotonicMs() - fromMs) * SHARE);
  }

  async #countSlot(number: number): Promise<void> {
    const at = {
      keyspace: Math.floor(number / SLOT_COUNT) as KeyspaceNumber,
      slot: (number % SLOT_COUNT) as Slot,
    };
    for (let tries = 1; tries <= TRIES_MAX && !this.#isClosed; tries++) {
      const counting = { slot: number, isTouched: false };
      this.#counting = counting;
      const moments = await this.#momentsIn(at);
      if (counting.isTouched && tries < TRIES_MAX) continue;
      this.#uncounted.delete(number);
      const group = moments.length === 0 ? undefined : this.#groupOf(at);
      if (group !== undefined) for (const moment of moments) add(group, moment, 1);
      return;
    }
  }

  async #momentsIn({ keyspace, slot }: SlotAt): Promise<number[]> {
    const moments: number[] = [];
    let range: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
    while (range !== undefined) {
      const page = await this.#context.engine.scan(range, PAGE);
      for (const { value } of page.entries) {
        const moment = momentOf(readVersion(new ByteReader(value)));
        if (moment !== NEVER) moments.push(moment);
      }
      range = page.next;
    }
    return moments;
  }
}

/** The rounded time of expiry in milliseconds since 1970; also NEVER for a deleted key. */
function momentOf(object: ObjectVersion): number {
  const expiresAt = deadFrom(object);
  if (expiresAt === 0 || expiresAt === Number.POSITIVE_INFINITY) return NEVER;
  const writtenMs = Math.max(...object.siblings.map(({ time }) => millisOf(time)));
  const lifeMs = Math.max(1, expiresAt - writtenMs);
  const grainMs = 2 ** Math.max(0, Math.floor(Math.log2(lifeMs / MOMENTS_PER_LIFE)));
  return Math.ceil(expiresAt / grainMs) * grainMs;
}

function add({ byMoment }: Group, moment: number, difference: number): void {
  const count = (byMoment.get(moment) ?? 0) + difference;
  if (count === 0) byMoment.delete(moment);
  else byMoment.set(moment, count);
}

function numberOf({ keyspace, slot }: SlotAt): number {
  return keyspace * SLOT_COUNT + slot;
}
