// Repairs slots between this node and another member. Keys that differ are found by comparing
// fingerprints; then each side that is missing a write receives the object (object-exchange.ts). In
// a range of many keys, only the buckets that differ are examined. Merging never discards a write,
// so both sides may repair at the same time, and clients may keep writing.
//
// The slots wait in a queue, each with the key up to which it has been compared. One message
// carries the next range (key-ranges.ts) of as many slots as fit, and a slot with further keys
// returns to the queue. With sync points, the ranges have only the keys that have changed since.

import { ByteReader } from '../../../base/bytes.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { sleep } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { ignoreCorruption } from '../../../parts/storage/engine.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import { readVersion } from '../../causality/object-format.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import type { MemberIndex, SlotAt, SlotKey } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ComparedRange, KeyRange, SyncPoint } from '../../protocol/messages/range-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import {
  ALL_BUCKETS,
  bucketDigestsOf,
  type DigestedKey,
  digestOfListed,
  findDifferences,
  fingerprintsOf,
  KEYS_MAX,
  keysInBuckets,
  nameOf,
} from './key-fingerprints.ts';
import { groupsOf, isUpTo, REQUESTER_PORTIONS, readRange } from './key-ranges.ts';
import { isAcrossLink } from './link-copies.ts';
import {
  type ExchangeCounters,
  ObjectExchange,
  type Partner,
  type SlotRepairOutcome,
} from './object-exchange.ts';

/** The part of a slot that is still to be compared: all keys after `after`. */
interface Part {
  readonly slot: Slot;
  readonly after: Buffer | undefined;
  /** Number of consecutive requests for this part that have failed. */
  readonly failures: number;
}

/** The first range of a part, with the keys of this node in the buckets that may differ. */
interface SentRange extends Part, KeyRange {
  readonly buckets: number;
  readonly keys: readonly DigestedKey[];
}

/** Limits a repair to recent changes. Its outcomes then say nothing about the other keys. */
export interface RecentChanges {
  readonly since: ReadonlyMap<Slot, SyncPoint>;
  /** See Differences.unequal. */
  readonly onUnequal: (at: SlotKey) => void;
}

interface Task extends Partner {
  readonly changes: RecentChanges | undefined;
  readonly exchanged: Map<Slot, SlotRepairOutcome>;
  /** Slots that could not be compared completely. */
  readonly incomplete: Set<Slot>;
  readonly queue: Part[];
}

/** Maximum number of slots compared in one message, if they have few keys. */
export const SLOTS_PER_MESSAGE = 16;
/** The same across a link, where each message costs a long round trip. */
const SLOTS_PER_LINK_MESSAGE = 256;

export function countSlotsPerMessage(view: ClusterView, member: MemberIndex): number {
  return isAcrossLink(view, member) ? SLOTS_PER_LINK_MESSAGE : SLOTS_PER_MESSAGE;
}

/** Number of ranges whose buckets are compared concurrently. */
const BUCKETS_CONCURRENCY = 4;

/** Number of unchanged keys that are looked up concurrently. */
const LOOKUP_CONCURRENCY = 16;

/**
 * Up to this number of keys, sending all fingerprints is cheaper than first comparing buckets,
 * which costs another round trip.
 */
const KEYS_WITHOUT_BUCKETS_MAX = 256;

/**
 * A request in the middle of a slot is retried, because the next comparison would begin at the
 * first key again, and on a busy node might never reach the last key.
 */
const RETRIES_MAX = 3;
const RETRY_PAUSE_MS = 200;

/**
 * Window for exchanging keys whose writes were in flight during a comparison. Slower links mean
 * more such keys, so the window must not shrink to a single key.
 */
