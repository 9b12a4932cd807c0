// The participant side of purges (purge.ts), regardless of which node leads them.
//
//   open-purge        The node reports its last dot. Until the watermarks are raised, this process
//                     must go on running and the slots must be in no other purge. A token proves
//                     that.
//   raise-watermarks  All primaries are in sync up to the watermarks. They are made durable, and
//                     then deleted and expired keys under them are erased. No other node has to
//                     know, because a tombstone under the watermark and an absent key mean the
//                     same.
//
// Invariants: a watermark is accepted only with a token issued by this process, so that an emptied
// or rolled-back data directory never gets a watermark for writes that it is missing. Nothing is
// erased under a watermark that is not durable.

import { assert } from '../../../base/assert.ts';
import { type KeyspaceNumber, type Slot, toSlotIndex } from '../../../base/ids.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { covers } from '../../causality/version-vector.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { Reply } from '../../protocol/messages/messages.ts';
import type {
  OpenPurgeRequest,
  RaiseWatermarksRequest,
  SlotWatermark,
} from '../../protocol/messages/purge-messages.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { Eraser, type PurgeCounters } from './eraser.ts';

/** The fraction of the request timeout for which a purge waits until logged entries are applied. */
const APPLY_WAIT_SHARE = 1 / 4;

/**
 * The raise request that the leader of a purge passes to itself. Its extra field is not sent over
 * the network.
 */
export interface LocalRaiseRequest extends RaiseWatermarksRequest {
  /**
   * An upper bound for the timestamps of all writes that the watermarks cover. origin.ts benefits
   * from a tight bound.
   */
  readonly coveredTime?: HybridTime | undefined;
}

/** What a purge needs from ReplicatedLog. */
export interface LogProgress {
  appliedIn(at: SlotAt): number;
  findOldestRunMs(keyspace: KeyspaceNumber): number;
}

interface OpenPurge {
  readonly token: number;
  /** The node number of the purge's leader. */
  readonly leader: number;
  readonly slots: readonly SlotAt[];
  readonly last: Dot;
  /** From this monotonic time on, the purges of other leaders may take the slots over. */
  readonly untilMs: number;
}

/**
 * Time for which a purge locks its slots against the purges of other leaders, as a multiple of the
 * request timeout.
 */
const PURGE_TIMEOUT_FACTOR = 5;
/** A purge adds no more slots to its sweep once the sweep has this many keys. */
export const SWEEP_KEYS_MAX = 20_000;

export class PurgeMember {
  readonly counters: PurgeCounters = { watermarksRaised: 0, erased: 0, keysRead: 0 };
  readonly #context: ReplicationContext;
  readonly #eraser: Eraser;
  readonly #log: LogProgress;
  /** Maps keyspace × SLOT_COUNT + slot to the purge that the slot is in. */
  readonly #purges = new Map<number, OpenPurge>();
  readonly #byToken = new Map<number, OpenPurge>();
  /** The slots whose watermarks are being raised or whose keys are being erased. */
  readonly #busy = new Map<number, Promise<void>>();

  constructor(context: ReplicationContext, log: LogProgress) {
    this.#context = context;
    this.#log = log;
    this.#eraser = new Eraser(context, this.counters);
  }

  /** Returns the longest prefix of `slots` that one purge may currently sweep. */
  chooseSwept(keyspace: KeyspaceNumber, slots: Iterable<Slot>): Set<Slot> {
    const { budget, engine } = this.#context;
    const chosen = new Set<Slot>();
    if (budget.restMs('key-search') > 0) return chosen;
    let keys = 0;
    for (const slot of slots) {
      if (keys >= SWEEP_KEYS_MAX) break;
      chosen.add(slot);
      keys += engine.countOf(keyspace, slot);
    }
    return chosen;
  }

