// Lists one result page of the keys that this node stores, in the order of the engine: by slot,
// then by key. The work for a page is bounded, and does not depend on the size of the slot.
//
// The replica applies the filter, so the count is a number of matching keys. The engine returns
// only the keys that have the literal prefix of the pattern. A page ends at the end of a slot if
// it can, because the cursor of that position needs no saved state (saved-cursors.ts).

import { ByteReader } from '../../../base/bytes.ts';
import type { ValueType } from '../../../base/data-types.ts';
import { Glob, literalPrefix } from '../../../base/glob.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { decodeObject, readVersion } from '../../../dynamo/causality/object-format.ts';
import { hasLiveSibling, type ObjectVersion } from '../../../dynamo/causality/siblings.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import { scanClientKeys } from '../../../dynamo/local-data/client-keys.ts';
import type {
  ScanKeysRequest,
  ScannedKey,
  ScannedKeys,
} from '../../../dynamo/protocol/messages/listing-messages.ts';
import { keyAfterPages } from '../../../dynamo/protocol/page-keys.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { scanLiveKeys } from '../../../dynamo/replication/replica/live-index/live-scan.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import type { Entry, ScanPortion, ScanRange } from '../../../parts/storage/engine.ts';
import { startOfSlot } from './key-positions.ts';

/** Limits of one reply, whatever the count, because it must fit into one inter-node frame. */
const COUNT_MAX = 10_000;
const KEY_BYTES_MAX = 1024 * 1024;

/**
 * Listing this many keys costs about as much as the round trips of a page. So a page with fewer
 * keys goes beyond its count: it covers at least SLOTS_MIN slots, and does not end within a slot.
 */
const KEYS_MIN = 100;
const SLOTS_MIN = 64;

/** A page examines about this many entries more than its count, which takes a few milliseconds. */
export const SKIPPED_ENTRIES_MAX = 4_000;
/** Starting a read of the engine costs as much as examining this many entries. */
const SEEK_ENTRIES = 64;
/** Each read of the engine is twice as large as the read before it, within these limits. */
const READ_ENTRIES = { min: 8, max: 512 };
const READ_OPTIONS = { bytesMax: 512 * 1024, isPrefixEnough: true, copiesLazily: true };
/**
 * The live index makes a scan read slot by slot, which is slow if few keys have the prefix. So a
 * page with a prefix uses the index only after it has met this many dead keys.
 */
const DEAD_KEYS_MAX = 64;

/** Rejects if Engine.scan does. */
export async function scanReplica(
  context: ReplicationContext,
  request: ScanKeysRequest,
): Promise<ScannedKeys> {
  const hasDroppedMarks = context.replica.marks.isAnyDropped(request.keyspace);
  const scan = new ReplicaScan(context, request);
  const next = await scan.run();
  const reply = {
    kind: 'scanned-keys',
    entries: scan.entries,
    examined: scan.examined,
    next,
  } as const;
  const listed = { fromSlot: request.from.slot, toSlot: next?.slot ?? request.toSlot };
  const isRebuilding =
    hasDroppedMarks || context.rebuild.slotsIn(request.keyspace).within(listed).size > 0;
  return isRebuilding ? { ...reply, isRebuilding } : reply;
}

class ReplicaScan {
  readonly entries: ScannedKey[] = [];
  examined = 0;
  readonly #context: ReplicationContext;
  readonly #request: ScanKeysRequest;
  readonly #count: number;
  readonly #glob: Glob | undefined;
  readonly #prefix: Buffer;
  readonly #nowMs: number;
  #lastExamined: Entry | undefined;
  #liveKeys = 0;
  #deadKeys = 0;
  #liveKeysInSlot = 0;
  #keyBytes = 0;
  /** Whether the page has used up its work, and reads on only to reach the end of a slot. */
  #isLastRead = false;

  constructor(context: ReplicationContext, request: ScanKeysRequest) {
    this.#context = context;
    this.#request = request;
    this.#count = Math.max(1, Math.min(request.count, COUNT_MAX));
    this.#glob = request.pattern && new Glob(request.pattern);
    this.#prefix = literalPrefix(request.pattern ?? Buffer.alloc(0));
    this.#nowMs = context.view.wallMs();
  }