const IN_FLIGHT_WINDOW = { atStart: 256, min: 128, max: 256 };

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
    changes?: RecentChanges,
  ): Promise<ReadonlyMap<Slot, SlotRepairOutcome>> {
    const exchanged = new Map(slots.map((slot) => [slot, emptyOutcome()]));
    const queue = slots.map((slot) => ({ slot, after: undefined, failures: 0 }));
    const isFar = isAcrossLink(this.#context.view, member);
    const task: Task = {
      changes,
      member,
      isFar,
      keyspace,
      exchanged,
      incomplete: new Set(),
      queue,
    };
    while (task.queue.length > 0 && !this.#window.isClosed) await this.#compareNext(task);
    await (isFar ? this.#exchange.linkWindow : this.#window).drained();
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
      await exchange.begin(
        { member, keyspace, isFar: false },
        difference,
        exchanged.get(slot) as SlotRepairOutcome,
      );
    }
    await window.drained();
    return this.#window.isClosed ? new Map() : exchanged;
  }

  /**
   * Sends one message for the first parts in the queue, and repairs the differences that the
   * response reveals.
   */
  async #compareNext(task: Task): Promise<void> {
    const { peers, requestMs } = this.#context;
    const { changes, member, keyspace, queue } = task;
    const requested = await this.#dequeue(task);
    if (requested.length === 0) return;
    this.#salt = (this.#salt + 1) >>> 0;
    const salt = this.#salt;
    const ranges = requested.map(({ slot, after, last, buckets, keys }) => {
      const changedSince = changes?.since.get(slot)?.peer ?? 0;
      return { slot, after, last, buckets, fingerprints: fingerprintsOf(keys, salt), changedSince };
    });
    const kind = changes === undefined ? 'compare-ranges' : 'compare-changes';
    const request = { kind, keyspace: keyspace.number, salt, ranges } as const;
    const response = await callPeer(peers, member, request, requestMs);
    if (response.kind !== 'ranges' || response.ranges.length === 0) {
      queue.unshift(...requested);
      // A rejection applies only to the first part, because the peer did not examine the later
      // parts.
      await this.#retryOrGiveUp(
        task,
        queue.splice(0, response.kind === 'refused' ? 1 : queue.length),
      );
      return;
    }
    queue.unshift(...requested.slice(response.ranges.length));
    for (const [i, compared] of response.ranges.entries()) {
      const sent = requested[i];
      if (sent !== undefined) await this.#repairRange(task, sent, compared);
    }
  }

  async #retryOrGiveUp({ incomplete, queue }: Task, failed: readonly Part[]): Promise<void> {
    const waiting = queue.length;
    for (const { slot, after, failures } of failed) {
      if (after === undefined || failures === RETRIES_MAX) incomplete.add(slot);
      else queue.push({ slot, after, failures: failures + 1 });
    }
    if (queue.length > waiting) await sleep(this.#context.clock, RETRY_PAUSE_MS);
  }

  /**
   * Removes as many parts from the queue as fit in one message, and reads their first ranges. The
   * result omits the ranges that are unreadable, or whose buckets are equal.
   */
  async #dequeue(task: Task): Promise<SentRange[]> {
    const { changes, keyspace, queue, incomplete } = task;
    const read: Omit<SentRange, 'buckets'>[] = [];
    let keysRead = 0;
    const slotsMax = countSlotsPerMessage(this.#context.view, task.member);
    while (read.length < slotsMax && keysRead < KEYS_MAX) {
      const part = queue.shift();
      if (part === undefined) break;
      const { slot, after, failures } = part;
      const changedSince = changes?.since.get(slot)?.own;
      const rest = { keyspace: keyspace.number, slot, after, last: undefined, changedSince };
      // Corruption in one slot must not stop the repair of other slots.
      const ours = await readRange(this.#context, rest, REQUESTER_PORTIONS).catch(ignoreCorruption);
      if (ours === undefined) {
        incomplete.add(slot);
        continue;
      }
      keysRead += ours.keys.length;
      read.push({ slot, after, last: ours.stoppedAt, failures, keys: ours.keys });
    }
    const narrowed = await fanOut(read, BUCKETS_CONCURRENCY, async (range) => {
      const buckets = await this.#compareBuckets(task, range, range.keys);
      if (buckets === 0) enqueueRest(task, range.slot, range.last);
      return { ...range, buckets, keys: keysInBuckets(range.keys, buckets) };
    });
    return narrowed.filter(({ buckets }) => buckets !== 0);
  }

  /** Returns the buckets of a range that may differ. */
  async #compareBuckets(
    { changes, member, keyspace: { number: keyspace } }: Task,
    range: KeyRange,
    keys: readonly DigestedKey[],
  ): Promise<number> {
    const { peers, requestMs } = this.#context;
    if (changes !== undefined || keys.length <= KEYS_WITHOUT_BUCKETS_MAX) return ALL_BUCKETS;
    const digests = bucketDigestsOf(keys);
    const request = { ...range, kind: 'compare-range-buckets', keyspace, digests } as const;
    const response = await callPeer(peers, member, request, requestMs);
    return response.kind === 'buckets' ? response.differing : ALL_BUCKETS;
  }

  async #repairRange(task: Task, sent: SentRange, compared: ComparedRange): Promise<void> {
    const { digestSeed, replica } = this.#context;
    const { changes, keyspace } = task;
    const at: SlotAt = { keyspace: keyspace.number, slot: sent.slot };
    const unchanged =
      changes && (await this.#readUnchanged(at, sent, compared).catch(ignoreCorruption));
    if (changes !== undefined && unchanged === undefined) {
      task.incomplete.add(sent.slot);
      return;
    }
    const { found, unequal, isComplete } = findDifferences({
      ours: sent.keys.filter(({ key }) => isUpTo(key, compared.stoppedAt)),
      response: compared,
      digestOf: ({ key, version }) => digestOfListed(digestSeed, { ...at, key }, version),
      absent: replica.objectOf(at, undefined),
      unchanged,
    });
    if (!isComplete) task.incomplete.add(sent.slot);
    const slot = task.exchanged.get(sent.slot) as SlotRepairOutcome;
    if (unequal.length > 0) slot.hasUnequalKeys = true;
    for (const key of unequal) changes?.onUnequal({ slot: sent.slot, key });
    for (const difference of found) {
      if (task.isFar && this.#window.isClosed) return;
      await this.#exchange.begin(task, { ...difference, ...at }, slot);
    }
    enqueueRest(task, sent.slot, compared.stoppedAt ?? sent.last);
  }

  /** Returns the local versions of the keys that only the member has listed as changed. */
  async #readUnchanged(at: SlotAt, sent: SentRange, { keys }: ComparedRange) {
    const { budget, engine } = this.#context;
    const versions = new Map<string, ObjectVersion>();
    const listed = new Set(keys.length === 0 ? [] : sent.keys.map(nameOf));
    const unlisted = keys.filter((each) => !listed.has(nameOf(each)));
    for (const group of groupsOf(unlisted, LOOKUP_CONCURRENCY)) {
      await budget.turn('repair');
      const found = await Promise.all(group.map(async ({ key }) => engine.get({ ...at, key })));
      for (const [index, stored] of found.entries()) {
        if (stored !== undefined)
          versions.set(nameOf(group[index]!), readVersion(new ByteReader(stored.value)));
      }
    }
    return versions;
  }
}

/** Queues the keys that follow a range, unless the range ends with its slot. */
function enqueueRest({ queue }: Task, slot: Slot, last: Buffer | undefined): void {
  if (last !== undefined) queue.push({ slot, after: last, failures: 0 });
}

export function emptyOutcome(): SlotRepairOutcome {
  return { keys: 0, bytes: 0, hasAll: true, isInSync: true, hasUnequalKeys: false };
}
