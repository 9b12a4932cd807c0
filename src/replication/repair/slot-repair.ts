// Repairs slots between this node and another member. Keys that differ are found by comparing
// fingerprints; then each side that is missing a write receives the object and merges it. In a slot
// with many keys, only the hash buckets that differ are examined. Merging never discards a write,
// so both sides may repair at the same time, and clients may keep writing.
//
// The hash ranges to compare wait in a queue. One message carries as many ranges as fit, and any
// range that the response does not cover returns to the queue.

import { fanOut } from '../../base/fan-out.ts';
import type { Slot } from '../../base/ids.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { descends } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/cluster-view.ts';
import { BUCKET_COUNT, BUCKET_HASHES, digestOf } from '../../protocol/hash-tree.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ComparedPart, HashRange } from '../../protocol/messages.ts';
import type { SlotKey } from '../../protocol/purge-messages.ts';
import { isCorruption } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { mayHavePages } from '../replica/local-pages.ts';
import {
  bucketDigests,
  type DigestedKey,
  findDifferences,
  fingerprintsOf,
  KEYS_MAX,
  type KeyDifference,
  readSlotKeys,
} from './key-fingerprints.ts';
import { PacedWindow } from './paced-window.ts';

/** A hash range of a slot that is still to be compared. */
interface Part extends HashRange {
  readonly slot: Slot;
}

/** A hash range whose fingerprints were sent, up to `toHash` (inclusive). */
interface SentPart {
  readonly part: Part;
  /** The keys of this node up to `toHash`. */
  readonly keys: readonly DigestedKey[];
  readonly toHash: number;
}

interface Task {
  readonly member: MemberIndex;
  readonly keyspace: Keyspace;
  readonly exchanged: Map<Slot, SlotRepairOutcome>;
  /** Slots that could not be compared completely. */
  readonly incomplete: Set<Slot>;
  readonly queue: Part[];
}

/** Maximum number of slots compared in one message, if they have few keys. */
export const SLOTS_PER_MESSAGE = 16;

/** Number of slots whose buckets are compared concurrently. */
const SLOT_CONCURRENCY = 4;

/**
 * Up to this number of keys, sending all fingerprints is cheaper than first comparing buckets,
 * which costs another round trip.
 */
const KEYS_WITHOUT_BUCKETS_MAX = 256;

/**
 * If more buckets than this differ, the whole slot is compared, because each separate bucket
 * comparison reads the slot again.
 */
const SEPARATE_BUCKETS_MAX = 4;

/**
 * Window for exchanging keys whose writes were in flight during a comparison. Slower links mean
 * more such keys, so the window must not shrink to a single key.
 */
const IN_FLIGHT_WINDOW = { atStart: 256, min: 128, max: 256 };

const ALL_HASHES: HashRange = { fromHash: 0, toHash: 2 ** 32 - 1 };

export class SlotRepair {
  readonly #context: ReplicationContext;
  readonly #window: PacedWindow;
  readonly #exchange: ObjectExchange;
  /** Varies the fingerprints, so that two keys which collide once do not collide every time. */
  #salt = 0;

  constructor(context: ReplicationContext, window: PacedWindow) {
    this.#context = context;
    this.#window = window;
    this.#exchange = new ObjectExchange(context, window);
  }

  get counters(): ExchangeCounters {
    return this.#exchange.counters;
  }

