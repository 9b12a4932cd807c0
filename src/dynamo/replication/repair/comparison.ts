// Compares this node with another member over a range of slots of one keyspace. Both sides descend
// a hash tree to find the slots whose digests differ, then `IncrementalRepair` exchanges the
// objects that differ. If all shared slots are equal, the cost is one 300-byte request and a
// response of a few bytes. A slot that ends equal gets a _sync point_, so that its next repair
// compares only the keys that have changed since.
//
// A write in flight also makes digests differ for a moment. Each slot is therefore compared twice,
// and only slots that differ both times are repaired. A continuously written slot always differs,
// so the keys with writes in flight are first subtracted from its digests (baseline-comparison.ts).
//
// Digests can differ permanently although no key does, because the two sides pruned their contexts
// at different points. Such a pair of digests is remembered, and the slot is skipped until either
// digest changes.

import { assert } from '../../../base/assert.ts';
import { sleep } from '../../../base/host/host.ts';
import { ALL_SLOTS, type Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  isLeaf,
  leafOf,
  ROOT,
  ROUND_TRIPS_MAX,
  respondToDigests,
  type TreeNode,
  treeDiffOf,
} from '../../protocol/hash-tree.ts';
import { isPlainDatabase, type Keyspace } from '../../protocol/keyspace.ts';
import type { CompareRequest, Reply } from '../../protocol/messages/messages.ts';
import type {
  ChangedRangesRequest,
  RangeBucketsRequest,
  RangesRequest,
  SyncPointsRequest,
} from '../../protocol/messages/range-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { RebuiltSlots, ReplicationContext } from '../replica/context.ts';
import { BaselineComparison } from './baseline-comparison.ts';
import { DigestBaselines } from './digest-baselines.ts';
import { Handover } from './handover.ts';
import {
  IncrementalRepair,
  SLOTS_PER_LINK_REPAIR,
  SLOTS_PER_REPAIR,
} from './incremental-repair.ts';
import { groupsOf, respondToRangeBuckets, respondToRanges } from './key-ranges.ts';
import { isAcrossLink } from './link-copies.ts';
import type { ExchangeCounters, SlotRepairOutcome } from './object-exchange.ts';
import { type ComparedSlots, SlotSharing, SyncTimes } from './shared-slots.ts';
import { SlotRepair } from './slot-repair.ts';

type ComparisonRequest =
  CompareRequest | RangeBucketsRequest | RangesRequest | ChangedRangesRequest | SyncPointsRequest;

export interface ComparisonCounters extends ExchangeCounters {
  readonly exchanges: number;
  readonly slotsRepaired: number;
}

/** The scope of a comparison: the slots in this range that both nodes replicate. */
export interface ComparisonScope extends ComparedSlots {
  /** Reports progress: called whenever some slots are finished. */
  readonly onSlots?: (done: SlotsDone) => void;
  /**
   * Called if the roots of the trees differ, and again before slots are repaired. With false, the
   * comparison ends without a result.
   */
  readonly mayProceed?: (() => Promise<boolean>) | undefined;
}

export interface SlotsDone {
  readonly slots: number;
  /**
   * Number of keys that differed, and size of the objects exchanged for them in both directions.
   */
  readonly keys: number;
  readonly bytes: number;
}

export interface ComparisonResult {
  /** Number of slots in which at least one key differed. */
  readonly differing: number;
  /** Slots in which the peer may hold data that is missing on this node. */
  readonly slotsMissingData: ReadonlySet<Slot>;
  /** Slots in which the two copies may still differ. */
  readonly outOfSync: ReadonlySet<Slot>;
  /** Slots that are in sync, but whose digests may differ. */
  readonly unequal: ReadonlySet<Slot>;
  /** Whether the peer responded to every request. */
  readonly isComplete: boolean;
}

/**
 * A comparison result plus the number of rebuilding slots that were in sync with the member for the
 * first time.
 */
export interface RecordedResult extends ComparisonResult {
  readonly recovered: number;
}

