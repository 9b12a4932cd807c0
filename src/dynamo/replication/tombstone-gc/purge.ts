// A purge raises the purge watermarks (purge-watermarks.ts) of many slots that have the same
// primaries, with a constant number of messages and one sync. Any primary may lead the purge, and
// all primaries must be alive. An unfinished purge is harmless, because a watermark only describes
// the data of its own node, whether or not the other nodes have raised theirs.
//
//   1. open     every primary reports its last dot, its clock and its watermarks
//      survey   the slots in which fallbacks may hold writes are left out (fallback-survey.ts)
//   2. compare  equal digests show that the copies of a slot agree (baseline-comparison.ts); a slot
//               that differs in two purges in a row is repaired as in anti-entropy
//   3. raise    in the slots that agree, every primary gets a watermark that covers the dots of 1,
//               and erases the dead keys under it (purge-member.ts)
//
// If dead keys have dots of outsiders (fallback coordinators or former primaries), the purge also
// opens on those nodes and on all fallbacks after step 2. The watermark also covers their dots if
// none of them holds hinted copies of the slot, because all primaries have then confirmed every
// write up to those dots.
//
// Invariant: a slot's watermark is raised only if its replicas were found equal by a comparison
// that began after all primaries had responded in step 1.
//
// This is sufficient because a write with a dot from before step 1 was in its coordinator's copy
// when step 2 began, and an acknowledged write of an earlier incarnation was in some primary's
// copy. So all primaries have the write after step 2. If a copy no longer had the key, the
// watermark that its primary reported covers the write, because a slot is in only one purge at a
// time.
//
// The watermark also covers the log up to the highest position that a primary has applied or
// skipped, because some primary has then applied every entry up to it. It must not cover a position
// that is only logged: that write would be taken for obsolete when it is applied.

import { assert } from '../../../base/assert.ts';
import type { Slot } from '../../../base/ids.ts';
import { type Dot, nodeNumberOf } from '../../causality/dot.ts';
import { contextUpTo } from '../../causality/position.ts';
import {
  descends,
  EMPTY_VECTOR,
  isAheadOf,
  mergeVectors,
  type VersionVector,
} from '../../causality/version-vector.ts';
import { isLargeSlot } from '../../local-data/page-counts.ts';
import { raisedWatermark } from '../../objects/watermark-rules.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { localFirst } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { PurgeOpened, SlotWatermark } from '../../protocol/messages/purge-messages.ts';
import type { SendRequest } from '../../protocol/peers.ts';
import {
  BaselineComparison,
  type BaselineDependencies,
  syncAll,
} from '../repair/baseline-comparison.ts';
import { IncrementalRepair } from '../repair/incremental-repair.ts';
import { isAcrossLink } from '../repair/link-copies.ts';
import type { LinkTurns } from '../repair/link-turns.ts';
import { SLOTS_PER_MESSAGE } from '../repair/slot-repair.ts';
import type { DeadSlot } from '../replica/expiry/dead-slots.ts';
import { FallbackSurvey } from './fallback-survey.ts';
import type { LocalRaiseRequest, PurgeMember } from './purge-member.ts';

export interface PurgeTask {
  readonly keyspace: Keyspace;
  readonly slots: readonly Slot[];
  /** The primaries of all these slots in the topology of `epoch`. This node is among them. */
  readonly primaries: readonly MemberIndex[];
  readonly epoch: number;
}

export interface PurgeDependencies extends BaselineDependencies {
  readonly sendRequest: SendRequest;
  readonly member: PurgeMember;
  readonly turns: LinkTurns;
}

/** Slots with more keys than this are left to anti-entropy for LARGE_SLOT_MISMATCHES purges. */
const SMALL_SLOT_KEYS_MAX = 10_000;
const LARGE_SLOT_MISMATCHES = 12;
/**
 * Time limit for repairs within a purge, because the slots that are already in sync wait for the
 * repairs.
 */
const REPAIR_MS_MAX = 1_000;

export class Purge {
  readonly #dependencies: PurgeDependencies;
  readonly #task: PurgeTask;
  /** The responses to the latest open-purge request, in the order of the primaries. */
  #opened: readonly (PurgeOpened | undefined)[] = [];

  constructor(dependencies: PurgeDependencies, task: PurgeTask) {
    this.#dependencies = dependencies;
    this.#task = task;
  }

