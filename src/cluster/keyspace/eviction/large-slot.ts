// Counts the bytes of a slot that is too large to read at once, in subranges (slot-subranges.ts).
// A subrange is to this class what a slot is to the ledger (slot-ledger.ts): writes adjust its
// counts, and it is measured again when a key in it has expired. It is also measured when it has
// grown, which splits it, so that random subranges are a fair sample of the keys.

import { hasExpired } from '../../../base/expiry.ts';
import {
  replaceSubranges,
  type Subrange,
  subrangeLimits,
  subrangeOf,
} from '../../../dynamo/local-data/slot-subranges.ts';
import type { SlotAt } from '../../../dynamo/protocol/addressing.ts';
import { scanLiveKeys } from '../../../dynamo/replication/replica/live-index/live-scan.ts';
import type { ReplicaContext } from '../../../dynamo/replication/replica/replica-context.ts';
import { hashKey } from './access-table.ts';
import { KeyMetadata } from './key-lists.ts';
import { describeStored, type KeyVisitor, SCAN_WORK, workOf } from './key-sizes.ts';

interface CountedSubrange extends Subrange {
  bytes: number;
  volatileBytes: number;
  keys: number;
  /** The time from which it must be measured again, or 0 if it is unknown or has grown. */
  dueAt: number;
  /** Keys that had expired by this time are not counted. */
  measuredAt: number;
}

type KeySize = Pick<KeyMetadata, 'bytes' | 'expiresAt'>;
type Counts = Pick<CountedSubrange, 'bytes' | 'volatileBytes' | 'measuredAt'>;

const NEVER = Number.POSITIVE_INFINITY;
/** Joining passes over all subranges, which costs more than reading a portion. */
const PORTIONS_PER_JOIN = 64;

export class LargeSlot {
  bytes: number;
  volatileBytes: number;
  /** A lower bound for the `dueAt` of the subranges. */
  dueAt = 0;
  readonly #context: ReplicaContext;
  readonly #at: SlotAt;
  readonly #subranges: CountedSubrange[];
  readonly #facts = new KeyMetadata();
  /** A subrange with more keys than this is split. */
  #keysMax = NEVER;
  /** The index at which the search for a due subrange continues. */
  #hand = 0;
  #portionsRead = 0;
  /**
   * The keys written since the current portion was requested, which the portion may not reflect.
   */
  #concurrent: Map<string, KeySize> | undefined;

  /** Takes over the counts that the ledger has for the slot. */
  constructor(context: ReplicaContext, at: SlotAt, { bytes, volatileBytes, measuredAt }: Counts) {
    this.#context = context;
    this.#at = at;
    this.bytes = bytes;
    this.volatileBytes = volatileBytes;
    this.#subranges = [{ after: undefined, bytes, volatileBytes, keys: 0, dueAt: 0, measuredAt }];
  }

  recordWrite(before: KeyMetadata, after: KeyMetadata): void {
    const key = after.key.view();
    const subrange = subrangeOf(this.#subranges, key);
    this.#count(subrange, before, -1);
    this.#count(subrange, after, 1);
    if (subrange.keys > this.#keysMax) subrange.dueAt = 0;
    this.dueAt = Math.min(this.dueAt, subrange.dueAt);
    this.#concurrent?.set(key.toString('latin1'), {
      bytes: after.bytes,
      expiresAt: after.expiresAt,
    });
  }