/** Pause between the two comparisons: a write in flight reaches all replicas in this time. */
const RECHECK_DELAY_MS = 500;

/**
 * Maximum number of slots covered by one request. If all of them differ, each side spends a
 * millisecond or two on the request, during which client requests wait.
 */
const SLOTS_PER_REQUEST_MAX = 1_024;
/**
 * Number of such requests that are sent together if a migration waits for them, or if they cross a
 * link. A round trip between overloaded nodes takes a quarter of a second.
 */
const AWAITED_REQUESTS_MAX = 4;

/** Maps each differing slot to its two digests, in the form `ours theirs`. */
type Differing = ReadonlyMap<Slot, string>;

const NO_SLOTS: ReadonlySet<Slot> = new Set();
const NO_OUTCOMES: ReadonlyMap<Slot, SlotRepairOutcome> = new Map();
const IN_SYNC: ComparisonResult = {
  differing: 0,
  slotsMissingData: NO_SLOTS,
  outOfSync: NO_SLOTS,
  unequal: NO_SLOTS,
  isComplete: true,
};
/**
 * The result when the peer does not have this database, because only this node was configured with
 * it. The peer has no data in the database, so a rebuild must not wait for it.
 */
const DATABASE_MISSING: ComparisonResult = { ...IN_SYNC, isComplete: false };

