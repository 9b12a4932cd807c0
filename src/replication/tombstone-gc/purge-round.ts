// A purge round raises the purge watermarks (purge-watermarks.ts) of many slots that have the same
// primaries, with a constant number of messages and one sync. Any primary may lead it, and all of
// them must be alive. An unfinished round does no harm: a watermark only says what its own node
// has, whether the others have raised theirs or not.
//
//   1. open     every primary reports its last dot, its clock and its watermarks
//   2. compare  equal digests show that the copies of a slot agree (snapshot-comparison.ts); a slot
//               that differs in two rounds in a row is repaired as in anti-entropy
//   3. raise    in the slots that agree, every primary gets a watermark that covers the dots of 1,
//               and erases the dead keys under it (round-member.ts)
//
// If dead keys have dots of outsiders (fallback coordinators or former primaries), these nodes and
// all fallbacks are opened after 2. The watermark covers their dots too if none of them keeps
// hinted copies of the slot: all primaries have then confirmed every write up to those dots.
//
// Invariant: a watermark is raised only in a slot whose copies were shown to agree by a comparison
// that began after all primaries had answered in 1.
//
// Why this suffices: a write with a dot from before 1 was in the copy of its coordinator when 2
// began, and an acknowledged write of an earlier incarnation was in the copy of some primary. So
// all primaries have it after 2. If a copy no longer had the key, the watermark that this primary
// reported covers the write, because a slot is in one round at a time.

import { assert } from '../../base/assert.ts';
import { fanOut } from '../../base/fan-out.ts';
import type { Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { type Dot, nodeNumberOf } from '../../causality/dot.ts';
import {
  descends,
  EMPTY_VECTOR,
  isAheadOf,
  mergeVectors,
  type VersionVector,
} from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Answer } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { PurgeOpened, SlotWatermark } from '../../protocol/purge-messages.ts';
import { intentKeyOf } from '../leader/intent.ts';
import { leadersOf } from '../leader/reign.ts';
import { SLOTS_TOGETHER } from '../repair/slot-repair.ts';
import {
  SnapshotComparison,
  type SnapshotDependencies,
  syncAll,
} from '../repair/snapshot-comparison.ts';
import { raisedWatermark } from '../replica/purge-watermarks.ts';
import type { LocalRaiseRequest, RoundMember } from './round-member.ts';

export interface RoundTask {
  readonly keyspace: Keyspace;
  readonly slots: readonly Slot[];
  /** The primaries of all these slots in the topology of `epoch`. This node is among them. */
  readonly primaries: readonly MemberIndex[];
  readonly epoch: number;
}

/** Sends a request to any member, including this node. */
export type Ask = (member: MemberIndex, request: Request) => Promise<Answer>;

export interface RoundDependencies extends SnapshotDependencies {
  readonly ask: Ask;
  readonly member: RoundMember;
}

/** Slots with more keys are left to anti-entropy for LARGE_SLOT_MISMATCHES rounds. */
const SMALL_SLOT_KEYS_MAX = 10_000;
const LARGE_SLOT_MISMATCHES = 12;
/** After this time a round repairs no further slots, because the equal slots wait for it. */
const REPAIR_MS_MAX = 1_000;

const TERM_READS_AT_ONCE = 64;

export class PurgeRound {
  readonly #dependencies: RoundDependencies;
  readonly #task: RoundTask;
  /** The replies of the primaries to the latest opening, in their order. */
  #opened: readonly (PurgeOpened | undefined)[] = [];

  constructor(dependencies: RoundDependencies, task: RoundTask) {
    this.#dependencies = dependencies;
    this.#task = task;
  }

  /** Resolves when this node has erased its dead keys. Rejects if the local disk fails. */
  async run(): Promise<void> {
    let decision: Decision = NOTHING;
    try {
      decision = await this.#decide();
    } finally {
      await this.#raise(decision);
    }
  }