  /**
   * Returns the outcome for each slot, except for slots that could not be compared completely
   * because the peer did not respond or a copy is corrupt. Rejects on any other local disk failure.
   */
  async run(
    member: MemberIndex,
    keyspace: Keyspace,
    slots: readonly Slot[],
  ): Promise<ReadonlyMap<Slot, SlotRepairOutcome>> {
    const exchanged = new Map(slots.map((slot) => [slot, emptyOutcome()]));
    const task: Task = { member, keyspace, exchanged, incomplete: new Set(), queue: [] };
    await fanOut(slots, SLOT_CONCURRENCY, (slot) => this.#enqueue(task, slot));
    while (task.queue.length > 0) await this.#compareNext(task);
    await this.#window.drained();
    for (const slot of task.incomplete) exchanged.delete(slot);
    return this.#window.isClosed ? new Map() : exchanged;
  }

  /**
   * Sends these keys to the member, and fetches the keys for which the member has newer writes.
   * Returns the outcome for each of their slots. Never rejects.
   */
  async exchange(
    member: MemberIndex,
    keyspace: Keyspace,
    keys: readonly SlotKey[],
  ): Promise<ReadonlyMap<Slot, SlotRepairOutcome>> {
    const exchanged = new Map(keys.map(({ slot }) => [slot, emptyOutcome()]));
    const window = new PacedWindow(IN_FLIGHT_WINDOW);
    const exchange = new ObjectExchange(this.#context, window);
    for (const { slot, key } of keys) {
      if (this.#window.isClosed) break;
      const difference = {
        keyspace: keyspace.number,
        slot,
        key,
        missingLocally: false,
        missingRemotely: true,
      };
      await exchange.begin(member, keyspace, difference, exchanged.get(slot) as SlotRepairOutcome);
    }
    await window.drained();
    return this.#window.isClosed ? new Map() : exchanged;
  }

  /** Queues the whole slot, or only its buckets that differ. */
  async #enqueue({ member, keyspace, queue, incomplete }: Task, slot: Slot): Promise<void> {
    const { engine, peers, requestMs, digestSeed } = this.#context;
    const { number } = keyspace;
    const isSmall = engine.countOf(number, slot) <= KEYS_WITHOUT_BUCKETS_MAX;
    // The buckets of a large collection could not be read within the time of a request.
    if (isSmall || (await unlessCorrupt(mayHavePages(engine, { keyspace: number, slot })))) {
      queue.push({ slot, ...ALL_HASHES });
      return;
    }
    const buckets = await unlessCorrupt(bucketDigests(engine, digestSeed, number, slot));
    if (buckets === undefined) {
      incomplete.add(slot);
      return;
    }
    const request = { kind: 'compare-buckets', keyspace: number, slot, buckets } as const;
    const response = await callPeer(peers, member, request, requestMs);
    if (response.kind !== 'buckets') incomplete.add(slot);
    else for (const range of bucketRanges(response.differing)) queue.push({ slot, ...range });
  }

  /**
   * Sends one message for the first parts in the queue, and repairs the differences that the
   * response reveals.
   */
  async #compareNext(task: Task): Promise<void> {
    const { peers, requestMs } = this.#context;
    const { member, keyspace, queue } = task;
    const requested = await this.#dequeue(task);
    if (requested.length === 0) return;
    this.#salt = (this.#salt + 1) >>> 0;
    const salt = this.#salt;
    const parts = requested.map(({ part, keys, toHash }) => {
      return {
        slot: part.slot,
        fromHash: part.fromHash,
        toHash,
        fingerprints: fingerprintsOf(keys, salt),
      };
    });
    const request = { kind: 'compare-keys', keyspace: keyspace.number, salt, parts } as const;
    const response = await callPeer(peers, member, request, requestMs);
    if (response.kind !== 'keys' || response.parts.length === 0) {
      // A rejection applies only to the first part, because the peer did not examine the later
      // parts.
      const open = [...requested.map(({ part }) => part), ...queue.splice(0)];
      const dropped = response.kind === 'refused' ? open.splice(0, 1) : open.splice(0);
      for (const { slot } of dropped) task.incomplete.add(slot);
      queue.push(...open);
      return;
    }
    queue.unshift(...requested.slice(response.parts.length).map(({ part }) => part));
    for (const [i, compared] of response.parts.entries()) {
      const sent = requested[i];
      if (sent !== undefined) await this.#repairPart(task, sent, compared);
    }
  }

  /**
   * Removes as many parts from the queue as fit in one message, and reads their keys. The result is
   * empty only if none of the parts can be read.
   */
  async #dequeue({ keyspace, queue, incomplete }: Task): Promise<SentPart[]> {
    const requested: SentPart[] = [];
    let keys = 0;
    while (requested.length < SLOTS_PER_MESSAGE && keys < KEYS_MAX) {
      const part = queue.shift();
      if (part === undefined) break;
      const at = { keyspace: keyspace.number, slot: part.slot };
      const ours = await unlessCorrupt(readSlotKeys(this.#context, at, part));
      if (ours === undefined) incomplete.add(part.slot);
      else requested.push({ part, ...ours });
      keys += ours?.keys.length ?? 0;
    }
    return requested;
  }

  async #repairPart(
    task: Task,
    { part, keys, toHash }: SentPart,
    compared: ComparedPart,
  ): Promise<void> {
    const { digestSeed, replica } = this.#context;
    const { member, keyspace } = task;
    const at: SlotAt = { keyspace: keyspace.number, slot: part.slot };
    const end = Math.min(compared.toHash, toHash);
    const { found, isComplete } = findDifferences({
      ours: keys.filter(({ hash }) => hash <= end),
      response: compared,
      digestOf: ({ key, version }) => digestOf(digestSeed, { ...at, key }, version.context),
      absent: replica.objectOf(at, undefined),
    });
    if (!isComplete || end < part.fromHash) task.incomplete.add(part.slot);
    for (const difference of found) {
      const slot = task.exchanged.get(part.slot) as SlotRepairOutcome;
      await this.#exchange.begin(member, keyspace, { ...difference, ...at }, slot);
    }
    const isOpen = end >= part.fromHash && end < part.toHash;
    if (isOpen) task.queue.push({ ...part, fromHash: end + 1 });
  }
}

/**
 * Resolves with undefined if the data is corrupt, because corruption in one slot must not stop the
 * repair of other slots.
 */
async function unlessCorrupt<T>(reading: Promise<T>): Promise<T | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return undefined;
  }
}

