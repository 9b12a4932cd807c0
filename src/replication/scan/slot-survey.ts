// Which copies of some slots have every acknowledged write, and whether they are equal. All live
// primaries tell the digests of their slots, and which slots they are rebuilding. The questions are
// those of anti-entropy, which every node of the cluster answers.

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import { fanOut } from '../../base/fan-out.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type ClusterView, localFirst } from '../../protocol/cluster-view.ts';
import {
  DIGEST_BYTES,
  FAN_OUT,
  FIRST_OF_64,
  firstChildOf,
  slotOfLeaf,
} from '../../protocol/hash-tree.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  counts,
  intersects,
  mayCountRebuilding,
  type QuorumRequirement,
  requirementOf,
} from '../../protocol/quorum-requirement.ts';
import type { Ask } from '../tombstone-gc/purge-round.ts';

/** What a member tells of its copies. */
interface Told {
  /** 8 bytes for each slot of the survey. */
  readonly digests: Buffer;
  readonly rebuilding: ReadonlySet<Slot>;
}

/** The copies of a slot that together have every acknowledged write. */
export interface SlotVerdict {
  /** At least one: this node if it is among them, then those of its data center. */
  readonly members: readonly MemberIndex[];
  /** The digest of all of these copies, 0 if they are empty; undefined if they differ. */
  readonly digest: bigint | undefined;
}

export interface SurveyedSlots {
  readonly keyspace: KeyspaceNumber;
  readonly fromSlot: Slot;
  /** Inclusive. */
  readonly toSlot: Slot;
}

const SLOTS_OF_64 = 64;

export class SlotSurvey {
  readonly #view: ClusterView;
  readonly #slots: SurveyedSlots;
  readonly #told: ReadonlyMap<MemberIndex, Told>;
  readonly #isRebuilding: boolean;
  /** By the primaries of a slot, the members whose copies count. */
  readonly #membersOf = new Map<readonly MemberIndex[], readonly MemberIndex[] | KvorumError>();

  private constructor(
    view: ClusterView,
    slots: SurveyedSlots,
    told: ReadonlyMap<MemberIndex, Told>,
  ) {
    this.#view = view;
    this.#slots = slots;
    this.#told = told;
    this.#isRebuilding = told.values().some(({ rebuilding }) => rebuilding.size > 0);
  }

