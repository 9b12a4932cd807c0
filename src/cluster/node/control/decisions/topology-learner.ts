// Adopts each new topology that the cluster decides, either from the controller, which sends it, or
// from any node whose frames have a later epoch.
//
//   arrived  → all new requests are routed by the topology
//   recorded → it is in the data directory, and incoming slots are marked as being rebuilt
//   taken    → all requests from an earlier topology have finished, and the logs with migrating
//              slots have settled their earlier entries; heartbeats report this step
//   settled  → all nodes with slots have taken it, except nodes marked as away; comparisons now
//              count for the handover of slots, and this node drops the slots that it released
//
// A slot takes its next step only after the current step has settled, so no two nodes are ever two
// steps apart.

import { messageOf } from '../../../../base/errors.ts';
import { type Host, sleep, type Timer } from '../../../../base/host/host.ts';
import type { MaybePromise } from '../../../../base/maybe-promise.ts';
import { formatRelease } from '../../../../base/release.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Decision } from '../../../../dynamo/protocol/messages/consensus-messages.ts';
import type {
  FinishWritesRequest,
  Reply,
  TopologyReply,
  TopologyRequest,
} from '../../../../dynamo/protocol/messages/messages.ts';
import { callPeer } from '../../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../../dynamo/replication/replica/context.ts';
import type { Replication } from '../../../../dynamo/replication/replication.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import { type AgreedTopology, type ClusterMember, isAwaited } from '../../../topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../../topology/topology-codec.ts';
import type { ClusterMap } from '../../cluster-map.ts';

/**
 * How long a node waits for the controller, which sends a topology to one node at a time, before
 * fetching it. The newest node waits this long, the next twice as long, and so on.
 */
const FETCH_DELAY_MS = 50;
const FETCH_DELAY_STEPS_MAX = 8;
/** Interval between checks while a topology is not settled. */
const CHECK_INTERVAL_MS = 50;
/**
 * Interval between checks while a caller waits for the topology to be recorded, which takes a few
 * syncs.
 */
const RECORD_POLL_MS = 5;
/** Interval between attempts to drop slots that still have hints. */
const DROP_RETRY_MS = 5_000;
/** Assumed throughput of the slowest write, in bytes per millisecond; as in admission.ts. */
const BYTES_PER_MS = 2 * 1024;

export interface LearnerDependencies {
  readonly map: ClusterMap;
  readonly host: Pick<Host, 'clock' | 'log'>;
  readonly context: ReplicationContext;
  readonly replication: Replication;
  /** Called right before and right after routing switches to another topology. */
  readonly onSwap: { before(): void; after(before: PlacedTopology): void };
  /** Sends a heartbeat ahead of the next round of gossip. */
  readonly announce: () => void;
  /** See HandOver.passBarriers() in leader/log/hand-over.ts. */
  readonly passBarriers: () => Promise<boolean>;
  /** See HandOver.passFormerBarriers(). */
  readonly passFormerBarriers: () => Promise<unknown>;
}

export class TopologyLearner {
  readonly #dependencies: LearnerDependencies;
  #encoded: Buffer;
  #adoptedEpoch: number;
  /** The epoch of the topology that is in the data directory. */
  #recordedEpoch: number;
  /** Whether this node may still have replicas of slots that it has given up. */
  #mayHaveReleasedSlots = true;
  /** The result of #finishEarlierWrites() for the current topology. */
  #earlierWrites: Promise<unknown> | undefined;
  #timer: Timer | undefined;
  #isClosed = false;
  /** Members from which a later topology has been requested and that have not responded yet. */
  readonly #fetchingFrom = new Set<MemberIndex>();

