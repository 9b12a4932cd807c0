// The part of a node in purge rounds (purge-round.ts), whoever leads them.
//
//   open-purge        The node reports its last dot. Until the watermarks are raised, this process
//                     must go on running and the slots must be in no other round. A token proves
//                     that.
//   raise-watermarks  All primaries are in sync up to the watermarks. They are made durable, and
//                     then deleted and expired keys under them are erased. No other node has to
//                     know, because a tombstone under the watermark and an absent key mean the
//                     same.
//
// Invariants: a watermark is accepted only with a token of this process, so that a directory that
// was emptied or went back in time gets no watermark that it did not earn. Nothing is erased under
// a watermark that is not durable.

import { assert } from '../../base/assert.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { covers } from '../../causality/version-vector.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { Reply } from '../../protocol/messages.ts';
import type {
  OpenPurgeRequest,
  RaiseWatermarksRequest,
  SlotWatermark,
} from '../../protocol/purge-messages.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { Eraser, type PurgeCounters } from './eraser.ts';
import { SweepPace } from './sweep-pace.ts';

/** The request as the leader of a round passes it to itself. The wire has no further field. */
export interface LocalRaiseRequest extends RaiseWatermarksRequest {
  /** No write that the watermarks cover is later. A close bound matters for origin.ts. */
  readonly coveredTime?: HybridTime | undefined;
}

interface OpenRound {
  readonly token: number;
  /** The node number of the leader. */
  readonly leader: number;
  readonly slots: readonly SlotAt[];
  readonly last: Dot;
  /** From this monotonic time on, the rounds of other leaders may take the slots over. */
  readonly untilMs: number;
}

/** How long a round keeps its slots from other leaders, as a multiple of the request timeout. */
const ROUND_REQUESTS = 5;

