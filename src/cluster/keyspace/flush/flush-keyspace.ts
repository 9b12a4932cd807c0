// Flushes a keyspace: empties it in one step with purge watermarks (purge-watermarks.ts) instead of
// one tombstone per key. Every write that existed when the flush began is declared obsolete, so the
// watermark can be raised without synchronizing first. All members must be alive and respond.
// Otherwise the flush fails, and the keys are deleted one by one.
//
//   1. begin   every member starts to record the slots and keys that are written to
//   2. again   every member reports its last dot; a member that receives a later write records its
//              slot, because all members were recording before any member reported
//      fence   if the keyspace has a log, every member ends all its terms so far
//   3. flush   every member raises the watermarks of all slots and drops the slots, except the
//              recorded slots, in which it keeps the later writes; of a large recorded slot, it
//              drops all but the recorded keys
//
// A write that is concurrent with the flush takes effect entirely before or entirely after it. But
// a member that has not finished step 3 can still derive a write from a value that the flush
// removes, and the watermark would not cover that write. Such a member flushes too, but does not
// confirm, and the flush is repeated. Suspending elections after the fence only makes this rare.
//
// Invariants: nothing is dropped under watermarks that are not durable. A key is dropped only if
// nothing was written to it since the flush began and no write is in progress: a writer that has
// seen the old value would put it back into the counts. A member confirms only if it
// has neither led a term above the fence nor made a derived write of its own.