  /**
   * Runs the purge. Resolves when this node has erased its dead keys. Rejects if the local
   * disk fails.
   */
  async run(): Promise<void> {
    let decision: Decision = EMPTY_DECISION;
    try {
      decision = await this.#decide();
    } finally {
      await this.#raise(decision);
    }
  }

  async #decide(): Promise<Decision> {
    const { context, member } = this.#dependencies;
    const opened = await this.#open(this.#task.slots);
    if (opened === undefined) return EMPTY_DECISION;
    // No reported dot is later than this time, and step 2 gives this node every earlier write.
    const openedTime = context.replica.time;
    const watermarks = watermarksAfter(opened);
    // All primaries must erase the same keys, or their digests would differ. So if any primary has
    // to scan a slot, the slot waits until all primaries scan it.
    const unindexed = new Set(opened.flatMap((each) => each.unindexed));
    const open = await this.#surveyFallbacks([...watermarks.keys()]);
    const { number } = this.#task.keyspace;
    const swept = member.chooseSwept(number, unindexed.intersection(new Set(open)));
    const agreed = await this.#compare(open.filter((at) => swept.has(at) || !unindexed.has(at)));
    const outsiders = await this.#confirmOutsiders(opened, agreed, unionOf(watermarks.values()));
    const slots = [...agreed].map((slot): SlotWatermark => {
      const watermark = watermarks.get(slot);
      assert(watermark !== undefined, 'all primaries must open a slot before it is compared');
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

  /**
   * Sends the new watermarks to the primaries. This also releases the slots whose watermarks are
   * unchanged.
   */
  async #raise(decision: Decision): Promise<void> {
    const { sendRequest, member } = this.#dependencies;
    const { keyspace, primaries } = this.#task;
    const request = { ...decision, kind: 'raise-watermarks', keyspace: keyspace.number } as const;
    await Promise.all(
      this.#opened.map((opened, index) => {
        return (
          opened &&
          sendRequest(primaries[index] as MemberIndex, { ...request, token: opened.token })
        );
      }),
    );
    await member.whenErased(keyspace.number, decision.slots);
  }

  /**
   * Opens the purge on all primaries. A primary whose data directory was rolled back may be behind
   * a watermark that only another primary has. A second open-purge request shows it that watermark,
   * so that it continues as a new actor that is later than all watermarks.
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
    const { sendRequest, context } = this.#dependencies;
    const { epoch, keyspace } = this.#task;
    const leader = context.view.nodeNumber(context.view.self);
    const common = { keyspace: keyspace.number, leader, epoch };
    const request = { ...common, kind: 'open-purge', slots, watermark } as const;
    const responses = await Promise.all(members.map((member) => sendRequest(member, request)));
    return responses.map((response) => (response.kind === 'purge-opened' ? response : undefined));
  }

  /**
   * Returns the slots that are not in doubt. The survey follows step 1, so it meets each write that
   * was acknowledged before a covered delete. It precedes step 2, which meets the delivered hints.
   */
  async #surveyFallbacks(slots: readonly Slot[]): Promise<Slot[]> {
    const { view } = this.#dependencies.context;
    const survey = new FallbackSurvey(view, this.#task.keyspace, async (member, asked) => {
      const [reply] = await this.#openAt([member], asked, EMPTY_VECTOR);
      return reply?.slots.map(({ slot }) => slot) ?? [];
    });
    const inDoubt = await survey.findSlotsInDoubt(slots);
    return slots.filter((slot) => !inDoubt.has(slot));
  }

  /** Compares the replicas, repairing some slots, and returns the slots that are in sync. */
  async #compare(slots: readonly Slot[]): Promise<Set<Slot>> {
    const { context, repair, turns } = this.#dependencies;
    const { clock, dead, view } = context;
    const { keyspace, primaries } = this.#task;
    const others = primaries.filter((member) => member !== view.self);
    const agreed = await new BaselineComparison(this.#dependencies, keyspace, others).run(slots);
    // A first mismatch is not repaired, because hints may still be in flight and deliver the
    // difference more cheaply.
    const differing: DeadSlot[] = [];
    for (const slot of slots) {
      const state = dead.at({ keyspace: keyspace.number, slot });
      if (state === undefined) continue;
      state.mismatches = agreed.has(slot) ? 0 : state.mismatches + 1;
      if (state.mismatches > 1) differing.push(state);
    }
    const needsTurn = differing.length > 0 && others.some((each) => isAcrossLink(view, each));
    const progress = { countSteps: () => repair.counters.keysSent + repair.counters.keysFetched };
    const turn = { repaired: primaries, replicas: others };
    if (needsTurn && !(await turns.take(progress, turn))) return agreed;
    const incremental = new IncrementalRepair(this.#dependencies);
    const untilMs = clock.monotonicMs() + REPAIR_MS_MAX;
    try {
      while (differing.length > 0 && clock.monotonicMs() < untilMs) {
        const group = await this.#takeRepairable(differing);
        const synced = await syncAll(localFirst(view, others), group, (member, some) => {
          return incremental.run({ member, keyspace, slots: some });
        });
        for (const slot of synced) agreed.add(slot);
      }
    } finally {
      if (needsTurn) turns.release();
    }
    return agreed;
  }

  /** Removes the slots for one message from the queue, and omits the slots that are too large. */
  async #takeRepairable(queue: DeadSlot[]): Promise<Slot[]> {
    const slots: Slot[] = [];
    for (const state of queue.splice(0, SLOTS_PER_MESSAGE)) {
      const isOverdue = state.mismatches > LARGE_SLOT_MISMATCHES;
      if (isOverdue || !(await this.#isTooLarge(state))) slots.push(state.slot);
    }
    return slots;
  }

  /**
   * Whether the slot is too large to repair during a purge. Pages are ignored if all other
   * primaries have a sync point: counting would read them, and the repair would not.
   */
  async #isTooLarge(at: DeadSlot): Promise<boolean> {
    const { budget, engine, syncPoints, view } = this.#dependencies.context;
    const hasPoint = (member: MemberIndex) => {
      return member === view.self || syncPoints.find(member, at.keyspace, [at.slot])[0];
    };
    if (this.#task.primaries.every(hasPoint)) {
      return engine.countOf(at.keyspace, at.slot) > SMALL_SLOT_KEYS_MAX;
    }
    await budget.turn('sweep');
    return await isLargeSlot(engine, at, SMALL_SLOT_KEYS_MAX);
  }

  /**
   * Returns, by slot, the dots of non-primaries that the watermarks may cover. A slot is omitted if
   * any of its fallbacks or outsiders is down or still holds hinted copies of it. An outsider that
   * has left the cluster writes nothing more, and the primaries have taken over its data.
   */
  async #confirmOutsiders(
    opened: readonly PurgeOpened[],
    agreed: ReadonlySet<Slot>,
    watermark: VersionVector,
  ): Promise<Map<Slot, VersionVector>> {
    const { view } = this.#dependencies.context;
    const seen = new Map<Slot, VersionVector>();
    for (const { slot, watermark: dots } of opened.flatMap(({ outsiders }) => outsiders)) {
      if (agreed.has(slot)) seen.set(slot, mergeVectors(seen.get(slot) ?? EMPTY_VECTOR, dots));
    }
    const membersBySlot = new Map<Slot, readonly MemberIndex[]>();
    for (const [slot, dots] of seen) {
      const writers = dots.flatMap(({ actor }) => view.memberNumbered(nodeNumberOf(actor)) ?? []);
      const present = writers.filter((member) => view.isPresent(member));
      membersBySlot.set(slot, [...view.fallbacks(this.#task.keyspace, slot), ...present]);
    }
    const members = [...new Set([...membersBySlot.values()].flat())].filter((member) => {
      const isOutsider = !this.#task.primaries.includes(member);
      return isOutsider && view.isAlive(member);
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
      if (!membersBySlot.get(slot)?.every((member) => confirmed.get(member)?.slots.has(slot)))
        continue;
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

/** The result of a purge, which is sent to the primaries. */
type Decision = Pick<LocalRaiseRequest, 'slots' | 'swept' | 'nowMs' | 'coveredTime'>;

const EMPTY_DECISION: Decision = { slots: [], swept: [], nowMs: 0 };

/** Returns the new watermarks of the slots that all primaries have opened. */
function watermarksAfter(opened: readonly PurgeOpened[]): Map<Slot, VersionVector> {
  const dots = raisedWatermark(
    opened.map(({ last, position }) => ({ last, watermark: contextUpTo(position) })),
  );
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

/**
 * Deduplicates equal watermarks into one object, so that each is sent, encoded and kept in memory
 * only once.
 */
function shareVectors(slots: readonly SlotWatermark[]): SlotWatermark[] {
  const distinct: VersionVector[] = [];
  return slots.map(({ slot, watermark }) => {
    const same = distinct.find((each) => descends(each, watermark) && descends(watermark, each));
    if (same === undefined) distinct.push(watermark);
    return { slot, watermark: same ?? watermark };
  });
}