export class RoundMember {
  readonly counters: PurgeCounters = { watermarksRaised: 0, erased: 0, keysRead: 0 };
  readonly sweeps: SweepPace;
  readonly #context: ReplicationContext;
  readonly #eraser: Eraser;
  /** The round that each slot is in, by keyspace × SLOT_COUNT + slot. */
  readonly #rounds = new Map<number, OpenRound>();
  readonly #byToken = new Map<number, OpenRound>();
  /** The slots whose watermarks are being raised or whose keys are being erased. */
  readonly #busy = new Map<number, Promise<void>>();

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.sweeps = new SweepPace(context);
    this.#eraser = new Eraser(context, this.counters, this.sweeps);
  }

  /**
   * A node that is no primary thereby confirms that it keeps no hinted copies of the slots in its
   * reply. Rejects if this node must continue as a new actor and its disk cannot record that.
   */
  async open(request: OpenPurgeRequest): Promise<Reply> {
    const { actor, clock, dead, hints, random, replica, requestMs, view, watermarks } =
      this.#context;
    const { keyspace, leader } = request;
    replica.learnContext(request.watermark);
    if (actor.isStale) await actor.renewed();
    const last = actor.skipAhead();
    // A transaction whose intent has an earlier dot may still have to write its keys. The round
    // must find them, because it erases the intent.
    const inTurn = replica.slotsInTurn(keyspace).intersection(new Set(request.slots));
    await Promise.all([...inTurn].map((slot) => replica.whenWritten({ keyspace, slot })));
    const own: SlotAt[] = [];
    const confirmed: SlotAt[] = [];
    for (const slot of request.slots) {
      const configured = view.keyspace(keyspace, slot);
      if (view.otherSide(configured, slot) !== undefined) continue;
      if (view.primaries(configured, slot).includes(view.self)) own.push({ keyspace, slot });
      else if (!(await hints.isAny(slot))) confirmed.push({ keyspace, slot });
    }
    if (view.epoch !== request.epoch) return refused('it routes by another topology');
    const nowMs = clock.monotonicMs();
    const slots = this.#available(request, own, nowMs);
    const round = {
      token: random.u32(),
      leader,
      slots,
      last,
      untilMs: nowMs + ROUND_REQUESTS * requestMs,
    };
    this.#enter(round);
    const erasableMs = view.erasableMs();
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
    const opened = { kind: 'purge-opened', token: round.token, last, erasableMs } as const;
    return { ...opened, slots: reported, unindexed, outsiders };
  }

  /** The digest of a damaged slot says nothing of what can be read, and a rebuild comes first. */
  #available({ keyspace, leader }: OpenPurgeRequest, slots: readonly SlotAt[], nowMs: number) {
    const { engine, rebuild } = this.#context;
    const damaged = engine.condition().isDamaged ? engine.damagedSlots(keyspace) : undefined;
    return slots.filter((at) => {
      if (damaged?.has(at.slot) || rebuild.isRebuilding(at) || this.isBusy(at)) return false;
      const round = this.#rounds.get(numberOf(at));
      return round === undefined || round.leader === leader || round.untilMs <= nowMs;
    });
  }

  #enter(round: OpenRound): void {
    const replaced = new Set<OpenRound>();
    for (const at of round.slots) {
      const before = this.#rounds.get(numberOf(at));
      if (before !== undefined) replaced.add(before);
      this.#rounds.set(numberOf(at), round);
    }
    for (const before of replaced) this.#end(before);
    if (round.slots.length > 0) this.#byToken.set(round.token, round);
  }

  /** Returns the slots that were still in the round. */
  #end(round: OpenRound): Set<Slot> {
    this.#byToken.delete(round.token);
    const held = round.slots.filter((at) => this.#rounds.get(numberOf(at)) === round);
    for (const at of held) this.#rounds.delete(numberOf(at));
    return new Set(held.map(({ slot }) => slot));
  }

  /** Whether the last round of the slot is still at work on this node. */
  isBusy(at: SlotAt): boolean {
    return this.#busy.has(numberOf(at));
  }

  /** Whether the slot is in a round that has not stalled. A new round would only end that round. */
  isInRound(at: SlotAt, nowMs: number): boolean {
    return (this.#rounds.get(numberOf(at))?.untilMs ?? 0) > nowMs;
  }

  /** Resolves when this node has erased what the last rounds of these slots allowed. */
  whenErased(keyspace: KeyspaceNumber, slots: readonly SlotWatermark[]): Promise<unknown> {
    const work = slots.map(({ slot }) => this.#busy.get(numberOf({ keyspace, slot })));
    return Promise.all(new Set(work));
  }

  /** Ends all rounds, because the slots may have other primaries from here on. */
  leaveAll(): void {
    this.#rounds.clear();
    this.#byToken.clear();
  }

  /** Ends this node's part in a round of the slot, because its data has been dropped. */
  leave(at: SlotAt): void {
    this.#rounds.delete(numberOf(at));
  }

  /** Resolves when the watermarks are durable, and erases afterwards. Rejects as Engine.write. */
  async raise(request: LocalRaiseRequest): Promise<Reply> {
    const { replica, watermarks } = this.#context;
    const { keyspace, nowMs } = request;
    const round = this.#byToken.get(request.token);
    if (round === undefined) return refused('it is in no such round');
    const held = this.#end(round);
    const slots = request.slots.filter(({ slot }) => held.has(slot));
    for (const watermark of new Set(slots.map((each) => each.watermark))) {
      if (replica.learnContext(watermark)) return refused('its directory went back in time');
      assert(
        covers(watermark, round.last),
        'a watermark covers the dot that its round opened with',
      );
    }
    const raising = watermarks.raise(keyspace, slots, request.coveredTime ?? replica.time);
    const raised = slots.map(({ slot }) => ({ keyspace, slot }));
    const erase = () => this.#eraser.erase(raised, new Set(request.swept), nowMs);
    // The caller learns of a failure to raise the watermarks.
    const work = raising
      .then(erase, () => undefined)
      .finally(() => {
        for (const at of raised) this.#busy.delete(numberOf(at));
      });
    for (const at of raised) this.#busy.set(numberOf(at), work);
    await raising;
    this.counters.watermarksRaised += slots.length;
    return { kind: 'raised' };
  }
}

/** The reply to the rounds of release 967a4e78, which concern a single slot. */
export function refuseSingleSlotRound(): Reply {
  return refused('it purges when all primaries run its release');
}

function refused(why: string): Reply {
  const fix = 'Nothing: another round will follow.';
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix };
}

function numberOf({ keyspace, slot }: SlotAt): number {
  return keyspace * SLOT_COUNT + slot;
}
