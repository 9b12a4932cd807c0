// Scans the keys of clients, and skips the dead keys that the live index knows (live-index.ts).

import type { Slot } from '../../../../base/ids.ts';
import type { MaybePromise } from '../../../../base/maybe-promise.ts';
import {
  type Entry,
  KeySpan,
  type ScanLimits,
  type ScanPortion,
  type ScanRange,
  StoredSpan,
} from '../../../../parts/storage/engine.ts';
import { keyBefore, scanClientKeys } from '../../../local-data/client-keys.ts';
import type { NodeEngine } from '../../../local-data/node-engine.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { ReplicaContext } from '../replica-context.ts';
import { findFirstKeyOf } from './live-index.ts';
import {
  estimateEntries,
  GAP_KEYS_MIN,
  isSingleKey,
  type LiveSpans,
  type Span,
} from './live-spans.ts';

type ScanContext = Pick<ReplicaContext, 'dead' | 'engine' | 'liveIndex'>;

const SPAN_LIMITS = { bytesMax: 1024 * 1024, isPrefixEnough: true };
/** A read by prefix may find nothing, although it costs as much as this many entries. */
const PREFIX_READ_ENTRIES = 32;

/** Like scanClientKeys(), but the portion may omit keys that are deleted or expired. */
export function scanLiveKeys(
  context: ScanContext,
  range: ScanRange,
  limits: ScanLimits,
): MaybePromise<ScanPortion> {
  const { engine, liveIndex } = context;
  if (!liveIndex.isUsedFor(range.keyspace)) return scanClientKeys(engine, range, limits);
  return new LiveScan(context, range, limits).run();
}

/**
 * Scans the versions in a span of the slot, which is chosen in proportion to its live keys. Returns
 * undefined if the index does not know the keys there.
 */
export function scanRandomSpan(
  context: ScanContext & Pick<ReplicaContext, 'random'>,
  { keyspace, slot }: SlotAt,
): MaybePromise<ScanPortion> | undefined {
  const { liveIndex, random } = context;
  const span = liveIndex.spansOf(keyspace, slot)?.list.findAtShare(random.u32() / 2 ** 32);
  if (span === undefined || span.entryCount === 0) return undefined;
  const after = keyBefore(Buffer.from(span.first, 'latin1'));
  return scanLiveKeys(
    context,
    { keyspace, fromSlot: slot, toSlot: slot, after },
    { ...SPAN_LIMITS, entriesMax: Math.min(estimateEntries(span), 2 * span.entryCount) },
  );
}

class LiveScan {
  readonly #context: ScanContext;
  readonly #range: ScanRange;
  readonly #limits: ScanLimits;
  readonly #prefix: string;
  readonly #entries: Entry[] = [];
  /** The position that the scan has reached. */
  #slot: Slot;
  #after: Buffer | undefined;
  #entriesLeft: number;
  #bytesLeft: number;

  constructor(context: ScanContext, range: ScanRange, limits: ScanLimits) {
    this.#context = context;
    this.#range = range;
    this.#limits = limits;
    this.#prefix = limits.prefix?.toString('latin1') ?? '';
    this.#slot = range.fromSlot;
    this.#after = range.after;
    this.#entriesLeft = limits.entriesMax;
    this.#bytesLeft = limits.bytesMax;
  }