  /**
   * Handles an open-purge request. For a slot in the response of which this node is not a primary,
   * the response confirms that the node holds no hinted copies. Rejects if this node must become a
   * new actor and cannot record that on disk.
   */
  async open(request: OpenPurgeRequest): Promise<Reply> {
    const { actor, clock, dead, hints, random, replica, requestMs, view, watermarks } =
      this.#context;
    const { keyspace, leader } = request;
    const erasableMs = await this.#findErasableMs(keyspace);
    replica.learnContext(request.watermark);
    if (actor.isStale) await actor.renewed();
    const last = actor.skipAhead();
    const own: SlotAt[] = [];
    const confirmed: SlotAt[] = [];
    for (const slot of request.slots) {
      const configured = view.keyspace(keyspace, slot);
      if (view.otherSide(configured, slot) !== undefined) continue;
      if (view.primaries(configured, slot).includes(view.self)) own.push({ keyspace, slot });
      else if (!(await hints.mayHaveHints(slot))) confirmed.push({ keyspace, slot });
    }
    if (view.epoch !== request.epoch) return refused('the node uses a different topology');
    const nowMs = clock.monotonicMs();
    const slots = this.#available(request, own, nowMs);
    const purge = {
      token: random.u32(),
      leader,
      slots,
      last,
      untilMs: nowMs + PURGE_TIMEOUT_FACTOR * requestMs,
    };
    this.#enter(purge);
    const unindexed: Slot[] = [];
    const outsiders: SlotWatermark[] = [];
    for (const at of slots) {
      const state = dead.at(at);
      if (state === undefined) continue;
      state.triedMs = nowMs;
      if (state.index.unindexedFromMs <= erasableMs) unindexed.push(at.slot);
      if (state.outsiders.length > 0) outsiders.push({ slot: at.slot, watermark: state.outsiders });
    }
    const reported = [...slots, ...confirmed].map((at) => {
      return { slot: at.slot, watermark: watermarks.watermarkOf(at) };
    });
    const opened = { kind: 'purge-opened', token: purge.token, last, erasableMs } as const;
    // All slots of a purge have the same primaries, and therefore the same log.
    const position = slots[0] === undefined ? 0 : this.#log.appliedIn(slots[0]);
    return { ...opened, position, slots: reported, unindexed, outsiders };
  }

