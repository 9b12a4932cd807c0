// Takes each new topology that the cluster decides: from the steward, which sends it, or from any
// node whose frames have a later epoch.
//
//   arrived  → requests route by it from the next one on
//   recorded → it is in the data directory, and what the node is to get is marked as being rebuilt
//   taken    → all requests that began under an earlier one are over; heartbeats say so
//   settled  → all nodes with slots have taken it, but for those that are away: comparisons count
//              for the hand-over of slots, and this node drops the slots that it has given up
//
// A slot takes its next step only after the present one has settled, so no two nodes are ever two
// steps apart.

import { messageOf } from '../../base/errors.ts';
import type { Host, Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { answerOf } from '../../protocol/cluster-view.ts';
import type { Decree } from '../../protocol/consensus-messages.ts';
import type { Reply, TopologyReply, TopologyRequest } from '../../protocol/messages.ts';
import { dropGivenUp } from '../../replication/repair/released-slots.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import type { RoundMember } from '../../replication/tombstone-gc/round-member.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isAwaited,
  PlacedTopology,
} from '../../topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../topology/topology-codec.ts';
import type { ClusterMap } from '../cluster-map.ts';

/**
 * How long nodes wait for the steward, which sends a topology to one after the other, before they
 * fetch it: the newest one so long, the next one twice as long, and so on.
 */
const TURN_MS = 50;
const TURNS_MAX = 8;
/** Interval of the checks while a topology is not settled. */
const LOOK_MS = 50;
/** The same while somebody waits until it is in the directory, which takes a few syncs. */
const RECORD_MS = 5;
/** Interval of the attempts to drop slots that still have hints. */
const DROP_MS = 5_000;
/** Assumed throughput of the slowest write, in bytes per millisecond; as in admission.ts. */
const BYTES_PER_MS = 2 * 1024;

export interface FollowerParts {
  readonly map: ClusterMap;
  readonly host: Pick<Host, 'clock' | 'log'>;
  readonly context: ReplicationContext;
  readonly rounds: RoundMember;
  /** Called right before and right after requests begin to route by another topology. */
  readonly onSwap: { before(): void; after(before: PlacedTopology): void };
  /** The slots that were handed over to this node, as in TopologyReply. */
  readonly handedOver: () => Buffer;
  readonly onSettled: () => void;
}

export class TopologyFollower {
  readonly #parts: FollowerParts;
  #encoded: Buffer;
  #taken: number;
  /** The epoch of the topology that is in the data directory. */
  #recorded: number;
  /** Whether it may still have copies of slots that it has given up. */
  #hasGivenUp = true;
  #timer: Timer | undefined;
  #isClosed = false;
  /** Members that were asked for a later topology and have not answered yet. */
  readonly #asked = new Set<MemberIndex>();

  constructor(parts: FollowerParts) {
    this.#parts = parts;
    const { topology } = parts.map;
    this.#encoded = encodeTopology(topology);
    this.#taken = topology.epoch;
    this.#recorded = topology.epoch;
  }

  get encoded(): Buffer {
    return this.#encoded;
  }