function emptyOutcome(): SlotRepairOutcome {
  return { keys: 0, bytes: 0, hasAll: true, isInSync: true };
}

/** The hash ranges of the buckets that differ, or the whole slot if there are many of them. */
function bucketRanges(differing: number): HashRange[] {
  const buckets = Array.from({ length: BUCKET_COUNT }, (_, bucket) => bucket);
  const indexes = buckets.filter((bucket) => ((differing >>> bucket) & 1) === 1);
  if (indexes.length > SEPARATE_BUCKETS_MAX) return [ALL_HASHES];
  return indexes.map((index) => {
    const fromHash = index * BUCKET_HASHES;
    return { fromHash, toHash: fromHash + BUCKET_HASHES - 1 };
  });
}

export interface ExchangeCounters {
  /** Number of objects sent because the peer was missing writes. */
  keysSent: number;
  /** Number of objects fetched because this node was missing writes. */
  keysFetched: number;
}

/** Outcome of the repair of one slot. */
export interface SlotRepairOutcome {
  /** Number of keys that differed. */
  keys: number;
  /** Size of the objects sent and fetched. */
  bytes: number;
  /** Whether this node has every write that the peer had in the slot. */
  hasAll: boolean;
  /** Whether both sides have every write of the other. */
  isInSync: boolean;
}

/** A response slower than this threshold is treated as a sign of load and shrinks the window. */
const SLOW_MS = 50;

/**
 * Repairs one key between this node and another member: each side that is missing a write receives
 * the other side's object and merges it. A `PacedWindow` bounds the number of exchanges in flight.
 */
class ObjectExchange {
  readonly counters: ExchangeCounters = { keysSent: 0, keysFetched: 0 };
  readonly #context: ReplicationContext;
  readonly #window: PacedWindow;

  constructor(context: ReplicationContext, window: PacedWindow) {
    this.#context = context;
    this.#window = window;
  }

  /**
   * Resolves when the exchange has started. `slot` holds the outcome once the window is drained.
   */
  async begin(
    member: MemberIndex,
    keyspace: Keyspace,
    difference: KeyDifference & SlotAt,
    slot: SlotRepairOutcome,
  ): Promise<void> {
    slot.keys += 1;
    if (difference.missingLocally) {
      await this.#window.begin(() => this.#fetch(member, keyspace, difference, slot));
    }
    if (difference.missingRemotely) {
      await this.#window.begin(() => this.#send(member, keyspace, difference, slot));
    }
  }

  /**
   * Fetches and merges the member's object. Never rejects, because the next comparison finds
   * whatever failed here.
   */
  async #fetch(
    member: MemberIndex,
    keyspace: Keyspace,
    { slot, key }: KeyAt,
    exchanged: SlotRepairOutcome,
  ): Promise<void> {
    const { peers, requestMs } = this.#context;
    const at = { keyspace: keyspace.number, slot, key };
    const response = await callPeer(peers, member, { ...at, kind: 'read-object' }, requestMs);
    const isThere = response.kind === 'object' && response.object !== undefined;
    this.#window.adapt(isThere);
    const object = isThere ? (response.object as Buffer) : undefined;
    if (object !== undefined && (await this.#merge(keyspace, at, object))) {
      exchanged.bytes += object.length;
      return;
    }
    exchanged.hasAll = false;
    exchanged.isInSync = false;
  }

  async #merge(keyspace: Keyspace, at: KeyAt, object: Buffer): Promise<boolean> {
    try {
      await this.#context.replica.merge(keyspace, at, object);
      this.counters.keysFetched += 1;
      return true;
    } catch {
      this.#window.adapt(false);
      return false;
    }
  }

  /**
   * Sends the local object to the member. Never rejects, because the next comparison finds whatever
   * failed here.
   */
  async #send(
    member: MemberIndex,
    keyspace: Keyspace,
    difference: KeyDifference & SlotAt,
    exchanged: SlotRepairOutcome,
  ): Promise<void> {
    const { clock, peers, replica, requestMs } = this.#context;
    const { slot, key, missingLocally } = difference;
    const at = { keyspace: keyspace.number, slot, key };
    try {
      const sent = replica.objectOf(at, await replica.read(keyspace, at));
      const object = encodeObject(sent);
      const fromMs = clock.monotonicMs();
      const request = { ...at, kind: 'store-copy', object } as const;
      const response = await callPeer(peers, member, request, requestMs);
      const isStored = response.kind === 'stored';
      this.#window.adapt(isStored && clock.monotonicMs() - fromMs < SLOW_MS);
      if (!isStored) exchanged.isInSync = false;
      else this.counters.keysSent += 1;
      exchanged.bytes += object.length;
      // A key that the peer did not list may be absent because its tombstone was purged.
      const isOutdated = isStored && !missingLocally && !descends(sent.context, response.context);
      if (isOutdated) await this.#fetch(member, keyspace, at, exchanged);
    } catch {
      exchanged.isInSync = false;
      this.#window.adapt(false);
    }
  }
}