  /** Fills `entries`, and returns where the next page begins. */
  async run(): Promise<KeyPosition | undefined> {
    const { from, keyspace, toSlot } = this.#request;
    const start = { keyspace, fromSlot: from.slot, toSlot };
    let range: ScanRange | undefined = from.after ? { ...start, after: from.after } : start;
    let entriesMax = Math.min(this.#firstReadEntries(), READ_ENTRIES.max);
    let work = 0;
    const slices = new TimeSlices(this.#context.clock);
    while (range !== undefined) {
      if (this.#isLastRead) return this.#positionAt(range);
      this.#isLastRead = work >= this.#count + SKIPPED_ENTRIES_MAX;
      const { entries, next }: ScanPortion = await this.#read(range, entriesMax);
      for (const entry of entries) {
        const end = this.#findEndBefore(entry);
        if (end !== undefined) return end;
        this.#examine(entry);
      }
      work += SEEK_ENTRIES + entriesMax;
      range = next;
      // After a long skip the next skip is probably near, so a large read would be wasted.
      const skipsPages =
        next?.after?.equals(keyAfterPages(next.fromSlot)) && entries.length <= entriesMax / 4;
      entriesMax = skipsPages ? READ_ENTRIES.min : Math.min(2 * entriesMax, READ_ENTRIES.max);
      const pause = slices.next();
      if (pause !== undefined) await pause;
    }
    return undefined;
  }

  /** Estimates the size of a page without a filter, so that one read of the engine is enough. */
  #firstReadEntries(): number {
    const { from, keyspace, toSlot } = this.#request;
    const lastSlot = Math.min(toSlot, from.slot + SLOTS_MIN - 1);
    let keys = 0;
    for (let slot = from.slot; slot <= lastSlot && keys < KEYS_MIN; slot++) {
      keys += Math.min(KEYS_MIN, this.#context.engine.countOf(keyspace, slot));
    }
    return Math.max(keys, this.#count) + READ_ENTRIES.min;
  }

  #read(range: ScanRange, entriesMax: number): MaybePromise<ScanPortion> {
    const context = this.#context;
    const prefix = this.#prefix;
    if (prefix.length === 0) return scanLiveKeys(context, range, { ...READ_OPTIONS, entriesMax });
    const limits = { ...READ_OPTIONS, entriesMax, prefix };
    if (!context.liveIndex.isUsedFor(range.keyspace) || this.#deadKeys >= DEAD_KEYS_MAX) {
      return scanLiveKeys(context, range, limits);
    }
    const fewEntries = Math.min(entriesMax, 2 * DEAD_KEYS_MAX);
    return scanClientKeys(context.engine, range, { ...limits, entriesMax: fewEntries });
  }

  /** Returns the start of the range, or the start of a slot that has the same matches after it. */
  #positionAt({ fromSlot: slot, toSlot, after }: ScanRange): KeyPosition | undefined {
    const prefix = this.#prefix;
    const order = after?.subarray(0, prefix.length).compare(prefix) ?? 0;
    if (order > 0) return slot < toSlot ? startOfSlot(slot + 1) : undefined;
    return order < 0 && slot > this.#request.from.slot ? startOfSlot(slot) : { slot, after };
  }

  /** Returns the position at which the page ends, if the entry belongs to the next page. */
  #findEndBefore({ slot }: Entry): KeyPosition | undefined {
    const last = this.#lastExamined;
    if (last === undefined) return undefined;
    const hasCount = this.#liveKeys >= this.#count;
    const isFull = this.#keyBytes >= KEY_BYTES_MAX || this.#liveKeys >= COUNT_MAX;
    if (slot === last.slot) {
      const endsInSlot = isFull || (hasCount && this.#liveKeysInSlot >= KEYS_MIN);
      return endsInSlot ? { slot, after: last.key } : undefined;
    }
    const hasMinimum = this.#liveKeys >= KEYS_MIN || slot - this.#request.from.slot >= SLOTS_MIN;
    return isFull || this.#isLastRead || (hasCount && hasMinimum) ? startOfSlot(slot) : undefined;
  }

  #examine(entry: Entry): void {
    const { slot, key, value } = entry;
    if (slot !== this.#lastExamined?.slot) this.#liveKeysInSlot = 0;
    this.#lastExamined = entry;
    this.examined += 1;
    const isMatch = this.#glob?.matches(key) !== false;
    if (!isMatch && this.#prefix.length === 0) return;
    const version = readVersion(new ByteReader(value));
    const isAlive = hasLiveSibling(version, this.#nowMs);
    if (!isAlive) this.#deadKeys += 1;
    if (!isMatch) return;
    const wanted = this.#request.type;
    const type = wanted !== undefined && isAlive ? typeOfCopy(value, version) : undefined;
    if (type !== undefined && type !== wanted) return;
    this.entries.push({ slot, key, version, hasType: type !== undefined });
    this.#keyBytes += key.length;
    if (!isAlive) return;
    this.#liveKeys += 1;
    this.#liveKeysInSlot += 1;
  }
}

/** Returns the type of a live copy, or undefined if only a read can choose among its siblings. */
function typeOfCopy(object: Buffer, { siblings }: ObjectVersion): ValueType | undefined {
  if (siblings.length > 1) return undefined;
  if (!siblings[0]?.isCollection) return 'string';
  // The engine keeps no prefix of a collection, so the object is complete.
  const head = decodeObject(object).siblings[0] as Sibling;
  // A head that was stripped at its expiry seems live again if the clock goes back.
  return head.value.length === 0 ? undefined : typeOfValue(head);
}