  async run(): Promise<ScanPortion> {
    const { engine, liveIndex } = this.#context;
    const { keyspace, toSlot } = this.#range;
    while (this.#slot <= toSlot) {
      const spans = liveIndex.spansOf(keyspace, this.#slot);
      const span = spans && this.#findSpan(spans);
      const isAtEnd = spans ? span === undefined : engine.countOf(keyspace, this.#slot) === 0;
      if (isAtEnd) this.#passSlot(this.#slot);
      else if (this.#entriesLeft <= 0 || this.#bytesLeft <= 0) {
        const next = { keyspace, fromSlot: this.#slot, toSlot, after: this.#after };
        return { entries: this.#entries, next };
      } else if (span === undefined) await this.#readUnindexed();
      else if (isSingleKey(span)) await this.#readKey(Buffer.from(span.first, 'latin1'));
      else await this.#readRange(span);
    }
    return { entries: this.#entries, next: undefined };
  }

  /** Returns the next span of the slot that may have a key with the prefix. */
  #findSpan({ list }: LiveSpans): Span | undefined {
    const prefix = this.#prefix;
    let firstKey = findFirstKeyOf({ after: this.#after });
    if (firstKey < prefix) firstKey = prefix;
    const span = list.findFrom(firstKey);
    return span && span.first.slice(0, prefix.length) <= prefix ? span : undefined;
  }

  #passSlot(slot: Slot): void {
    this.#slot = (slot + 1) as Slot;
    this.#after = undefined;
  }

  /** A read that finds nothing also counts, so that the work for a portion is bounded. */
  #add(entries: readonly Entry[]): void {
    this.#entries.push(...entries);
    this.#entriesLeft -= Math.max(1, entries.length);
    for (const { key, value } of entries) this.#bytesLeft -= key.length + value.length;
  }

  async #readKey(key: Buffer): Promise<void> {
    const { engine } = this.#context;
    const at = { keyspace: this.#range.keyspace, slot: this.#slot, key };
    const stored = await (this.#limits.isPrefixEnough ? readPrefix(engine, at) : engine.get(at));
    this.#add(stored ? [{ ...at, value: stored.value, sequence: stored.sequence }] : []);
    this.#after = key;
  }

  async #readRange(span: Span): Promise<void> {
    const before = keyBefore(Buffer.from(span.first, 'latin1'));
    if (before !== undefined && (this.#after?.compare(before) ?? -1) < 0) this.#after = before;
    await this.#readUpTo(this.#slot, Math.min(this.#entriesLeft, estimateEntries(span)));
  }

  /** Reads on through further slots, as long as that is cheaper than to skip their dead keys. */
  async #readUnindexed(): Promise<void> {
    const { dead, engine, liveIndex } = this.#context;
    const { keyspace, toSlot } = this.#range;
    let lastSlot = this.#slot;
    let liveCount = 0;
    let deadCount = 0;
    for (let slot = this.#slot; slot <= toSlot; slot++) {
      const count = engine.countOf(keyspace, slot);
      const isIndexed = liveIndex.spansOf(keyspace, slot) !== undefined;
      if (count !== 0 && !isIndexed) {
        lastSlot = slot;
        liveCount += count;
        deadCount = 0;
      } else deadCount += dead.at({ keyspace, slot })?.index.count || (isIndexed ? Infinity : 0);
      const fillsPortion = this.#prefix === '' && liveCount > this.#entriesLeft;
      if (deadCount >= GAP_KEYS_MIN || fillsPortion) break;
    }
    await this.#readUpTo(lastSlot, this.#entriesLeft);
  }

  async #readUpTo(toSlot: Slot, entriesMax: number): Promise<void> {
    const range = { ...this.#range, fromSlot: this.#slot, toSlot, after: this.#after };
    const limits = { ...this.#limits, entriesMax, bytesMax: this.#bytesLeft };
    const { entries, next } = await scanClientKeys(this.#context.engine, range, limits);
    this.#add(entries);
    if (this.#prefix !== '') this.#entriesLeft -= PREFIX_READ_ENTRIES;
    if (next === undefined) return this.#passSlot(toSlot);
    this.#slot = next.fromSlot;
    this.#after = next.after;
    // The engine has reached another limit, or has passed pages or erased keys.
    if (entries.length < entriesMax) this.#entriesLeft = 0;
  }
}

/** Like Engine.get(), but does not read the rest of a large value. */
async function readPrefix(engine: NodeEngine, at: KeyAt) {
  const key = new KeySpan().of(at);
  const found = new StoredSpan();
  let result = engine.peekPrefix(key, found);
  if (result === 'on-disk') {
    const { promise, resolve } = Promise.withResolvers<void>();
    if (engine.load(key, resolve)) await promise;
    result = engine.peekPrefix(key, found);
  }
  if (result !== 'found') return await engine.get(at);
  return { value: Buffer.from(found.view()), sequence: found.sequence };
}