import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import {
  contextUpTo,
  lastPositionOf,
  positionIn,
  termOf,
} from '../../../dynamo/causality/position.ts';
import {
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import { raisedWatermark } from '../../../dynamo/objects/watermark-rules.ts';
import type { MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type {
  BeginFlushRequest,
  FlushPosition,
  FlushRequest,
  Reply,
  Request,
} from '../../../dynamo/protocol/messages/messages.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { SlotRecord } from '../../../dynamo/replication/replica/written-slots.ts';

const SCAN_LIMITS = { entriesMax: 500, bytesMax: 1024 * 1024 };
/** The keys that survive the drop of a large slot are written again in one batch of this size. */
const KEPT_BYTES_MAX = 8 * 1024 * 1024;
/** Attempts to have all these keys in memory at the same moment. */
const LOADS_MAX = 16;
/** Number of possible tokens: 32 bits without 0, which begins a flush. */
const TOKEN_COUNT = 2 ** 32 - 1;
/** Two passes are enough unless an election was in progress. */
const FENCE_PASSES_MAX = 4;
/** A repeated flush has little left to remove, so it is rarely late again. */
const ATTEMPTS_MAX = 3;
/** A flush has failed if its third step has not arrived after this many request timeouts. */
const OVERDUE_FACTOR = 6;

interface LedTerms {
  /** See ReplicatedLog.lastTermLed(). */
  lastTermLed(keyspace: KeyspaceNumber): number;
}

interface StartedFlush {
  readonly token: number;
  readonly record: SlotRecord;
  /** The monotonic time after which the third step is not expected any more. */
  readonly overdueMs: number;
}

export class FlushMember {
  readonly #context: ReplicationContext;
  /** The latest flush of each keyspace, until its third step. */
  readonly #startedFlushes = new Map<KeyspaceNumber, StartedFlush>();
  /** By keyspace, the monotonic time at which the last third step ended. */
  readonly #endedMs = new Map<KeyspaceNumber, number>();
  /** The flushes that are in their third step. */
  readonly #runningFlushes = new Set<StartedFlush>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** Whether some members may have flushed the keyspace since `sinceMs`, and others not yet. */
  wasActiveSince(keyspace: KeyspaceNumber, sinceMs: number): boolean {
    const isRunning = this.#runningFlushes
      .values()
      .some(({ record }) => record.keyspace === keyspace);
    const overdueMs = this.#startedFlushes.get(keyspace)?.overdueMs ?? Number.NEGATIVE_INFINITY;
    return isRunning || Math.max(overdueMs, this.#endedMs.get(keyspace) ?? overdueMs) >= sinceMs;
  }

  /**
   * Runs the first or second step of a flush. Rejects if this node must continue as a new actor and
   * its disk cannot record that.
   */
  async begin({ keyspace, token }: BeginFlushRequest): Promise<Reply> {
    const { actor, clock, random, replica, requestMs } = this.#context;
    if (actor.isStale) await actor.renewed();
    let begun = this.#startedFlushes.get(keyspace);
    if (token === 0) {
      if (begun !== undefined) replica.writtenSlots.end(begun.record);
      begun = {
        token: 1 + (random.u32() % TOKEN_COUNT),
        record: replica.beginFlush(keyspace),
        overdueMs: clock.monotonicMs() + OVERDUE_FACTOR * requestMs,
      };
      this.#startedFlushes.set(keyspace, begun);
    }
    if (begun === undefined || (token !== 0 && token !== begun.token)) return refused(NOT_BEGUN);
    return { kind: 'position', token: begun.token, last: actor.skipAhead() };
  }

  /**
   * Runs the third step of a flush. Resolves when all changes are durable. Rejects with the errors
   * of Engine.write.
   */
  async flush({ keyspace, token, watermark }: FlushRequest, log: LedTerms): Promise<Reply> {
    const { engine, watermarks, replica } = this.#context;
    const begun = this.#startedFlushes.get(keyspace);
    if (begun?.token !== token) return refused(NOT_BEGUN);
    // Readers have relied on wasActiveSince(), which gives up on an overdue flush.
    if (this.#context.clock.monotonicMs() > begun.overdueMs) return refused(OVERDUE);
    this.#startedFlushes.delete(keyspace);
    this.#runningFlushes.add(begun);
    try {
      await watermarks.raiseKeyspace(keyspace, watermark, replica.time);
      // Later tables are merged with the new watermark.
      await replica.writtenSlots.whenNoTableIsAdded(keyspace);
      const touched = replica.writtenSlots.slotsOf(begun.record);
      const untouched = SlotSet.ALL.without(SlotSet.of(touched));
      const dropped = untouched.size > 0 && replica.slots.drop(keyspace, untouched, 'flush');
      for (const slot of touched) await this.#flushSlot(begun.record, slot);
      if (dropped) await engine.whenDurable(dropped.sequence);
      const hasLed = log.lastTermLed(keyspace) > termOf(positionIn(watermark));
      if (hasLed || begun.record.hasDerivedWrite) return refused(OVERTAKEN);
      return { kind: 'flushed' };
    } finally {
      this.#runningFlushes.delete(begun);
      this.#endedMs.set(keyspace, this.#context.clock.monotonicMs());
      replica.writtenSlots.end(begun.record);
    }
  }

  /** Removes the earlier writes from a slot that may have later writes. */
  async #flushSlot(record: SlotRecord, slot: Slot): Promise<void> {
    const { clock, engine } = this.#context;
    const at = { keyspace: record.keyspace, slot };
    const range = { keyspace: at.keyspace, fromSlot: slot, toSlot: slot };
    let portion = await engine.scan(range, SCAN_LIMITS);
    const kept = portion.next && (await this.#dropUnwrittenKeys(record, slot));
    if (kept !== undefined) return await this.#flushKeys(at, kept);
    for (;;) {
      const keys = portion.entries.map(({ key }) => key);
      await this.#flushKeys(at, keys);
      if (portion.next === undefined) return;
      await sleep(clock, 0);
      portion = await engine.scan(portion.next, SCAN_LIMITS);
    }
  }

  /**
   * Drops a slot, except for its recorded and locked keys, and returns these keys. Returns
   * undefined and drops nothing if they are too many or too large.
   */
  async #dropUnwrittenKeys(record: SlotRecord, slot: Slot): Promise<Buffer[] | undefined> {
    const { engine, replica } = this.#context;
    const { keyspace } = record;
    for (let attempt = 0; attempt < LOADS_MAX; attempt++) {
      // No write may happen between this line and the replacement, so nothing there is awaited.
      const keys = replica.writtenSlots.keysOf(record, slot);
      if (keys === undefined) return undefined;
      const loads: Promise<unknown>[] = [];
      const kept = [];
      let bytes = 0;
      for (const key of keys) {
        const at = { keyspace, slot, key };
        const stored = engine.get(at);
        // If a key stays unreadable, the scan of the slot reports that.
        if (stored instanceof Promise) loads.push(stored.catch(() => undefined));
        if (stored instanceof Promise || stored === undefined) continue;
        const encoded = stored.value;
        bytes += key.length + encoded.length;
        if (bytes > KEPT_BYTES_MAX) return undefined;
        kept.push({ key, encoded });
      }
      if (loads.length > 0) {
        await Promise.all(loads);
        continue;
      }
      await replica.slots.flushAllBut({ keyspace, slot }, kept).durable;
      return keys;
    }
    return undefined;
  }

  /** Erases keys one by one, so that later writes are preserved. */
  async #flushKeys(at: SlotAt, keys: readonly Buffer[]): Promise<void> {
    const { replica, view } = this.#context;
    const keyspace = view.keyspace(at.keyspace);
    const absent = encodeObject(replica.objectOf(at, undefined));
    const erasing = keys.map(async (key) => {
      const merged = await replica.merge(keyspace, { ...at, key }, absent, { source: 'flush' });
      await replica.whenVisible(keyspace, merged);
    });
    await Promise.all(erasing);
  }
}

const NOT_BEGUN = 'another flush has started, or this node has restarted';
const OVERDUE = 'the last step of the flush has arrived too late';
const OVERTAKEN = 'a write during the flush may have carried an old value over';

function refused(why: string): Reply {
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix: 'Retry the flush.' };
}

/**
 * Runs a flush. Returns whether all earlier writes, and all values derived from them, have been
 * durably removed on all members. Never rejects.
 */
export async function flushKeyspace(
  sendRequest: SendRequest,
  members: readonly MemberIndex[],
  keyspace: KeyspaceNumber,
  /** Covers all writes of members that have left permanently. */
  former: VersionVector,
): Promise<boolean> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const outcome = await attemptFlush(sendRequest, members, keyspace, former);
    if (outcome !== 'refused') return outcome === 'flushed';
  }
  return false;
}

