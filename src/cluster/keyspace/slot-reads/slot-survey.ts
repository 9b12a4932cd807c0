// Determines which replicas of a range of slots have every acknowledged write, and whether those
// replicas are equal. All live primaries report their slot digests and the slots that they are
// rebuilding. A survey of the current data uses anti-entropy requests.

import { assert } from '../../../base/assert.ts';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { type ClusterView, localFirst } from '../../../dynamo/protocol/cluster-view.ts';
import {
  DIGEST_BYTES,
  FAN_OUT,
  FIRST_NODE_OF_64_SLOTS,
  firstChildOf,
  slotOfLeaf,
} from '../../../dynamo/protocol/hash-tree.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import {
  countInClause,
  intersects,
  limitedTo,
  mayCountRebuilding,
  type QuorumRequirement,
  requirementOf,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import { majorityOf } from '../../../log/raft/majority.ts';

/** Where the slots are, in the current topology or in the topology of a snapshot. */
export type Placement = Pick<ClusterView, 'epoch' | 'keyspace' | 'primaries'>;

/** A member's report on its replicas. */
export interface MemberReport {
  /** The slot digests: 8 bytes per surveyed slot. Undefined if all slots are empty. */
  readonly digests: Buffer | undefined;
  readonly rebuilding: SlotSet;
}

export interface SurveyInput {
  readonly slots: SurveyedSlots;
  readonly reports: ReadonlyMap<MemberIndex, MemberReport>;
  readonly placement: Placement;
  /** The code of the error for a slot that too few members have reported. */
  readonly shortageCode: ErrorCode;
  /** Returns how many intact copies a slot needs, even if its keyspace reads fewer. */
  countNeeded?(primaries: readonly MemberIndex[]): number;
  /** For a backup, the members that take part. It may do without the others; see mayBackUp(). */
  readonly participants?: readonly MemberIndex[] | undefined;
}

/** The copies of a slot that together have every acknowledged write. */
export interface SlotVerdict {
  /**
   * The members that hold these copies (at least one): this node first if included, then members in
   * its data center.
   */
  readonly members: readonly MemberIndex[];
  /** The digest of all of these copies, 0 if they are empty; undefined if they differ. */
  readonly digest: bigint | undefined;
}

export interface SurveyedSlots {
  readonly keyspace: KeyspaceNumber;
  readonly fromSlot: Slot;
  /** The last slot of the range, inclusive. */
  readonly toSlot: Slot;
}

const SLOTS_PER_TREE_NODE = 64;

export class SlotSurvey {
  readonly #view: ClusterView;
  readonly #input: SurveyInput;
  readonly #slots: SurveyedSlots;
  readonly #reports: ReadonlyMap<MemberIndex, MemberReport>;
  readonly #isRebuilding: boolean;
  /** Maps a slot's list of primaries to the members whose copies count. */
  readonly #membersOf = new Map<readonly MemberIndex[], readonly MemberIndex[] | KvorumError>();

  constructor(view: ClusterView, input: SurveyInput) {
    const { reports, slots } = input;
    this.#view = view;
    this.#input = input;
    this.#slots = slots;
    this.#reports = reports;
    this.#isRebuilding = reports.values().some(({ rebuilding }) => rebuilding.size > 0);
  }