  constructor(dependencies: LearnerDependencies) {
    this.#dependencies = dependencies;
    const { topology } = dependencies.map;
    this.#encoded = encodeTopology(topology);
    // The barriers of a migration may not have been passed before the restart.
    this.#adoptedEpoch = topology.epoch - Number(topology.placement.moving !== undefined);
    dependencies.map.gossip.setEpoch(this.#adoptedEpoch);
    this.#recordedEpoch = topology.epoch;
  }

  get encoded(): Buffer {
    return this.#encoded;
  }

  /** The current topology as a consensus decision, as the voters know it. */
  get decision(): Decision {
    return { epoch: this.#dependencies.map.epoch, value: this.#encoded };
  }

  /**
   * Waits until the topology of this epoch or a later one is on disk. Returns false on a timeout.
   */
  async hasStored(epoch: number): Promise<boolean> {
    const { context, host } = this.#dependencies;
    const endMs = host.clock.monotonicMs() + context.requestMs;
    while (this.#recordedEpoch < epoch) {
      if (this.#isClosed || host.clock.monotonicMs() >= endMs) return false;
      await sleep(host.clock, RECORD_POLL_MS);
    }
    return true;
  }

  /** The latest epoch such that no in-flight request of this node began under an earlier epoch. */
  get taken(): number {
    return this.#adoptedEpoch;
  }

  start(): void {
    const { epoch } = this.#dependencies.map;
    if (this.#adoptedEpoch < epoch) void this.#take(epoch);
    else this.#check();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * Handles a topology request from another node, and adopts its topology if that is newer. The
   * reply to `finish-writes` waits for the writes that began under earlier topologies.
   */
  respond({ epoch, kind, topology }: TopologyRequest | FinishWritesRequest): MaybePromise<Reply> {
    if (topology !== undefined && epoch > this.#dependencies.map.epoch) {
      this.adopt(topology);
    }
    const reply = this.state(epoch);
    return kind === 'finish-writes' ? this.#finishEarlierWrites().then(() => reply) : reply;
  }

  #finishEarlierWrites(): Promise<unknown> {
    const { context, passFormerBarriers } = this.#dependencies;
    this.#earlierWrites ??= Promise.all([
      context.primarySwitch.whenWritesEnd(),
      passFormerBarriers(),
    ]);
    return this.#earlierWrites;
  }

  #requestFinishedWrites(member: MemberIndex): Promise<unknown> {
    const { context, map } = this.#dependencies;
    if (member === map.self) return this.#finishEarlierWrites();
    const request = { kind: 'finish-writes', epoch: map.epoch, topology: this.#encoded } as const;
    return callPeer(context.peers, member, request, context.requestMs);
  }

  /** Returns this node's topology state for a requester that routes by `epoch`. */
  state(epoch: number): TopologyReply {
    const { map, context } = this.#dependencies;
    return {
      kind: 'topology',
      epoch: map.epoch,
      taken: this.#adoptedEpoch,
      topology: map.epoch > epoch ? this.#encoded : undefined,
      handedOver: this.#dependencies.replication.repairs.handedOver(),
      keepsForOthers: !map.isSettled || this.#mayHaveReleasedSlots || !context.hints.isEmpty,
      incarnation: context.engine.identity.incarnation,
    };
  }

  /** Records the epoch of a member's frame, and schedules a fetch if the epoch is newer. */
  observeEpoch(member: MemberIndex, epoch: number): void {
    const { host, map } = this.#dependencies;
    map.highestSeenEpoch = Math.max(map.highestSeenEpoch, epoch);
    if (epoch <= map.epoch || this.#fetchingFrom.has(member) || this.#isClosed) return;
    this.#fetchingFrom.add(member);
    const { slotOwners } = map.topology;
    const delaySteps = Math.min(
      slotOwners.length - slotOwners.indexOf(map.self),
      FETCH_DELAY_STEPS_MAX,
    );
    host.clock.after(delaySteps * FETCH_DELAY_MS, () => this.#fetchFrom(member, epoch));
  }

  async #fetchFrom(member: MemberIndex, epoch: number): Promise<void> {
    const { context, map, host } = this.#dependencies;
    if (epoch <= map.epoch || this.#isClosed) {
      this.#fetchingFrom.delete(member);
      return;
    }
    const request = { kind: 'exchange-topology', epoch: map.epoch } as const;
    const response = await callPeer(context.peers, member, request, context.requestMs);
    this.#fetchingFrom.delete(member);
    if (response.kind !== 'topology' || response.topology === undefined) return;
    // Another member may have delivered the topology in the meantime.
    if (response.epoch <= map.epoch) return;
    try {
      this.adopt(response.topology);
    } catch (error) {
      host.log.warn('topology not taken', { from: member, why: messageOf(error) });
    }
  }

  /**
   * Adopts a topology if it is newer. Throws like decodeTopology, PlacedTopology and Engine.write.
   */
  adopt(encoded: Buffer): void {
    const { context, host, map, onSwap, replication } = this.#dependencies;
    const agreed = decodeTopology(encoded);
    if (agreed.epoch <= map.epoch || this.#isClosed) return;
    const keyspaces = map.topology.local;
    const before = map.topology;
    const placed = new PlacedTopology({ ...agreed, keyspaces }, before);
    onSwap.before();
    map.setTopology(placed);
    replication.leavePurges();
    context.rebuild.follow(before);
    this.#coverGained(before, placed);
    onSwap.after(before);
    this.#encoded = Buffer.from(encoded);
    this.#earlierWrites = undefined;
    context.primarySwitch.follow((member) => this.#requestFinishedWrites(member));
    this.#mayHaveReleasedSlots = true;
    host.log.info('topology', { epoch: agreed.epoch, ...describeChanges(agreed, before) });
    if (placed.release > before.release) {
      host.log.info('cluster release recorded', { release: formatRelease(placed.release) });
    }
    this.#record(agreed.epoch);
  }

  /**
   * Extends the purge watermarks to newly gained slots, so that flushed keys stay removed in them.
   */
  #coverGained(before: PlacedTopology, placed: PlacedTopology): void {
    const { context, map } = this.#dependencies;
    for (const keyspace of placed.keyspaces) {
      const gained = placed.heldBy(keyspace, map.self).without(before.heldBy(keyspace, map.self));
      context.watermarks.coverGained(keyspace.number, gained);
    }
  }

  async #record(epoch: number): Promise<void> {
    const { context, host, map } = this.#dependencies;
    const { admission, clock, engine, requestMs } = context;
    const { inFlightBytes } = admission;
    admission.countEarlier();
    const endMs = clock.monotonicMs() + requestMs + inFlightBytes / BYTES_PER_MS;
    try {
      // Record the rebuild state first, because without it empty replicas would have a vote.
      await context.rebuild.record();
      if (map.epoch === epoch) {
        await engine.followTopology(this.#encoded);
        this.#recordedEpoch = epoch;
      }
    } catch (error) {
      host.log.warn('topology not recorded', { epoch, why: messageOf(error) });
      if (!this.#isClosed) clock.after(requestMs, () => this.#record(epoch));
      return;
    }
    while (admission.hasEarlier && clock.monotonicMs() < endMs && map.epoch === epoch) {
      await sleep(clock, CHECK_INTERVAL_MS);
    }
    await this.#take(epoch);
  }

  async #take(epoch: number): Promise<void> {
    const { host, map, passBarriers } = this.#dependencies;
    const isCurrent = () => map.epoch === epoch && !this.#isClosed;
    while (isCurrent() && !(await passBarriers())) await sleep(host.clock, CHECK_INTERVAL_MS);
    if (!isCurrent()) return;
    this.#adoptedEpoch = epoch;
    map.gossip.setEpoch(epoch);
    if (map.isMigrating) this.#dependencies.announce();
    this.#check();
  }

  /**
   * Checks whether all nodes have adopted the topology, and drops the slots that this node has
   * given up.
   */
  #check(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#isClosed) return;
    const { map } = this.#dependencies;
    if (!map.isSettled && this.#isAdoptedByAll()) {
      map.isSettled = true;
      map.gossip.isAwaited = false;
      this.#dependencies.replication.repairs.settle();
    }
    if (map.isSettled && this.#mayHaveReleasedSlots) this.#drop();
    else if (!map.isSettled) this.#scheduleCheck(CHECK_INTERVAL_MS);
  }

  #scheduleCheck(ms: number): void {
    this.#timer = this.#dependencies.host.clock.after(ms, () => this.#check());
  }

  #isAdoptedByAll(): boolean {
    const { map } = this.#dependencies;
    if (this.#adoptedEpoch !== map.epoch) return false;
    return map.topology.slotOwners.every((index) => {
      const taken = map.gossip.heartbeat(index).epoch;
      return taken >= map.epoch || !isAwaited(map.members[index] as ClusterMember, taken);
    });
  }

  async #drop(): Promise<void> {
    const { host, replication } = this.#dependencies;
    const { epoch } = this.#dependencies.map;
    try {
      const isDone = await replication.dropReleasedSlots();
      if (epoch === this.#dependencies.map.epoch) this.#mayHaveReleasedSlots = !isDone;
    } catch (error) {
      // A disk that fails here also fails writes, which report the problem.
      host.log.warn('given-up slots not dropped', { why: messageOf(error) });
    }
    if (this.#mayHaveReleasedSlots && !this.#isClosed) this.#scheduleCheck(DROP_RETRY_MS);
  }
}

const MEMBERSHIP_TEXTS = {
  in: 'takes part',
  leaving: 'is leaving',
  gone: 'has left',
  lost: 'was declared lost',
  standby: 'stands by until kvorum data-center add',
} as const;

/** Returns log fields that list the membership changes and whether slots are migrating. */
function describeChanges({ members, placement }: AgreedTopology, before: AgreedTopology) {
  const news = members.flatMap(({ name, membership = 'in' }, index) => {
    const known = before.members[index];
    const isKnown = known !== undefined && (known.membership ?? 'in') === membership;
    return isKnown ? [] : [`${name} ${MEMBERSHIP_TEXTS[membership]}`];
  });
  const isMoving = placement.moving !== undefined;
  return news.length === 0 ? { isMoving } : { news: news.join(', '), isMoving };
}