  /** As the voters know it. */
  get decree(): Decree {
    return { epoch: this.#parts.map.epoch, value: this.#encoded };
  }

  /** Whether a start would begin by the topology of this epoch, or a later one. Waits for that. */
  async remembers(epoch: number): Promise<boolean> {
    const { context, host } = this.#parts;
    const endMs = host.clock.monotonicMs() + context.requestMs;
    while (this.#recorded < epoch) {
      if (this.#isClosed || host.clock.monotonicMs() >= endMs) return false;
      await new Promise<void>((resolve) => void host.clock.after(RECORD_MS, resolve));
    }
    return true;
  }

  /** The latest epoch under which all open requests of this node began. */
  get taken(): number {
    return this.#taken;
  }

  start(): void {
    this.#look();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Answers another node, and takes its topology if that is newer. */
  exchange({ epoch, topology }: TopologyRequest): Reply {
    if (topology !== undefined && epoch > this.#parts.map.epoch) {
      this.take(topology);
    }
    return this.state(epoch);
  }

  /** What this node tells an asker that routes by `epoch`. */
  state(epoch: number): TopologyReply {
    const { map, context } = this.#parts;
    return {
      kind: 'topology',
      epoch: map.epoch,
      taken: this.#taken,
      topology: map.epoch > epoch ? this.#encoded : undefined,
      handedOver: this.#parts.handedOver(),
      keepsForOthers: !map.isSettled || this.#hasGivenUp || !context.hints.isEmpty,
      incarnation: context.engine.identity.incarnation,
    };
  }

  /** A frame of the member had this epoch. */
  hear(member: MemberIndex, epoch: number): void {
    const { host, map } = this.#parts;
    map.heardEpoch = Math.max(map.heardEpoch, epoch);
    if (epoch <= map.epoch || this.#asked.has(member) || this.#isClosed) return;
    this.#asked.add(member);
    const { slotHolders } = map.topology;
    const turn = Math.min(slotHolders.length - slotHolders.indexOf(map.self), TURNS_MAX);
    host.clock.after(turn * TURN_MS, () => this.#fetchFrom(member, epoch));
  }

  async #fetchFrom(member: MemberIndex, epoch: number): Promise<void> {
    const { context, map, host } = this.#parts;
    if (epoch <= map.epoch || this.#isClosed) {
      this.#asked.delete(member);
      return;
    }
    const request = { kind: 'exchange-topology', epoch: map.epoch } as const;
    const answer = await answerOf(context.peers, member, request, context.requestMs);
    this.#asked.delete(member);
    if (answer.kind !== 'topology' || answer.topology === undefined) return;
    // Another member may have been faster.
    if (answer.epoch <= map.epoch) return;
    try {
      this.take(answer.topology);
    } catch (error) {
      host.log.warn('topology not taken', { from: member, why: messageOf(error) });
    }
  }

  /**
   * Does nothing if the topology is not newer. Throws as decodeTopology, PlacedTopology and
   * Engine.write.
   */
  take(encoded: Buffer): void {
    const { context, host, map, onSwap, rounds } = this.#parts;
    const agreed = decodeTopology(encoded);
    if (agreed.epoch <= map.epoch || this.#isClosed) return;
    const keyspaces = map.topology.configured;
    const before = map.topology;
    const placed = new PlacedTopology({ ...agreed, keyspaces }, before);
    onSwap.before();
    map.take(placed);
    rounds.leaveAll();
    context.rebuild.follow(before);
    this.#coverGained(before, placed);
    onSwap.after(before);
    this.#encoded = Buffer.from(encoded);
    this.#hasGivenUp = true;
    host.log.info('topology', { epoch: agreed.epoch, ...newsIn(agreed, before) });
    this.#record(agreed.epoch);
  }

  /** Keys that a flush has removed stay so in the slots that this node gets. */
  #coverGained(before: PlacedTopology, placed: PlacedTopology): void {
    const { context, map } = this.#parts;
    for (const keyspace of context.keyspaces) {
      const gained = placed.heldBy(keyspace, map.self).without(before.heldBy(keyspace, map.self));
      context.watermarks.coverGained(keyspace.number, gained);
    }
  }

  async #record(epoch: number): Promise<void> {
    const { context, host, map } = this.#parts;
    const { admission, clock, engine, requestMs } = context;
    const { inFlightBytes } = admission;
    admission.countEarlier();
    const endMs = clock.monotonicMs() + requestMs + inFlightBytes / BYTES_PER_MS;
    try {
      // First what says which slots are being rebuilt: without it, empty copies would have a vote.
      await context.rebuild.record();
      if (map.epoch === epoch) {
        await engine.followTopology(this.#encoded);
        this.#recorded = epoch;
      }
    } catch (error) {
      host.log.warn('topology not recorded', { epoch, why: messageOf(error) });
      if (!this.#isClosed) clock.after(requestMs, () => this.#record(epoch));
      return;
    }
    while (admission.hasEarlier && clock.monotonicMs() < endMs && map.epoch === epoch) {
      await new Promise<void>((resolve) => clock.after(LOOK_MS, resolve));
    }
    if (map.epoch !== epoch || this.#isClosed) return;
    this.#taken = epoch;
    map.gossip.took(epoch);
    this.#look();
  }

  /** Checks whether all nodes have taken the topology, and drops what this one has given up. */
  #look(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#isClosed) return;
    const { map } = this.#parts;
    if (!map.isSettled && this.#isTakenByAll()) {
      map.isSettled = true;
      map.gossip.isAwaited = false;
      this.#parts.onSettled();
    }
    if (map.isSettled && this.#hasGivenUp) this.#drop();
    else if (!map.isSettled) this.#lookAgain(LOOK_MS);
  }

  #lookAgain(ms: number): void {
    this.#timer = this.#parts.host.clock.after(ms, () => this.#look());
  }

  #isTakenByAll(): boolean {
    const { map } = this.#parts;
    if (this.#taken !== map.epoch) return false;
    return map.topology.slotHolders.every((index) => {
      const taken = map.gossip.heartbeat(index).epoch;
      return taken >= map.epoch || !isAwaited(map.members[index] as ClusterMember, taken);
    });
  }

  async #drop(): Promise<void> {
    const { context, host, rounds } = this.#parts;
    const { epoch } = this.#parts.map;
    try {
      const isDone = await dropGivenUp(context, rounds);
      if (epoch === this.#parts.map.epoch) this.#hasGivenUp = !isDone;
    } catch (error) {
      // A disk that refuses this also refuses writes, which report it.
      host.log.warn('given-up slots not dropped', { why: messageOf(error) });
    }
    if (this.#hasGivenUp && !this.#isClosed) this.#lookAgain(DROP_MS);
  }
}

const NEWS = {
  in: 'takes part',
  leaving: 'is leaving',
  gone: 'has left',
  lost: 'was declared lost',
} as const;

/** For the log: who has come or gone, and whether slots are on their way. */
function newsIn({ members, placement }: AgreedTopology, before: AgreedTopology) {
  const news = members.flatMap(({ name, membership = 'in' }, index) => {
    const known = before.members[index];
    const isKnown = known !== undefined && (known.membership ?? 'in') === membership;
    return isKnown ? [] : [`${name} ${NEWS[membership]}`];
  });
  const isMoving = placement.moving !== undefined;
  return news.length === 0 ? { isMoving } : { news: news.join(', '), isMoving };
}