  /** Queries all live primaries of the slots. Never rejects. */
  static async of(
    view: ClusterView,
    sendRequest: SendRequest,
    slots: SurveyedSlots,
    participants?: readonly MemberIndex[],
  ): Promise<SlotSurvey> {
    const { keyspace, fromSlot, toSlot } = slots;
    const members = new Set<MemberIndex>();
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      for (const member of view.primaries(view.keyspace(keyspace, slot), slot)) members.add(member);
    }
    const reports = new Map<MemberIndex, MemberReport>();
    const live = [...members].filter((member) => member === view.self || view.isAlive(member));
    await fanOut(live, live.length, async (member) => {
      const report = await queryMember(sendRequest, member, view.nodeNumber(member), slots);
      if (report !== undefined) reports.set(member, report);
    });
    const shortageCode = 'NO_ANSWER';
    return new SlotSurvey(view, { slots, reports, participants, placement: view, shortageCode });
  }

  /** Like verdictOn(), but throws the error. */
  requireVerdictOn(slot: Slot): SlotVerdict {
    const verdict = this.verdictOn(slot);
    if (verdict instanceof KvorumError) throw verdict;
    return verdict;
  }

  /** Returns an error if all replicas that have responded could miss an acknowledged write. */
  verdictOn(slot: Slot): SlotVerdict | KvorumError {
    const primaries = this.#input.placement.primaries(this.#keyspaceOf(slot), slot);
    // The result is cached because nearly all slots share a few lists of primaries, and usually no
    // slot is being rebuilt.
    const known = this.#isRebuilding ? undefined : this.#membersOf.get(primaries);
    const members = known ?? this.#selectMembers(slot, primaries);
    this.#membersOf.set(primaries, members);
    if (members instanceof KvorumError) return members;
    const [first, ...others] = members;
    assert(first !== undefined, 'at least one member has responded for the slot');
    const digest = this.#digestOf(first, slot);
    const areEqual = others.every((member) => this.#digestOf(member, slot) === digest);
    return { members, digest: areEqual ? digest : undefined };
  }

  #selectMembers(
    slot: Slot,
    primaries: readonly MemberIndex[],
  ): readonly MemberIndex[] | KvorumError {
    const view = this.#view;
    const keyspace = this.#keyspaceOf(slot);
    const responders = localFirst(view, primaries).filter((member) => this.#reports.has(member));
    const intact = responders.filter((member) => !this.#reports.get(member)?.rebuilding.has(slot));
    const needed = this.#input.countNeeded?.(primaries) ?? 0;
    const isEnough =
      intact.length >= needed && meets(view, intact, this.#needOf(keyspace, primaries));
    // Replicas that are being rebuilt count under the same conditions as in
    // quorum/quorum-reader.ts.
    const mayCountAll =
      responders.length === primaries.length ||
      mayCountRebuilding(responders.length - intact.length, keyspace);
    if (!isEnough && !mayCountAll) {
      const shortage = { keyspace, slot, primaries, responders: intact };
      return tooFewReplicasError(this.#input.shortageCode, view, shortage);
    }
    return selfFirst(isEnough ? intact : responders, view.self);
  }

  /** A participant that fails later is not excused, because no warning would mention it. */
  #needOf(keyspace: Keyspace, primaries: readonly MemberIndex[]): QuorumRequirement {
    const view = this.#view;
    const need = requiredQuorum(view, keyspace);
    const responders = this.#input.participants?.filter((member) => primaries.includes(member));
    if (responders === undefined || !mayBackUp(view, keyspace, { primaries, responders })) {
      return need;
    }
    return limitedTo(need, (clause) => countInClause(view, responders, clause));
  }

  #keyspaceOf(slot: Slot): Keyspace {
    return this.#input.placement.keyspace(this.#slots.keyspace, slot);
  }

  #digestOf(member: MemberIndex, slot: Slot): bigint {
    const { digests } = this.#reports.get(member) as MemberReport;
    return digests?.readBigUInt64BE((slot - this.#slots.fromSlot) * DIGEST_BYTES) ?? 0n;
  }
}

/** Requests the member's report. Returns undefined if the member does not respond. */
async function queryMember(
  sendRequest: SendRequest,
  member: MemberIndex,
  number: number,
  { keyspace, fromSlot, toSlot }: SurveyedSlots,
): Promise<MemberReport | undefined> {
  const count = toSlot - fromSlot + 1;
  const slots = SlotSet.ofSpans([{ fromSlot, toSlot }]).toBits();
  const first = Math.floor(fromSlot / SLOTS_PER_TREE_NODE);
  const last = Math.floor(toSlot / SLOTS_PER_TREE_NODE);
  const nodes = Array.from({ length: last - first + 1 }, (_, i) => {
    return {
      node: FIRST_NODE_OF_64_SLOTS + first + i,
      digests: Buffer.alloc(FAN_OUT * DIGEST_BYTES),
    };
  });
  // When compared with itself, a member shares all of its slots, and it reports every non-empty
  // slot because its digest differs from 0.
  const [compared, watermarks] = await Promise.all([
    sendRequest(member, { kind: 'compare-digests', keyspace, from: number, nodes }),
    sendRequest(member, { kind: 'read-watermarks', keyspace, slots }),
  ]);
  if (compared.kind !== 'digests' || watermarks.kind !== 'watermarks') return undefined;
  const digests = Buffer.alloc(count * DIGEST_BYTES);
  for (const { node, digests: eight } of compared.nodes) {
    const at = slotOfLeaf(firstChildOf(node)) - fromSlot;
    for (let i = Math.max(0, -at); i < FAN_OUT && at + i < count; i++) {
      eight.copy(digests, (at + i) * DIGEST_BYTES, i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES);
    }
  }
  return { digests, rebuilding: SlotSet.of(watermarks.rebuilding) };
}

/** Whether these primaries of a slot together have every acknowledged write. */
export function hasRequiredQuorum(
  view: ClusterView,
  keyspace: Keyspace,
  members: readonly MemberIndex[],
): boolean {
  return meets(view, members, requiredQuorum(view, keyspace));
}

interface Attendance {
  readonly primaries: readonly MemberIndex[];
  /** The primaries that take part. */
  readonly responders: readonly MemberIndex[];
}

/**
 * Whether a backup may read a slot from these primaries. Across data centers, a majority or a read
 * quorum suffices, because a backup matters most while another data center is away.
 */
export function mayBackUp(view: ClusterView, keyspace: Keyspace, attendance: Attendance): boolean {
  const { primaries, responders } = attendance;
  if (hasRequiredQuorum(view, keyspace, responders)) return true;
  if (listDataCenters(view, primaries).length === 1) return false;
  if (responders.length >= majorityOf(primaries, view)) return true;
  return listDataCenters(view, responders).some((home) => {
    return meets(
      view,
      responders,
      requirementOf(keyspace, { letter: 'R', level: keyspace.r, home }),
    );
  });
}

/**
 * Returns the data centers that may have acknowledged writes of the keyspace without any of the
 * participants of a backup.
 */
export function findUnseenDataCenters(
  view: ClusterView,
  number: KeyspaceNumber,
  participants: readonly MemberIndex[],
): string[] {
  const found = new Set<string>();
  view.slotsWhere((slot) => {
    const keyspace = view.keyspace(number, slot);
    const primaries = view.primaries(keyspace, slot);
    const responders = primaries.filter((member) => participants.includes(member));
    if (hasRequiredQuorum(view, keyspace, responders)) return false;
    const absent = primaries.filter((each) => view.isPresent(each) && !responders.includes(each));
    for (const home of listDataCenters(view, absent)) {
      const need = requirementOf(keyspace, { letter: 'W', level: keyspace.w, home });
      if (meets(view, absent, need)) found.add(home);
    }
    return false;
  });
  return [...found].sort();
}

function meets(view: ClusterView, members: readonly MemberIndex[], need: QuorumRequirement) {
  return need.every((clause) => countInClause(view, members, clause) >= clause.needed);
}

function listDataCenters(view: ClusterView, members: readonly MemberIndex[]): string[] {
  return [...new Set(members.map((member) => view.dataCenterOf(member)))].sort();
}

/**
 * Returns the quorum needed to see every acknowledged write. If the keyspace's read and write
 * quorums need not intersect, returns the write quorum, because such a keyspace guarantees no more.
 */
function requiredQuorum(view: ClusterView, keyspace: Keyspace): QuorumRequirement {
  const own = view.dataCenterOf(view.self);
  // A node without local replicas has no local quorum, but that of any data center will do.
  const homes = Object.keys(keyspace.copies ?? {});
  const home = homes.includes(own) ? own : (homes[0] ?? own);
  // With `local-quorum`, each data center acknowledges writes independently.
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

interface Shortage extends Attendance {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
}

export function tooFewReplicasError(
  code: ErrorCode,
  view: ClusterView,
  { keyspace, primaries, responders, slot }: Shortage,
): KvorumError {
  const { name, n } = keyspace;
  const reached = listDataCenters(view, responders);
  const all = listDataCenters(view, primaries);
  const away = all.filter((each) => all.length > 1 && !reached.includes(each));
  const counts = `${responders.length} of ${n} for slot ${slot} in "${name}"`;
  const cause = away.length === 0 ? '' : `, and none in the data center ${away.join(' or ')}`;
  const message = `too few replicas responded: ${counts}${cause}`;
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError(code, message, fix);
}