export class Comparison {
  /** May copy further state of the slots. If it resolves with false, they are compared again. */
  beforeRebuilt: ((rebuilt: RebuiltSlots) => Promise<boolean> | undefined) | undefined;
  readonly sharing: SlotSharing;
  readonly syncTimes: SyncTimes;
  readonly handOver: Handover;
  readonly baselines: DigestBaselines;
  readonly #context: ReplicationContext;
  readonly #window = new PacedWindow();
  readonly #repair: SlotRepair;
  readonly #incremental: IncrementalRepair;
  /** Pairs of digests that differ although no key does, keyed by member, keyspace and slot. */
  readonly #ignoredDigests = new Map<string, string>();
  #exchanges = 0;
  #slotsRepaired = 0;
  #isClosed = false;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.sharing = new SlotSharing(context.view);
    this.syncTimes = new SyncTimes(context.view, this.sharing);
    this.#repair = new SlotRepair(context, this.#window);
    this.handOver = new Handover(context);
    this.baselines = new DigestBaselines(context);
    this.#incremental = new IncrementalRepair({
      context,
      baselines: this.baselines,
      repair: this.#repair,
    });
    context.replica.onWidened = (at) => this.baselines.noteWidened(at);
  }

  get counters(): ComparisonCounters {
    const exchanges = this.#exchanges;
    const slotsRepaired = this.#slotsRepaired;
    return { ...this.#repair.counters, exchanges, slotsRepaired };
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Adapts the comparison state to the current topology. Call this when the topology has changed.
   */
  follow(): void {
    this.syncTimes.forget();
    this.#ignoredDigests.clear();
    this.handOver.follow();
  }

  close(): void {
    this.#isClosed = true;
    this.#window.close();
    this.baselines.close();
  }

  /** Responds to a member that compares itself with this node. Rejects if the local disk fails. */
  respond(request: ComparisonRequest): MaybePromise<Reply> {
    const { engine, syncPoints, view } = this.#context;
    if (request.kind === 'compare-range-buckets') {
      return respondToRangeBuckets(this.#context, request);
    }
    if (request.kind === 'compare-ranges' || request.kind === 'compare-changes') {
      return respondToRanges(this.#context, request);
    }
    const { keyspace, from } = request;
    const member = view.memberNumbered(from);
    if (request.kind === 'read-sync-points') {
      // The request may name a third member, which this node does not know yet.
      const points = member === undefined ? [] : syncPoints.find(member, keyspace, request.slots);
      return { kind: 'sync-points', points };
    }
    assert(member !== undefined, 'frames are accepted from members only');
    const shared = this.sharing.with(member, view.keyspace(keyspace));
    shared.refresh(engine);
    return { kind: 'digests', nodes: respondToDigests(shared, request.nodes) };
  }

  /**
   * Compares and repairs, and records which slots are in sync. Resolves to undefined if the peer
   * did not respond, the topology changed, or this comparison was closed. Rejects if the local disk
   * fails.
   */
  async run(compared: ComparisonScope): Promise<RecordedResult | undefined> {
    const { clock, rebuild, syncPoints, view } = this.#context;
    const { member, keyspace, fromSlot, toSlot } = compared;
    const epoch = view.structureEpoch;
    const watermarks = await this.handOver.begin(compared);
    const startedMs = clock.wallMs();
    const fromMs = clock.monotonicMs();
    const start = syncPoints.begin(member, keyspace.number);
    const result = await this.#compare(compared);
    // Discard the result if the topology changed, because the topology determines which slots were
    // compared.
    if (result === undefined || this.#isClosed || view.structureEpoch !== epoch) return undefined;
    // A later repair must list the unequal keys again, so their slots keep the earlier sync point.
    const differing = SlotSet.of([...result.outOfSync, ...result.unequal]);
    const shared = this.sharing.with(member, keyspace).slots.within(compared);
    if (result !== DATABASE_MISSING) syncPoints.noteInSync(start, shared.without(differing));
    if (watermarks !== undefined)
      await this.handOver.end(compared, watermarks, result.slotsMissingData);
    const inSync = { except: result.slotsMissingData, fromMs, fromSlot, toSlot };
    const slots = rebuild.slotsGainedBy(keyspace, member, inSync);
    const copying =
      slots.size > 0 && this.beforeRebuilt?.({ member, keyspace: keyspace.number, slots });
    if (copying && !(await copying)) return undefined;
    const recovered = rebuild.noteInSync(keyspace, member, inSync);
    if (result !== DATABASE_MISSING) this.syncTimes.note(compared, result.outOfSync, startedMs);
    return { ...result, recovered };
  }

  /** Returns the shared slots whose digests differ, or undefined if the member did not respond. */
  async listDifferingSlots(member: MemberIndex, keyspace: Keyspace): Promise<Slot[] | undefined> {
    const differing = await this.#findDifferingSlots({ member, keyspace, ...ALL_SLOTS }, [ROOT]);
    return differing === undefined || differing === 'not-there' ? undefined : [...differing.keys()];
  }

  /** Returns the slots in which this node and the members differ only by writes in flight. */
  findAgreed(keyspace: Keyspace, members: readonly MemberIndex[], slots: readonly Slot[]) {
    const dependencies = {
      context: this.#context,
      baselines: this.baselines,
      repair: this.#repair,
    };
    return new BaselineComparison(dependencies, keyspace, members).run(slots);
  }

  async #compare(compared: ComparisonScope): Promise<ComparisonResult | undefined> {
    const { clock } = this.#context;
    const { member, keyspace, fromSlot, toSlot, onSlots } = compared;
    this.#exchanges += 1;
    const first = await this.#findDifferingSlots(compared, [ROOT]);
    if (first === 'not-there') return DATABASE_MISSING;
    if (first === undefined) return undefined;
    const slots = this.sharing.with(member, keyspace).slots.within({ fromSlot, toSlot }).size;
    onSlots?.({ slots: slots - first.size, keys: 0, bytes: 0 });
    if (first.size === 0) return IN_SYNC;
    await sleep(clock, RECHECK_DELAY_MS);
    const second = await this.#findDifferingSlots(compared, [...first.keys()].map(leafOf));
    if (second === undefined || second === 'not-there' || this.#isClosed) return undefined;
    const confirmed = [...second].filter(([slot, digests]) => {
      return this.#ignoredDigests.get(nameOf(compared, slot)) !== digests;
    });
    onSlots?.({ slots: first.size - confirmed.length, keys: 0, bytes: 0 });
    const left = await this.#slotsRebuiltBy(compared, confirmed);
    const toRepair = confirmed.filter(([slot]) => !left.has(slot));
    const agreed = await this.#findInSyncDespiteWrites(compared, toRepair, first);
    if (agreed.size > 0) onSlots?.({ slots: agreed.size, keys: 0, bytes: 0 });
    const rest = toRepair.filter(([slot]) => !agreed.has(slot));
    if (rest.length > 0 && compared.mayProceed && !(await compared.mayProceed())) return undefined;
    const result = await this.#repairAll(compared, rest, left);
    const ignored = new Set(second.keys()).difference(new Map(confirmed));
    return { ...result, unequal: result.unequal.union(ignored) };
  }

  /**
   * Returns the slots that differ only by writes in flight. Examines the slots written since the
   * `first` comparison.
   */
  async #findInSyncDespiteWrites(
    { keyspace, member }: ComparisonScope,
    differing: readonly [Slot, string][],
    first: Differing,
  ): Promise<ReadonlySet<Slot>> {
    const agreed = new Set<Slot>();
    const slots = differing.flatMap(([slot, digests]) => (first.get(slot) === digests ? [] : slot));
    slots.sort((a, b) => a - b);
    for (const batch of groupsOf(slots, SLOTS_PER_REQUEST_MAX)) {
      if (this.#isClosed) break;
      for (const slot of await this.findAgreed(keyspace, [member], batch)) agreed.add(slot);
    }
    return agreed;
  }

  /**
   * Returns the slots that the member is rebuilding and this node is not. The member fetches
   * these slots as tables (transfer/) and then compares them itself. Sending them key by key
   * would cost both nodes several times as much.
   */
  async #slotsRebuiltBy(
    { keyspace: { number: keyspace }, member }: ComparisonScope,
    differing: readonly [Slot, string][],
  ): Promise<ReadonlySet<Slot>> {
    const { peers, rebuild, requestMs } = this.#context;
    const slots = differing.map(([slot]) => slot);
    const complete = SlotSet.of(slots).without(rebuild.slotsIn(keyspace));
    if (complete.size === 0) return NO_SLOTS;
    const request = { kind: 'read-watermarks', keyspace, slots: complete.toBits() } as const;
    const response = await callPeer(peers, member, request, requestMs);
    return response.kind === 'watermarks' ? new Set(response.rebuilding) : NO_SLOTS;
  }

  /**
   * Repairs the differing slots. `left` contains slots that also differ but are left for the peer
   * to repair.
   */
  async #repairAll(
    compared: ComparisonScope,
    slots: readonly [Slot, string][],
    left: ReadonlySet<Slot>,
  ): Promise<ComparisonResult> {
    const slotsMissingData = new Set(left);
    const outOfSync = new Set(left);
    const unequal = new Set<Slot>();
    let differing = left.size;
    let isComplete = true;
    const isFar = isAcrossLink(this.#context.view, compared.member);
    for (const group of groupsOf(slots, isFar ? SLOTS_PER_LINK_REPAIR : SLOTS_PER_REPAIR)) {
      const outcomes = await this.#repairGroup(compared, group);
      for (const [slot] of group) {
        const exchanged = outcomes.get(slot);
        if (exchanged?.keys !== 0) differing += 1;
        if (exchanged?.hasAll !== true) slotsMissingData.add(slot);
        if (exchanged?.isInSync !== true) outOfSync.add(slot);
        if (exchanged?.hasUnequalKeys) unequal.add(slot);
        if (exchanged === undefined) isComplete = false;
        else compared.onSlots?.({ slots: 1, keys: exchanged.keys, bytes: exchanged.bytes });
      }
    }
    return { differing, slotsMissingData, outOfSync, unequal, isComplete };
  }

  /**
   * Repairs a group of slots. The result omits slots that could not be compared completely, or
   * that wait for disk space. It is empty once this comparison is closed.
   */
  async #repairGroup(
    compared: ComparisonScope,
    group: readonly [Slot, string][],
  ): Promise<ReadonlyMap<Slot, SlotRepairOutcome>> {
    const { rebuild, transferRoom } = this.#context;
    const { member, keyspace } = compared;
    const paused = transferRoom.isPaused ? rebuild.slotsIn(keyspace.number) : SlotSet.NONE;
    const slots = group.map(([slot]) => slot).filter((slot) => !paused.has(slot));
    if (this.#isClosed || slots.length === 0) return NO_OUTCOMES;
    const needsAll = this.#isAwaited(compared);
    const outcomes = await this.#incremental.run({ member, keyspace, slots, needsAll });
    for (const [slot, digests] of group) {
      const repaired = outcomes.get(slot);
      if (repaired?.keys === 0) this.#ignoredDigests.set(nameOf(compared, slot), digests);
      else if (repaired !== undefined) this.#slotsRepaired += 1;
    }
    return this.#isClosed ? NO_OUTCOMES : outcomes;
  }

  /** Whether a rebuild or a handover waits for the comparison. */
  #isAwaited({ keyspace, member }: ComparisonScope): boolean {
    const isRebuilding = this.#context.rebuild.needsMemberIn(keyspace, member);
    return isRebuilding || this.handOver.needsMemberIn(keyspace, member);
  }

  /**
   * Returns the slots under these tree nodes whose digests differ. Returns undefined if the peer
   * did not respond, and `not-there` if the peer does not have this database.
   */
  async #findDifferingSlots(
    compared: ComparisonScope,
    nodes: readonly TreeNode[],
  ): Promise<Differing | 'not-there' | undefined> {
    const { engine, peers, view, requestMs } = this.#context;
    const { member, keyspace, fromSlot, toSlot } = compared;
    const shared = this.sharing.with(member, keyspace);
    const from = view.nodeNumber(view.self);
    const baseRequest = { kind: 'compare-digests', keyspace: keyspace.number, from } as const;
    const send = (batch: readonly TreeNode[]) => {
      shared.refresh(engine);
      const request = { ...baseRequest, nodes: batch.map((node) => shared.digestsOf(node)) };
      return callPeer(peers, member, request, requestMs);
    };
    const isSlow = this.#isAwaited(compared) || isAcrossLink(view, member);
    const concurrency = isSlow ? AWAITED_REQUESTS_MAX : 1;
    const all = new Map<Slot, string>();
    let treeNodes = nodes;
    for (let roundTrip = 0; roundTrip < ROUND_TRIPS_MAX && treeNodes.length > 0; roundTrip++) {
      const below: TreeNode[] = [];
      for (const batches of groupsOf(splitIntoRequests(treeNodes), concurrency)) {
        for (const responding of batches.map(send)) {
          const response = await responding;
          const isUnknown = response.kind === 'refused' && response.code === 'NO_SUCH_KEYSPACE';
          if (isUnknown && isPlainDatabase(keyspace)) return 'not-there';
          if (response.kind !== 'digests') return undefined;
          shared.refresh(engine);
          const { next, differing } = treeDiffOf(shared, response.nodes);
          for (const [slot, digests] of differing) {
            if (slot >= fromSlot && slot <= toSlot) all.set(slot, digests);
          }
          below.push(...next);
        }
      }
      const isAtRoot = treeNodes[0] === ROOT && below.length > 0;
      if (isAtRoot && compared.mayProceed && !(await compared.mayProceed())) return undefined;
      treeNodes = below;
    }
    return treeNodes.length === 0 ? all : undefined;
  }
}

/**
 * Splits the tree nodes of one level (leaves, or nodes covering 64 slots each) into one batch per
 * request.
 */
function splitIntoRequests(nodes: readonly TreeNode[]): TreeNode[][] {
  return groupsOf(
    nodes,
    isLeaf(nodes[0] as TreeNode) ? SLOTS_PER_REQUEST_MAX : SLOTS_PER_REQUEST_MAX / 64,
  );
}

function nameOf({ member, keyspace }: ComparisonScope, slot: Slot): string {
  return `${member} ${keyspace.number} ${slot}`;
}