/** `refused` means that all members have responded to the last step, but not all have confirmed. */
async function attemptFlush(
  sendRequest: SendRequest,
  members: readonly MemberIndex[],
  keyspace: KeyspaceNumber,
  former: VersionVector,
): Promise<'flushed' | 'refused' | 'failed'> {
  const begun = await collectPositions(sendRequest, members, () => ({
    kind: 'begin-flush',
    keyspace,
    token: 0,
  }));
  if (begun === undefined) return 'failed';
  const token = (index: number) => (begun[index] as FlushPosition).token;
  const reached = await collectPositions(sendRequest, members, (index) => {
    return { kind: 'begin-flush', keyspace, token: token(index) };
  });
  if (reached === undefined) return 'failed';
  const logged = await fenceLog(sendRequest, members, keyspace);
  if (logged === undefined) return 'failed';
  const positioned = reached.map(({ last }) => ({ last, watermark: logged }));
  const watermark = mergeVectors(raisedWatermark(positioned), former);
  const responses = await Promise.all(
    members.map((member, index) => {
      return sendRequest(member, { kind: 'flush', keyspace, token: token(index), watermark });
    }),
  );
  const unconfirmed = responses.filter(({ kind }) => kind !== 'flushed');
  if (unconfirmed.length === 0) return 'flushed';
  return unconfirmed.every(({ kind }) => kind === 'refused') ? 'refused' : 'failed';
}

/**
 * Returns a context that covers all logged writes of the keyspace and no future ones, or undefined
 * if a member does not respond. The groups have different positions, so all continue in a later
 * term.
 */
async function fenceLog(
  sendRequest: SendRequest,
  members: readonly MemberIndex[],
  keyspace: KeyspaceNumber,
): Promise<VersionVector | undefined> {
  const fence = async (term: number) => {
    const request = { kind: 'log-fence', keyspace, term } as const;
    const answers = await Promise.all(members.map((member) => sendRequest(member, request)));
    const terms = answers.flatMap((each) => (each.kind === 'log-fenced' ? [each.term] : []));
    return terms.length < answers.length ? undefined : Math.max(...terms);
  };
  // A leader of a later term could carry an old value over, so the fence must reach the last term.
  for (let pass = 0, fenced = 0; pass < FENCE_PASSES_MAX; pass++) {
    const term = await fence(fenced);
    if (term === undefined) return undefined;
    if (term === 0) return EMPTY_VECTOR;
    if (term <= fenced) return contextUpTo(lastPositionOf(fenced));
    fenced = term;
  }
  return undefined;
}

/** Returns the last dot of each member, or undefined if any member does not respond. */
async function collectPositions(
  sendRequest: SendRequest,
  members: readonly MemberIndex[],
  requestOf: (index: number) => Request,
): Promise<readonly FlushPosition[] | undefined> {
  const responses = await Promise.all(
    members.map((member, index) => sendRequest(member, requestOf(index))),
  );
  const found = responses.filter((response) => response.kind === 'position');
  return found.length < responses.length ? undefined : found;
}