  /** Asks all live primaries of the slots. Never rejects. */
  static async of(view: ClusterView, ask: Ask, slots: SurveyedSlots): Promise<SlotSurvey> {
    const { keyspace, fromSlot, toSlot } = slots;
    const members = new Set<MemberIndex>();
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      for (const member of view.primaries(view.keyspace(keyspace, slot), slot)) members.add(member);
    }
    const told = new Map<MemberIndex, Told>();
    const live = [...members].filter((member) => member === view.self || view.isAlive(member));
    await fanOut(live, live.length, async (member) => {
      const answer = await askMember(ask, member, view.nodeNumber(member), slots);
      if (answer !== undefined) told.set(member, answer);
    });
    return new SlotSurvey(view, slots, told);
  }

  /** Returns NO_ANSWER if an acknowledged write could be missing in all copies that are known. */
  verdictOn(slot: Slot): SlotVerdict | KvorumError {
    const primaries = this.#view.primaries(this.#keyspaceOf(slot), slot);
    // Nearly all slots have the same few primaries, and none of them is being rebuilt.
    const known = this.#isRebuilding ? undefined : this.#membersOf.get(primaries);
    const members = known ?? this.#judge(slot, primaries);
    this.#membersOf.set(primaries, members);
    if (members instanceof KvorumError) return members;
    const [first, ...others] = members;
    assert(first !== undefined, 'somebody has answered for the slot');
    const digest = this.#digestOf(first, slot);
    const areEqual = others.every((member) => this.#digestOf(member, slot) === digest);
    return { members, digest: areEqual ? digest : undefined };
  }

  #judge(slot: Slot, primaries: readonly MemberIndex[]): readonly MemberIndex[] | KvorumError {
    const view = this.#view;
    const keyspace = this.#keyspaceOf(slot);
    const there = localFirst(view, primaries).filter((member) => this.#told.has(member));
    const sound = there.filter((member) => !this.#told.get(member)?.rebuilding.has(slot));
    const isEnough = needOf(view, keyspace).every((share) => {
      return sound.filter((member) => counts(share, view, member)).length >= share.needed;
    });
    // Replicas that are being rebuilt count under the same conditions as in
    // quorum/quorum-reader.ts.
    const mayCountAll =
      there.length === primaries.length ||
      mayCountRebuilding(there.length - sound.length, keyspace);
    if (!isEnough && !mayCountAll) return tooFew(keyspace, slot, sound.length);
    return selfFirst(isEnough ? sound : there, view.self);
  }

  #keyspaceOf(slot: Slot): Keyspace {
    return this.#view.keyspace(this.#slots.keyspace, slot);
  }

  #digestOf(member: MemberIndex, slot: Slot): bigint {
    const { digests } = this.#told.get(member) as Told;
    return digests.readBigUInt64BE((slot - this.#slots.fromSlot) * DIGEST_BYTES);
  }
}

/** Undefined if the member does not answer. */
async function askMember(
  ask: Ask,
  member: MemberIndex,
  number: number,
  { keyspace, fromSlot, toSlot }: SurveyedSlots,
): Promise<Told | undefined> {
  const count = toSlot - fromSlot + 1;
  const slots = SlotSet.ofSpans([{ fromSlot, toSlot }]).toBits();
  const first = Math.floor(fromSlot / SLOTS_OF_64);
  const last = Math.floor(toSlot / SLOTS_OF_64);
  const nodes = Array.from({ length: last - first + 1 }, (_, i) => {
    return { node: FIRST_OF_64 + first + i, digests: Buffer.alloc(FAN_OUT * DIGEST_BYTES) };
  });
  // Compared with itself, a member shares all of its slots, and each that has keys differs from 0.
  const [compared, watermarks] = await Promise.all([
    ask(member, { kind: 'compare-digests', keyspace, from: number, nodes }),
    ask(member, { kind: 'read-watermarks', keyspace, slots }),
  ]);
  if (compared.kind !== 'digests' || watermarks.kind !== 'watermarks') return undefined;
  const digests = Buffer.alloc(count * DIGEST_BYTES);
  for (const { node, digests: eight } of compared.nodes) {
    const at = slotOfLeaf(firstChildOf(node)) - fromSlot;
    for (let i = Math.max(0, -at); i < FAN_OUT && at + i < count; i++) {
      eight.copy(digests, (at + i) * DIGEST_BYTES, i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES);
    }
  }
  return { digests, rebuilding: new Set(watermarks.rebuilding) };
}

/**
 * Enough answers to see every acknowledged write. Where reads and writes of the keyspace may miss
 * each other, it is as many as a write waits for: more is not promised there.
 */
function needOf(view: ClusterView, keyspace: Keyspace): QuorumRequirement {
  const home = view.dataCenterOf(view.self);
  // Each data center acknowledges writes alone.
  const isLocal = keyspace.copies !== undefined && keyspace.w === 'local-quorum';
  if (isLocal) return requirementOf(keyspace, { letter: 'R', level: 'each-quorum', home });
  const r = requirementOf(keyspace, { letter: 'R', level: keyspace.r, home });
  const w = requirementOf(keyspace, { letter: 'W', level: keyspace.w, home });
  return intersects(r, w, keyspace) ? r : w;
}

function selfFirst(members: readonly MemberIndex[], self: MemberIndex): readonly MemberIndex[] {
  if (!members.includes(self)) return members;
  return [self, ...members.filter((member) => member !== self)];
}

function tooFew({ name, n }: Keyspace, slot: Slot, got: number): KvorumError {
  const message = `${got} of the ${n} replicas of slot ${slot} in "${name}" answered: too few`;
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError('NO_ANSWER', message, fix);
}