  /** Returns the index of the next subrange that is due, if any. */
  nextDue(nowMs: number): number | undefined {
    const subranges = this.#subranges;
    for (let step = 0; step < subranges.length; step++) {
      const index = (this.#hand + step) % subranges.length;
      if ((subranges[index] as CountedSubrange).dueAt > nowMs) continue;
      this.#hand = index + 1;
      return index;
    }
    this.#joinEmptySubranges();
    return undefined;
  }

  /** Returns the index of a random subrange with keys, or with keys that expire. */
  chooseSubrange(isVolatileOnly: boolean): number | undefined {
    const subranges = this.#subranges;
    const total = isVolatileOnly ? this.volatileBytes : this.bytes;
    let offset = (this.#context.random.u32() / 2 ** 32) * total;
    for (let index = 0; index < subranges.length; index++) {
      const subrange = subranges[index] as CountedSubrange;
      offset -= isVolatileOnly ? subrange.volatileBytes : subrange.bytes;
      if (offset < 0) return index;
    }
    return undefined;
  }

  /**
   * Recounts one portion from the start of a subrange, and passes its live keys to `visit`. Only
   * one call may be in progress. Rejects if Engine.scan does.
   */
  async measure(index: number, visit: KeyVisitor | undefined) {
    const { engine, view } = this.#context;
    const { keyspace, slot } = this.#at;
    const subranges = this.#subranges;
    const { after } = subranges[index] as CountedSubrange;
    const range = { keyspace, fromSlot: slot, toSlot: slot, after };
    const limits = { ...subrangeLimits(engine, this.#at), skipsCorrupt: true };
    this.#keysMax = 2 * limits.entriesMax;
    const concurrent = (this.#concurrent = new Map<string, KeySize>());
    try {
      const { entries, next } = await scanLiveKeys(this.#context, range, limits);
      const last = next?.after;
      const bytesBefore = this.bytes;
      const measuredAt = view.wallMs();
      const subrange = { after, bytes: 0, volatileBytes: 0, keys: 0, dueAt: NEVER, measuredAt };
      const facts = this.#facts;
      let work = SCAN_WORK;
      for (const entry of entries) {
        work += workOf(entry);
        if (concurrent.size > 0 && concurrent.has(entry.key.toString('latin1'))) continue;
        describeStored(facts, entry);
        this.#move(entry.key, facts, subrange);
        if (facts.bytes === 0 || hasExpired(facts.expiresAt, measuredAt)) continue;
        facts.hash = hashKey(keyspace, facts.key);
        visit?.(facts);
      }
      for (const [name, size] of concurrent) {
        const key = Buffer.from(name, 'latin1');
        const isOutside = (after && key.compare(after) <= 0) || (last && key.compare(last) > 0);
        if (!isOutside) this.#move(key, size, subrange);
      }
      for (const replaced of replaceSubranges(subranges, index, { subrange, last })) {
        this.bytes -= replaced.bytes;
        this.volatileBytes -= replaced.volatileBytes;
      }
      this.dueAt = Math.min(this.dueAt, subrange.dueAt);
      this.#portionsRead += 1;
      if (this.#portionsRead % PORTIONS_PER_JOIN === 0) this.#joinEmptySubranges();
      return { work, expiredBytes: Math.max(0, bytesBefore - this.bytes) };
    } finally {
      this.#concurrent = undefined;
    }
  }

  #move(key: Buffer, size: KeySize, to: CountedSubrange): void {
    this.#count(subrangeOf(this.#subranges, key), size, -1);
    this.#count(to, size, 1);
  }

  /** Counts are clamped, because an unknown subrange loses keys that it has not counted. */
  #count(subrange: CountedSubrange, { bytes, expiresAt }: KeySize, sign: 1 | -1): void {
    if (bytes === 0 || hasExpired(expiresAt, subrange.measuredAt)) return;
    const growth = Math.max(sign * bytes, -subrange.bytes);
    subrange.keys = Math.max(0, subrange.keys + sign);
    subrange.bytes += growth;
    this.bytes += growth;
    if (expiresAt === 0) return;
    const volatileGrowth = Math.max(sign * bytes, -subrange.volatileBytes);
    subrange.volatileBytes += volatileGrowth;
    this.volatileBytes += volatileGrowth;
    if (sign === 1) subrange.dueAt = Math.min(subrange.dueAt, expiresAt);
  }

  /** Joins neighbours that are known to have no keys, and updates `dueAt`. */
  #joinEmptySubranges(): void {
    const subranges = this.#subranges;
    let kept = 0;
    let previousEmpty: CountedSubrange | undefined;
    this.dueAt = NEVER;
    for (const subrange of subranges) {
      const isEmpty = subrange.bytes === 0 && subrange.volatileBytes === 0 && subrange.dueAt !== 0;
      if (isEmpty && previousEmpty !== undefined) {
        previousEmpty.measuredAt = Math.max(previousEmpty.measuredAt, subrange.measuredAt);
        if (kept < this.#hand) this.#hand -= 1;
        continue;
      }
      if (isEmpty) subrange.dueAt = NEVER;
      previousEmpty = isEmpty ? subrange : undefined;
      this.dueAt = Math.min(this.dueAt, subrange.dueAt);
      subranges[kept++] = subrange;
    }
    subranges.length = kept;
  }
}