  async #decide(): Promise<Decision> {
    const { context, member } = this.#dependencies;
    const termsBefore = await this.#terms(this.#task.slots);
    const opened = await this.#open([...termsBefore.keys()]);
    if (opened === undefined) return NOTHING;
    // The reported dots are not later than this, and step 2 brings this node every earlier write.
    const openedTime = context.replica.time;
    const watermarks = watermarksAfter(opened);
    const termsAfter = await this.#terms([...watermarks.keys()]);
    // All primaries erase the same keys, or else their digests would differ. So a slot that one of
    // them has to scan waits until all of them scan it.
    const unindexed = new Set(opened.flatMap((each) => each.unindexed));
    const open = [...termsAfter.keys()].filter((at) => termsAfter.get(at) === termsBefore.get(at));
    const { number } = this.#task.keyspace;
    const swept = member.sweeps.choose(number, unindexed.intersection(new Set(open)));
    const agreed = await this.#compare(open.filter((at) => swept.has(at) || !unindexed.has(at)));
    const outsiders = await this.#confirmOutsiders(opened, agreed, unionOf(watermarks.values()));
    const slots = [...agreed].map((slot): SlotWatermark => {
      const watermark = watermarks.get(slot);
      assert(watermark !== undefined, 'all primaries have opened a slot before it is compared');
      return { slot, watermark: mergeVectors(watermark, outsiders.get(slot) ?? EMPTY_VECTOR) };
    });
    const nowMs = Math.min(...opened.map(({ erasableMs }) => erasableMs));
    const coveredTime = outsiders.size === 0 ? openedTime : undefined;
    return {
      slots: shareVectors(slots),
      swept: [...swept.intersection(agreed)],
      nowMs,
      coveredTime,
    };
  }

  /** Also releases the slots whose watermarks stay as they are. */
  async #raise(decision: Decision): Promise<void> {
    const { ask, member } = this.#dependencies;
    const { keyspace, primaries } = this.#task;
    const request = { ...decision, kind: 'raise-watermarks', keyspace: keyspace.number } as const;
    await Promise.all(
      this.#opened.map((opened, index) => {
        return opened && ask(primaries[index] as MemberIndex, { ...request, token: opened.token });
      }),
    );
    await member.whenErased(keyspace.number, decision.slots);
  }

  /**
   * The slots in which all primaries of a linearizable keyspace have promised the same term, with
   * that term. From then on nobody names a write of an earlier term. Otherwise the round could miss
   * such a write, and a late copy of it would undo a delete that the round has erased.
   */
  async #terms(slots: readonly Slot[]): Promise<Map<Slot, number>> {
    const { ask, context } = this.#dependencies;
    const { keyspace, primaries } = this.#task;
    const terms = new Map(slots.map((slot) => [slot, 0]));
    if (!keyspace.isLinearizable || slots.length === 0) return terms;
    const bits = SlotSet.of(slots).toBits();
    const request = { kind: 'read-terms', keyspace: keyspace.number, slots: bits } as const;
    const promised: Map<Slot, number>[] = [];
    for (const answer of await Promise.all(primaries.map((member) => ask(member, request)))) {
      if (answer.kind !== 'promises') return new Map();
      promised.push(new Map(answer.terms.map(({ slot, term }) => [slot, term])));
    }
    const unequal: Slot[] = [];
    for (const slot of slots) {
      const [first = 0, ...others] = promised.map((each) => each.get(slot) ?? 0);
      terms.set(slot, first);
      if (others.some((term) => term !== first)) unequal.push(slot);
    }
    for (const slot of unequal) terms.delete(slot);
    // A read brings the term of the leader to all that have missed it.
    await fanOut(unequal, TERM_READS_AT_ONCE, (slot) => {
      const [leader] = leadersOf(context.view, keyspace, slot) as [MemberIndex];
      const key = intentKeyOf(slot);
      return ask(leader, { kind: 'coordinate-get', keyspace: keyspace.number, key });
    });
    return terms;
  }

  /**
   * A primary whose directory went back in time may be behind a watermark that only another primary
   * has. A second opening shows it that watermark, so that it continues as a new actor, later than
   * all watermarks.
   */
  async #open(slots: readonly Slot[]): Promise<readonly PurgeOpened[] | undefined> {
    const { watermarks } = this.#dependencies.context;
    const keyspace = this.#task.keyspace.number;
    let watermark = unionOf(slots.map((slot) => watermarks.watermarkOf({ keyspace, slot })));
    for (let openings = 0; openings < 2 && slots.length > 0; openings++) {
      this.#opened = await this.#openAt(this.#task.primaries, slots, watermark);
      const opened = this.#opened.filter((each) => each !== undefined);
      if (opened.length < this.#opened.length) return undefined;
      watermark = unionOf(opened.flatMap((each) => each.slots.map((slot) => slot.watermark)));
      if (!opened.some(({ last }) => isAheadOf(watermark, last))) return opened;
    }
    return undefined;
  }

  async #openAt(
    members: readonly MemberIndex[],
    slots: readonly Slot[],
    watermark: VersionVector,
  ): Promise<(PurgeOpened | undefined)[]> {
    const { ask, context } = this.#dependencies;
    const { epoch, keyspace } = this.#task;
    const leader = context.view.nodeNumber(context.view.self);
    const round = { keyspace: keyspace.number, leader, epoch };
    const request = { ...round, kind: 'open-purge', slots, watermark } as const;
    const answers = await Promise.all(members.map((member) => ask(member, request)));
    return answers.map((answer) => (answer.kind === 'purge-opened' ? answer : undefined));
  }

  /** The slots whose copies agree. */
  async #compare(slots: readonly Slot[]): Promise<Set<Slot>> {
    const { context, repair } = this.#dependencies;
    const { clock, dead, engine, view } = context;
    const { keyspace, primaries } = this.#task;
    const others = primaries.filter((member) => member !== view.self);
    const agreed = await new SnapshotComparison(this.#dependencies, keyspace, others).run(slots);
    // The first time, hints may still be on their way, and deliver the difference at less cost.
    const differing = slots.filter((slot) => {
      const state = dead.at({ keyspace: keyspace.number, slot });
      if (state === undefined) return false;
      state.mismatches = agreed.has(slot) ? 0 : state.mismatches + 1;
      const isSmall = engine.countOf(keyspace.number, slot) <= SMALL_SLOT_KEYS_MAX;
      return state.mismatches > (isSmall ? 1 : LARGE_SLOT_MISMATCHES);
    });
    const untilMs = clock.monotonicMs() + REPAIR_MS_MAX;
    while (differing.length > 0 && clock.monotonicMs() < untilMs) {
      const synced = await syncAll(others, differing.splice(0, SLOTS_TOGETHER), (member, some) => {
        return repair.run(member, keyspace, some);
      });
      for (const slot of synced) agreed.add(slot);
    }
    return agreed;
  }

  /**
   * The dots of outsiders that the watermarks may cover, by slot. A slot has none if any fallback
   * or outsider is away or still keeps hinted copies of it. An outsider that has left for good
   * writes no more, and the primaries have taken over what it had.
   */
  async #confirmOutsiders(
    opened: readonly PurgeOpened[],
    agreed: ReadonlySet<Slot>,
    watermark: VersionVector,
  ): Promise<Map<Slot, VersionVector>> {
    const { peers, view } = this.#dependencies.context;
    const seen = new Map<Slot, VersionVector>();
    for (const { slot, watermark: dots } of opened.flatMap(({ outsiders }) => outsiders)) {
      if (agreed.has(slot)) seen.set(slot, mergeVectors(seen.get(slot) ?? EMPTY_VECTOR, dots));
    }
    const asked = new Map<Slot, readonly MemberIndex[]>();
    for (const [slot, dots] of seen) {
      const writers = dots.flatMap(({ actor }) => view.memberNumbered(nodeNumberOf(actor)) ?? []);
      const present = writers.filter((member) => view.isPresent(member));
      asked.set(slot, [...view.fallbacks(this.#task.keyspace, slot), ...present]);
    }
    const members = [...new Set([...asked.values()].flat())].filter((member) => {
      const isOutsider = !this.#task.primaries.includes(member);
      return isOutsider && view.isAlive(member) && peers.supports(member, 'group-purge') === true;
    });
    const replies = await this.#openAt(members, [...seen.keys()], watermark);
    const confirmed = new Map<MemberIndex, { last: Dot; slots: ReadonlySet<Slot> }>();
    for (const [index, reply] of replies.entries()) {
      if (reply === undefined || isAheadOf(watermark, reply.last)) continue;
      const slots = new Set(reply.slots.map(({ slot }) => slot));
      confirmed.set(members[index] as MemberIndex, { last: reply.last, slots });
    }
    const covered = new Map<Slot, VersionVector>();
    for (const [slot, dots] of seen) {
      if (!asked.get(slot)?.every((member) => confirmed.get(member)?.slots.has(slot))) continue;
      const closed = dots.flatMap((dot) => {
        const member = view.memberNumbered(nodeNumberOf(dot.actor));
        if (member === undefined) return [];
        const last = view.isPresent(member) ? (confirmed.get(member)?.last as Dot) : dot;
        return [[{ actor: last.actor, counter: last.counter, isClosed: true } as const]];
      });
      covered.set(slot, unionOf(closed));
    }
    return covered;
  }
}

/** What the primaries are told at the end of a round. */
type Decision = Pick<LocalRaiseRequest, 'slots' | 'swept' | 'nowMs' | 'coveredTime'>;

const NOTHING: Decision = { slots: [], swept: [], nowMs: 0 };

/** The next watermarks of the slots that all primaries have opened. */
function watermarksAfter(opened: readonly PurgeOpened[]): Map<Slot, VersionVector> {
  const dots = raisedWatermark(opened.map(({ last }) => ({ last, watermark: EMPTY_VECTOR })));
  let watermarks: Map<Slot, VersionVector> | undefined;
  for (const { slots } of opened) {
    const common = new Map<Slot, VersionVector>();
    for (const { slot, watermark } of slots) {
      const before = watermarks === undefined ? dots : watermarks.get(slot);
      if (before !== undefined) common.set(slot, mergeVectors(before, watermark));
    }
    watermarks = common;
  }
  return watermarks ?? new Map();
}

function unionOf(vectors: Iterable<VersionVector>): VersionVector {
  return [...new Set(vectors)].reduce(mergeVectors, EMPTY_VECTOR);
}

/** Makes equal watermarks the same object, which is sent, encoded and kept in memory once. */
function shareVectors(slots: readonly SlotWatermark[]): SlotWatermark[] {
  const distinct: VersionVector[] = [];
  return slots.map(({ slot, watermark }) => {
    const same = distinct.find((each) => descends(each, watermark) && descends(watermark, each));
    if (same === undefined) distinct.push(watermark);
    return { slot, watermark: same ?? watermark };
  });
}