  /**
   * Returns the slots that may join a purge. Corrupt slots are excluded because their digests do
   * not reflect what is readable, and slots that are being rebuilt must finish first. An open
   * intent would bring a key back if the dead value that ranks after its write were erased, and so
   * would a load.
   */
  #available({ keyspace, leader }: OpenPurgeRequest, slots: readonly SlotAt[], nowMs: number) {
    const { engine, rebuild, replica } = this.#context;
    if (replica.loads.isHeld(keyspace)) return [];
    const undecided = replica.marks.findSlotsOfLateIntents(keyspace);
    const damaged = engine.condition().isDamaged ? engine.damagedSlots(keyspace) : undefined;
    return slots.filter((at) => {
      if (damaged?.has(at.slot) || rebuild.isRebuilding(at) || this.isBusy(at)) return false;
      if (undecided.has(at.slot)) return false;
      const purge = this.#purges.get(toSlotIndex(at));
      return purge === undefined || purge.leader === leader || purge.untilMs <= nowMs;
    });
  }

  /**
   * Returns the time by which a key must have expired to be erased, or 0 for only tombstones. A
   * command that has found a key alive may extend its life. If the key were erased before that
   * write is applied, a read without the leader would miss a key that then returns.
   */
  async #findErasableMs(keyspace: KeyspaceNumber): Promise<number> {
    const { clock, replica, view } = this.#context;
    const erasableMs = Math.min(view.erasableMs(), this.#log.findOldestRunMs(keyspace));
    // The slots of an old intent join no purge.
    const applying = replica.marks.whenAllApplied(keyspace, { mayMissIntents: true });
    if (applying === undefined) return erasableMs;
    const { promise, resolve } = Promise.withResolvers<number>();
    const timer = clock.after(this.#context.requestMs * APPLY_WAIT_SHARE, () => resolve(0));
    applying.then(
      () => resolve(erasableMs),
      () => resolve(0),
    );
    return await promise.finally(() => timer.cancel());
  }

  #enter(purge: OpenPurge): void {
    const replaced = new Set<OpenPurge>();
    for (const at of purge.slots) {
      const before = this.#purges.get(toSlotIndex(at));
      if (before !== undefined) replaced.add(before);
      this.#purges.set(toSlotIndex(at), purge);
    }
    for (const before of replaced) this.#end(before);
    if (purge.slots.length > 0) this.#byToken.set(purge.token, purge);
  }

  /** Ends a purge, and returns the slots that were still in it. */
  #end(purge: OpenPurge): Set<Slot> {
    this.#byToken.delete(purge.token);
    const held = purge.slots.filter((at) => this.#purges.get(toSlotIndex(at)) === purge);
    for (const at of held) this.#purges.delete(toSlotIndex(at));
    return new Set(held.map(({ slot }) => slot));
  }

  /** Whether this node is still raising the watermark or erasing keys for the slot's last purge. */
  isBusy(at: SlotAt): boolean {
    return this.#busy.has(toSlotIndex(at));
  }

  /**
   * Whether the slot is in a purge that has not stalled. Starting a new purge would only abort that
   * purge.
   */
  isInPurge(at: SlotAt, nowMs: number): boolean {
    return (this.#purges.get(toSlotIndex(at))?.untilMs ?? 0) > nowMs;
  }

  /** Resolves when this node has finished erasing keys for the last purges of these slots. */
  whenErased(keyspace: KeyspaceNumber, slots: readonly SlotWatermark[]): Promise<unknown> {
    const work = slots.map(({ slot }) => this.#busy.get(toSlotIndex({ keyspace, slot })));
    return Promise.all(new Set(work));
  }

  /** Ends all purges, because the slots may have different primaries after a topology change. */
  leaveAll(): void {
    this.#purges.clear();
    this.#byToken.clear();
  }

  /** Ends this node's part in a purge of the slot, because its data has been dropped. */
  leave(at: SlotAt): void {
    this.#purges.delete(toSlotIndex(at));
  }

  /**
   * Raises the watermarks and resolves when they are durable; dead keys are erased afterwards.
   * Rejects with the errors of Engine.write.
   */
  async raise(request: LocalRaiseRequest): Promise<Reply> {
    const { replica, watermarks } = this.#context;
    const { keyspace, nowMs } = request;
    const purge = this.#byToken.get(request.token);
    if (purge === undefined) return refused('the node is not part of this purge');
    const held = this.#end(purge);
    const slots = request.slots.filter(({ slot }) => held.has(slot));
    for (const watermark of new Set(slots.map((each) => each.watermark))) {
      if (replica.learnContext(watermark))
        return refused("the node's data directory was rolled back");
      assert(
        covers(watermark, purge.last),
        'a watermark must cover the dot that its purge opened with',
      );
    }
    const raising = watermarks.raise(keyspace, slots, request.coveredTime ?? replica.time);
    const raised = slots.map(({ slot }) => ({ keyspace, slot }));
    const erase = () => this.#eraser.erase(raised, new Set(request.swept), nowMs);
    // A failure to raise the watermarks is ignored here, because it is reported to the caller
    // below.
    const work = raising
      .then(erase, () => undefined)
      .finally(() => {
        for (const at of raised) this.#busy.delete(toSlotIndex(at));
      });
    for (const at of raised) this.#busy.set(toSlotIndex(at), work);
    await raising;
    this.counters.watermarksRaised += slots.length;
    return { kind: 'raised' };
  }
}

function refused(why: string): Reply {
  const fix = 'No action is needed: another purge will follow.';
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix };
}
