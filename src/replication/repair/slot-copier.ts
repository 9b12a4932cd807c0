// Bulk-copies whole slots from other nodes, for a node that has lost its disk or is taking over
// slots. Anti-entropy fetches each key individually, which takes several times as long. An
// anti-entropy comparison always follows the bulk copy and finds concurrent writes and anything
// still missing, so correctness does not depend on the copy succeeding.
//
// While the cluster serves clients, the copier requests little data at a time and pauses most of
// the time. It sends no requests while this node is rejecting client requests, and never exceeds
// the bytes per second that the operator allows. A keyspace that is being gathered for its clients
// is copied without the pauses, because these clients lose more by waiting.

import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { SlotSet, type SlotSpan } from '../../base/slot-set.ts';
import { sleep } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type ClusterView, callPeer } from '../../protocol/cluster-view.ts';
import { BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import type { CopiesReply, CopyRequest } from '../../protocol/messages/messages.ts';
import { KeySpan, type Reader, type ScanRange } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { FastPathCopies } from '../replica/fast-path-copies.ts';
import { countLocalKeys, listUsedSlots } from '../replica/local-keys.ts';
import { mayHavePages } from '../replica/local-pages.ts';
import { PacedWindow } from './paced-window.ts';

/** Maximum size of a response, excluding its last object. */
const RESPONSE_BYTES = 1024 * 1024;
/** Number of entries read from the engine at a time, which takes a fraction of a millisecond. */
const SCAN_ENTRIES = 64;
/**
 * A response ends after this many portions that removed keys have cut short. Otherwise a request
 * would pass over all purged keys of a large slot, and time out.
 */
const SHORT_PORTIONS_MAX = 8;
/** The copier yields to the event loop after this many milliseconds. */
const STEP_MS = { usual: 0.5, gathering: 10 };

/**
 * Number of requests in flight. Each request keeps both the reading node and the writing node busy.
 */
const IN_FLIGHT_WINDOW = { atStart: 1, max: 2 };
/** A response slower than this threshold is treated as a sign of load. */
const SLOW_MS = 50;
/**
 * While the cluster has clients, the copier pauses for this multiple of the time that it spent
 * writing. The pause is shorter if the slots are under-replicated until the copy finishes.
 */
const PAUSE_FACTORS = { usual: 3, urgent: 1 };
/** Length of the pause after a rejection, and while this node is rejecting client requests. */
const PAUSE_MS = 500;
/** Number of consecutive rejections after which the remaining keys are left to anti-entropy. */
const REJECTIONS_MAX = 20;
/**
 * Response timeout as a multiple of the request timeout, because the peer may have to read from
 * disk.
 */
const TIMEOUT_FACTOR = 3;

/** Approximate number of keys per request, which is a few milliseconds of work for each side. */
const KEYS_PER_REQUEST = 1_024;

/** Consecutive slots of one keyspace, to be copied from one node. */
interface CopyTask {
  readonly keyspace: KeyspaceNumber;
  readonly member: MemberIndex;
  readonly fromSlot: Slot;
  /** Last slot of the range (inclusive). */
  readonly toSlot: Slot;
  /** The slot of the last key that was copied. */
  lastSlot?: Slot;
}

export class SlotCopier {
  readonly counters = { slots: 0, keys: 0, bytes: 0 };
  readonly bytesLeft = 0;
  readonly #context: ReplicationContext;
  readonly #bytesPerSecond: number;
  readonly #copies: FastPathCopies;
  readonly #window = new PacedWindow(IN_FLIGHT_WINDOW);
  /** Earliest monotonic time at which the next request may be sent. */
  #nextMs = 0;
  #isClosed = false;

  constructor(context: ReplicationContext, bytesPerSecond = Number.POSITIVE_INFINITY) {
    this.#context = context;
    this.#bytesPerSecond = bytesPerSecond;
    this.#copies = new FastPathCopies(context, context.replica);
  }

  close(): void {
    this.#isClosed = true;
    this.#window.close();
  }

  /**
   * Copies the slots that this node is rebuilding and of which it has less than half the keys.
   * Never rejects.
   */
  async run(): Promise<void> {
    const sources = this.#context.view.keyspaces.flatMap(({ number }) => {
      return [...this.#slotsBySource(number)].map(([member, slots]) => {
        return this.#planTasks(number, member, slots);
      });
    });
    const tasks = await Promise.all(sources);
    // Go round-robin, so that all source nodes are used and no node gets all of its requests at
    // once.
    const turnCount = Math.max(0, ...tasks.map((each) => each.length));
    for (let turn = 0; turn < turnCount; turn++) {
      for (const each of tasks) {
        const task = each[turn];
        if (task === undefined || !this.#isWanted(task)) continue;
        await this.#window.begin(() => this.#copy(task));
      }
    }
    await this.#window.drained();
  }

  /** Maps each source member to the rebuilding slots that are to be copied from it. */
  #slotsBySource(number: KeyspaceNumber): Map<MemberIndex, SlotSet> {
    const { rebuild, view } = this.#context;
    const isSource = (member: MemberIndex) => member !== view.self && view.isAlive(member);
    const sources = new Map<MemberIndex, SlotSet>();
    let left = rebuild.slotsIn(number);
    if (left.size === 0) return sources;
    const candidates = Array.from({ length: view.memberCount }, (_, member) => member).filter(
      isSource,
    );
    const served = candidates.map((member) => {
      return view.slotsWhere((slot) => {
        return view.primaries(view.keyspace(number, slot), slot).includes(member);
      });
    });
    // Each member first gets an equal share if possible. The remaining slots then go to any member
    // that has them.
    for (const share of [Math.ceil(left.size / candidates.length), left.size]) {
      for (const [at, member] of candidates.entries()) {
        const slots = left.intersection(served[at] as SlotSet).first(share);
        if (slots.size > 0) sources.set(member, slots.union(sources.get(member) ?? SlotSet.NONE));
        left = left.without(slots);
      }
    }
    return sources;
  }

  /** Returns the ranges to copy from the member. */
  async #planTasks(
    keyspace: KeyspaceNumber,
    member: MemberIndex,
    slots: SlotSet,
  ): Promise<CopyTask[]> {
    const count = await this.#countKeysOf(member, keyspace, slots);
    if (count === 0) return [];
    const keysEach = count / slots.size;
    const slotsEach = Math.max(1, Math.floor(KEYS_PER_REQUEST / keysEach));
    const isBehind = countLocalKeys(this.#context, keyspace, slots) < count / 2;
    const tasks: CopyTask[] = [];
    for (const span of splitIntoSpans(slots, slotsEach)) {
      const task = { keyspace, member, ...span };
      if (!(await this.#isFilled(task, keysEach, isBehind))) tasks.push(task);
    }
    return tasks;
  }

  /** Returns the number of the member's keys in the slots, or 0 if it does not respond. */
  async #countKeysOf(member: MemberIndex, keyspace: KeyspaceNumber, slots: SlotSet) {
    const { peers, requestMs } = this.#context;
    const request = { kind: 'count-keys', keyspace, slots: slots.toBits() } as const;
    const response = await callPeer(peers, member, request, requestMs);
    return response.kind === 'count' ? response.count : 0;
  }

  /**
   * Whether this node has half of the expected keys. Their number says nothing about collections:
   * the log brings the head of a busy collection at once, but only the pages that change.
   */
  async #isFilled(task: CopyTask, keysEach: number, isBehind: boolean): Promise<boolean> {
    const { clock, engine, view } = this.#context;
    const { keyspace, member, fromSlot, toSlot } = task;
    const used = listUsedSlots(engine, keyspace, task);
    const own = used.reduce((sum, slot) => sum + engine.countOf(keyspace, slot), 0);
    if (own < (keysEach * (toSlot - fromSlot + 1)) / 2) return false;
    // The keys that this node lacks may all have one hash tag, which the average does not show.
    const slots = SlotSet.ALL.within(task);
    if (isBehind && own < (await this.#countKeysOf(member, keyspace, slots)) / 2) return false;
    let steppedMs = clock.monotonicMs();
    for (const slot of used) {
      if (this.#isClosed) break;
      if (engine.countOf(keyspace, slot) === 0) continue;
      if (await mayHavePages(engine, { keyspace, slot }).catch(() => true)) return false;
      if (clock.monotonicMs() - steppedMs < findStepMs(view, keyspace)) continue;
      await new Promise<void>((resolve) => clock.atTickEnd(resolve));
      steppedMs = clock.monotonicMs();
    }
    return true;
  }

  /**
   * Whether all slots of the task are still being rebuilt. A slot that this node gives up in the
   * meantime is dropped, and must stay empty afterwards.
   */
  #isWanted({ keyspace, member, fromSlot, toSlot }: CopyTask): boolean {
    const { rebuild, view } = this.#context;
    if (this.#isClosed || !view.isAlive(member)) return false;
    return rebuild.slotsIn(keyspace).within({ fromSlot, toSlot }).size === toSlot + 1 - fromSlot;
  }

  /** Copies one range of slots. Never rejects. */
  async #copy(task: CopyTask): Promise<void> {
    const { clock, peers, requestMs, view } = this.#context;
    const { keyspace, member, fromSlot, toSlot } = task;
    const request = { kind: 'copy-slots', keyspace, toSlot } as const;
    let from: CopiesReply['next'] = { slot: fromSlot, after: undefined };
    let rejections = 0;
    while (from !== undefined && rejections < REJECTIONS_MAX) {
      await this.#pause();
      if (!this.#isWanted(task)) return;
      const sentMs = clock.monotonicMs();
      const response = await callPeer(
        peers,
        member,
        { ...request, from },
        TIMEOUT_FACTOR * requestMs,
      );
      const receivedMs = clock.monotonicMs();
      const isFast = receivedMs - sentMs < SLOW_MS;
      const kept = response.kind === 'copies' ? await this.#store(response, task) : 'not';
      const isGathering = view.isGatheringForClients(keyspace);
      const givesWay = view.hasClients() && !isGathering;
      this.#window.adapt(kept === 'all' && (isFast || isGathering) && !givesWay);
      const isRefused = response.kind === 'refused' && response.code === 'OVERLOADED';
      // A new task would copy a large slot from its first key again.
      const isInterrupted: boolean = response.kind === 'lost' && from.after !== undefined;
      if (response.kind === 'copies' && kept === 'all') {
        rejections = 0;
        from = response.next;
        // The pause grows with the write time, and so with a slower disk. This node was idle while
        // the source was reading, and the source is idle until the next request.
        const writtenMs = clock.monotonicMs() - receivedMs;
        const rest = givesWay ? PAUSE_FACTORS[this.#isUrgent(task) ? 'urgent' : 'usual'] : 0;
        this.#delay(rest * writtenMs, response.items.length);
      } else if (isRefused || isInterrupted || kept === 'later') {
        rejections += 1;
        this.#delay(PAUSE_MS, 0);
      } else return;
    }
  }

  /** Whether a primary of the slots is down, or is this node, which is missing their data. */
  #isUrgent({ keyspace, fromSlot }: CopyTask): boolean {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(keyspace, fromSlot), fromSlot);
    return primaries.some((member) => member === view.self || !view.isAlive(member));
  }

  /** Delays the next request. */
  #delay(ms: number, bytes: number): void {
    const nowMs = this.#context.clock.monotonicMs();
    const paidMs = Math.max(nowMs, this.#nextMs) + (1_000 * bytes) / this.#bytesPerSecond;
    this.#nextMs = Math.max(paidMs, nowMs + ms);
  }

  async #pause(): Promise<void> {
    const { admission, clock } = this.#context;
    while (!this.#isClosed) {
      const leftMs = admission.isBusy ? PAUSE_MS : this.#nextMs - clock.monotonicMs();
      if (leftMs <= 0) return;
      await sleep(clock, Math.min(leftMs, PAUSE_MS));
    }
  }

  /**
   * Merges the received objects into the local replica. Returns `later` if the engine is
   * overloaded.
   */
  async #store({ items }: CopiesReply, task: CopyTask): Promise<'all' | 'later' | 'not'> {
    const { clock, engine, view } = this.#context;
    const stepMs = findStepMs(view, task.keyspace);
    const reader = new ItemReader(task.keyspace, items);
    const slowMerges: Promise<unknown>[] = [];
    let last = 0;
    let steppedMs = clock.monotonicMs();
    try {
      while (reader.next()) {
        if (task.lastSlot !== reader.key.slot) this.counters.slots += 1;
        task.lastSlot = reader.key.slot;
        const sequence = this.#copies.merge(reader.key, reader.value);
        if (sequence > 0) last = sequence;
        else {
          const merging = this.#merge(reader);
          // The promise is awaited in a later tick. Until then a rejection must not count as
          // unhandled.
          merging.catch(() => undefined);
          slowMerges.push(merging);
        }
        const isFull = slowMerges.length >= SCAN_ENTRIES;
        if (isFull) await Promise.all(slowMerges.splice(0));
        if (!isFull && clock.monotonicMs() - steppedMs < stepMs) continue;
        await new Promise<void>((resolve) => clock.atTickEnd(resolve));
        if (!this.#isWanted(task)) return 'not';
        steppedMs = clock.monotonicMs();
      }
      await Promise.all(slowMerges);
      // Waiting for durability also keeps the copier from outrunning the disk.
      await engine.whenDurable(last);
    } catch (error) {
      // Client requests hit the same disk failure and report it.
      return hasCode(error, 'OVERLOADED') ? 'later' : 'not';
    }
    this.counters.keys += reader.index + 1;
    this.counters.bytes += items.length;
    return 'all';
  }

  /**
   * Merges an object that does not fit the fast path, or of which this node has another version.
   */
  async #merge({ key, value }: ItemReader): Promise<void> {
    const { replica, view } = this.#context;
    const { keyspace, slot } = key;
    const at = { keyspace, slot, key: Buffer.from(key.view()) };
    await replica.merge(view.keyspace(keyspace, slot), at, Buffer.from(value.view()));
  }
}

function findStepMs(view: ClusterView, keyspace: KeyspaceNumber): number {
  return view.isGatheringForClients(keyspace) ? STEP_MS.gathering : STEP_MS.usual;
}

/** Splits slots into spans of at most `slotsMax`. */
function splitIntoSpans(slots: SlotSet, slotsMax: number): SlotSpan[] {
  const pieces: SlotSpan[] = [];
  for (const span of slots.spans()) {
    for (let from: number = span.fromSlot; from <= span.toSlot; from += slotsMax) {
      const toSlot = Math.min(from + slotsMax - 1, span.toSlot) as Slot;
      pieces.push({ fromSlot: from as Slot, toSlot });
    }
  }
  return pieces;
}

/** Handles a `copy-slots` request. Rejects with the errors of Engine.scan. */
export async function handleCopySlots(
  { clock, engine, view }: ReplicationContext,
  { keyspace, from, toSlot }: Omit<CopyRequest, 'kind'>,
  reader: Reader = engine,
): Promise<CopiesReply> {
  const items = new BatchItems();
  const key = new KeySpan();
  const { slot: fromSlot, after } = from;
  let range: ScanRange | undefined = { keyspace, fromSlot, toSlot, ...(after && { after }) };
  let last = 0;
  let steppedMs = clock.monotonicMs();
  let shortPortions = 0;
  while (
    range !== undefined &&
    items.length < RESPONSE_BYTES &&
    shortPortions < SHORT_PORTIONS_MAX
  ) {
    const limits = { entriesMax: SCAN_ENTRIES, bytesMax: RESPONSE_BYTES - items.length };
    const portion = await reader.scan(range, limits);
    for (const entry of portion.entries) {
      const { length } = entry.value;
      const at = items.begin(key.of(entry), length);
      entry.value.copy(items.buffer, at);
      items.end(at, at + length);
      last = Math.max(last, entry.sequence);
    }
    if (portion.entries.length < SCAN_ENTRIES) shortPortions += 1;
    range = portion.next;
    if (clock.monotonicMs() - steppedMs < findStepMs(view, keyspace)) continue;
    await new Promise<void>((resolve) => clock.atTickEnd(resolve));
    steppedMs = clock.monotonicMs();
  }
  if (view.keyspace(keyspace).durability === 'fsync') await engine.whenDurable(last);
  const next = range && { slot: range.fromSlot, after: range.after };
  return { kind: 'copies', items: items.view(), next };
}
