// The controller moves the cluster from one topology to the next. It is the first voter that seems
// alive. Two nodes that both consider themselves the controller are slow but never wrong, because
// the voters decide each epoch only once.
//
// The controller regularly polls the progress of all nodes. When all nodes with slots have
// adopted the current topology, it proposes the next step of the slot migration. When no slot is
// migrating and a member has too many or too few slots, or a keyspace is to be gathered or spread
// or to get other quorums, it makes a plan.
//
// Every voter also finishes a decision whose proposer has crashed or given up. Otherwise it would
// take effect with the next change, perhaps months later, and name voters that have long since
// left.

import { messageOf } from '../../../../base/errors.ts';
import { type Clock, type Log, sleep, type Timer } from '../../../../base/host/host.ts';
import { countMachines } from '../../../../base/process-names.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { DiskState } from '../../../../dynamo/protocol/disk-state.ts';
import type { ShareProgress } from '../../../../dynamo/protocol/messages/feed-messages.ts';
import type {
  TopologyReply,
  TopologyRequest,
} from '../../../../dynamo/protocol/messages/messages.ts';
import type { PeerResponse } from '../../../../dynamo/protocol/peers.ts';
import {
  slotsToTakeOver,
  slotsWaitingFor,
} from '../../../../dynamo/replication/repair/handover.ts';
import { UNKNOWN_DISK_ID, type Vote } from '../../../consensus/acceptor.ts';
import { type Proposal, type ProposalOutcome, quorumOf } from '../../../consensus/proposer.ts';
import { withHistoryStarts } from '../../../topology/disk-histories.ts';
import { findRecord } from '../../../topology/keyspace-records.ts';
import {
  hasCopiesWithoutHosts,
  withSurvivingCopies,
} from '../../../topology/losses/surviving-copies.ts';
import {
  findConfiguredChoices,
  needsPlan,
  withChoice,
  withCopysets,
  withPlan,
} from '../../../topology/partitions.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import {
  isBalanced,
  nextMigrationStep,
  type Progress,
  withDownMembers,
  withLastIncarnations,
  withNextEpoch,
  withRecovery,
  withVoters,
} from '../../../topology/steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  hasVoterMajority,
  isAwaited,
  isPresent,
  toleratesMissingReplicas,
  type Voter,
} from '../../../topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../../topology/topology-codec.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { isDrainedAndDown } from '../../reachability.ts';
import { findSlotsWithoutFullMember, withDiskSpace } from './space-progress.ts';
import type { TopologyLearner } from './topology-learner.ts';

/** Interval between two polls. */
const POLL_INTERVAL_MS = 500;
/**
 * During a migration, the interval is a share of the topology's age, within these limits. So polls
 * add little to a short step, and cost little during a long one. A new plan waits for the full
 * interval, so that it covers changes that are requested together.
 */
const MIGRATION_POLL = { share: 1 / 4, minMs: 50 };
/**
 * A step waits this long for all its slots. Afterwards half of them are enough, so that one slow
 * node does not leave the others idle.
 */
const WAIT_FOR_ALL_MS = 10_000;
/**
 * After a node has joined, a plan waits this long for the other nodes that autoscaling has ordered.
 * A node that misses the plan stays idle until the migration ends, and many slots then move twice.
 */
const ORDERED_NODES_WAIT_MS = 15_000;
/** Topology age after which switching slots advance without waiting for the filling slots. */
const OVERDUE_TRANCHE_MS = 60_000;
/** A migration proceeds without a member that has been down this long. Most restarts take less. */
const UNREACHABLE_MS = 10_000;
/** Time without news after which a member counts as silent. It exceeds any heartbeat's delay. */
const SILENT_MS = 6_000;
/**
 * If a member has not been found silent within this time, some other member must still reach it.
 */
const SILENCE_CHECK_MS_MAX = 10_000;
/** Time limit for deciding one topology. */
const DECISION_TIMEOUT_MS = 10_000;

/** What the components that request changes of the topology have in common. */
export interface ControlContext {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly controller: Controller;
}

export interface ControllerDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly learner: TopologyLearner;
  readonly proposer: TopologyProposer;
  /** Returns what this node has promised and accepted as a voter. */
  readonly vote: () => Promise<Vote | undefined>;
  /** Returns how the current plan is divided into tranches. */
  readonly planTranches: () => Pick<Progress, 'tranche' | 'unchanged'>;
  /** Resolves with whether no member has any key. */
  readonly isEmpty: () => Promise<boolean>;
  /** Resolves with the plan, with a change that must precede it, or with undefined to wait. */
  readonly checkPlan: (
    current: PlacedTopology,
    plan: AgreedTopology,
  ) => Promise<AgreedTopology | undefined>;
  /** Sends a request to any member, including this node. */
  readonly sendRequest: (
    member: MemberIndex,
    request: TopologyRequest | ShareProgress,
  ) => Promise<PeerResponse>;
}

/** The consensus interface that decides topologies: see consensus/proposer.ts. */
export interface TopologyProposer {
  decide(proposal: Proposal, limitMs: number): Promise<ProposalOutcome>;
  fetchDiskIds(members: readonly MemberIndex[]): Promise<ReadonlyMap<MemberIndex, number>>;
}

export class Controller {
  readonly #dependencies: ControllerDependencies;
  #timer: Timer | undefined;
  #isClosed = false;
  /** Maps each member that is down to the monotonic time at which this node first noticed. */
  readonly #downSinceMs = new Map<MemberIndex, number>();
  /**
   * The acceptor disk id by which topologies name this node as a voter; undefined until it is read.
   */
  #diskId: number | undefined;
  /** Monotonic time of the next check for an accepted but undecided vote of this node. */
  #voteDueMs: number;
  /** The current structure epoch, and the monotonic time at which this node learned of it. */
  #followed = { epoch: 0, sinceMs: 0 };

  constructor(dependencies: ControllerDependencies) {
    this.#dependencies = dependencies;
    this.#voteDueMs = dependencies.clock.monotonicMs() + DECISION_TIMEOUT_MS;
  }

  /** Finishes abandoned decisions when a check is due. Call it regularly. */
  tick(nowMs: number): void {
    if (nowMs < this.#voteDueMs || this.#isClosed) return;
    const { clock, log } = this.#dependencies;
    this.#voteDueMs = Number.POSITIVE_INFINITY;
    this.#finishAccepted()
      .catch((error) => log.warn('topology not changed', { why: messageOf(error) }))
      .finally(() => {
        this.#voteDueMs = clock.monotonicMs() + DECISION_TIMEOUT_MS;
      });
  }

  async #finishAccepted(): Promise<void> {
    const { map } = this.#dependencies;
    if (!map.topology.voters.some(({ member }) => member === map.self)) return;
    const vote = await this.#dependencies.vote();
    if (vote?.accepted === undefined || vote.epoch !== map.epoch + 1) return;
    const next = decodeTopology(vote.accepted.value);
    const voters = decidersOf(map.topology, next);
    const alive = voters.filter(({ member }) => map.isAlive(member));
    if (alive.length >= quorumOf(voters)) await this.#propose(next, DECISION_TIMEOUT_MS);
  }

  /**
   * Schedules a poll if there is work. Call it at startup and whenever the topology has changed.
   */
  follow(): void {
    const { clock, map } = this.#dependencies;
    const { structureEpoch: epoch, topology } = map;
    // Frequent changes of indexes or users would postpone the poll for ever.
    if (epoch === this.#followed.epoch && this.#timer !== undefined) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (epoch !== this.#followed.epoch) this.#followed = { epoch, sinceMs: clock.monotonicMs() };
    const hasChoices = findConfiguredChoices(topology, 0).length > 0;
    // A leaving member that is down may return at any time.
    const isPending = hasSlotsToMove(topology) || topology.members.some(isLeaving);
    if (isPending || hasChoices || this.#isVoteMissing()) this.#schedulePoll();
  }

  /** Requests that the cluster restores the vote of this node, whose acceptor has a new disk id. */
  reclaimVote(): void {
    this.#diskId = undefined;
    this.follow();
  }

  #schedulePoll(): void {
    if (this.#isClosed) return;
    const { clock, map } = this.#dependencies;
    const { minMs, share } = MIGRATION_POLL;
    const isMigrating = map.topology.placement.moving !== undefined;
    const wantedMs = isMigrating ? Math.max(minMs, share * this.#topologyAgeMs) : Infinity;
    this.#timer = clock.about(Math.min(wantedMs, POLL_INTERVAL_MS), () => this.#run());
  }

  get #topologyAgeMs(): number {
    return this.#dependencies.clock.monotonicMs() - this.#followed.sinceMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * Applies `change` to the topology through consensus, retrying on concurrent changes. Resolves
   * with the topology that contains the change, or the reason why there is none. If `change`
   * returns the same topology, there is nothing to decide. Rejects with any error that `change`
   * throws.
   */
  async change(change: (topology: AgreedTopology) => AgreedTopology): Promise<Outcome> {
    const { clock, map } = this.#dependencies;
    const endMs = clock.monotonicMs() + DECISION_TIMEOUT_MS;
    for (;;) {
      const { topology } = map;
      const wanted = change(topology);
      if (wanted === topology && (await this.#isLatest(topology))) {
        return { kind: 'decided', topology, isOurs: true };
      }
      if (map.topology !== topology) continue;
      // If a member does not respond, only deciding a new epoch proves that this topology was the
      // latest.
      const next = wanted === topology ? withNextEpoch(topology) : wanted;
      const decision = await this.#propose(next, endMs - clock.monotonicMs());
      if (decision.kind !== 'decided' || decision.isOurs) return decision;
      if (clock.monotonicMs() >= endMs) return { kind: 'no-majority' };
    }
  }

  /**
   * Adopts the latest topology that a member has, and resolves with whether most voters have
   * responded. It waits for members that seem down only if it needs them.
   */
  async fetchLatest(): Promise<boolean> {
    const { map } = this.#dependencies;
    const { topology } = map;
    const alive = map.listAlive();
    const areEnough = hasVoterMajority(topology, (member) => alive.includes(member));
    const states = await this.#pollStates(areEnough ? alive : map.present);
    return hasVoterMajority(topology, (member) => states.has(member));
  }

  /**
   * Installs a topology that the voters have not decided, because a majority of them is lost. It
   * appoints new voters from the members that respond. Only an operator can know that the others
   * will never return: if they do, there are two clusters.
   */
  async recover(change: (topology: AgreedTopology) => AgreedTopology): Promise<void> {
    const { proposer, learner, map } = this.#dependencies;
    await this.#pollStates(); // Polling the members also fetches any later topology.
    const diskIds = await proposer.fetchDiskIds(map.listAlive());
    const next = withLastIncarnations(
      withRecovery(map.topology, change(map.topology)),
      map.beyondIncarnation,
    );
    learner.adopt(this.#encode(withVoters({ ...next, voters: [] }, diskIds)));
    await Promise.all([this.#pollStates(), learner.hasStored(next.epoch)]);
  }

  /** Returns the voters that report that they have lost their votes along with their disks. */
  async findVotersWithoutVote(voters: readonly Voter[]): Promise<Voter[]> {
    const { proposer, map } = this.#dependencies;
    const alive = voters.map(({ member }) => member).filter((member) => map.isAlive(member));
    const diskIds = await proposer.fetchDiskIds(alive);
    return voters.filter(({ member, birth }) => {
      return birth !== UNKNOWN_DISK_ID && (diskIds.get(member) ?? birth) !== birth;
    });
  }

  /**
   * Whether no member receives anything from `member`. It may be alive although this node cannot
   * reach it, or although this node has just started and received nothing from it yet.
   */
  async isSilent(member: MemberIndex): Promise<boolean> {
    const { clock, map } = this.#dependencies;
    const fromMs = clock.monotonicMs();
    while (!map.isRunning(member)) {
      const nowMs = clock.monotonicMs();
      const silentMs = map.gossip.detector.silentMs(member, nowMs) ?? nowMs - fromMs;
      if (silentMs >= SILENT_MS) return true;
      if (nowMs - fromMs >= SILENCE_CHECK_MS_MAX) return false;
      await sleep(clock, POLL_INTERVAL_MS);
    }
    return false;
  }

  async #run(): Promise<void> {
    this.#timer = undefined;
    const { log, map } = this.#dependencies;
    const { epoch } = map;
    try {
      if (this.#isVoteMissing()) await this.#renewVote();
      if (this.isController) await this.#followConfiguration();
      if (this.isController && this.hasWork && map.epoch === epoch) await this.#step();
    } catch (error) {
      log.warn('topology not changed', { why: messageOf(error) });
    }
    if (map.epoch === epoch) this.follow();
  }

  /**
   * Records the `partition` settings in the topology. A setting waits until all members have it,
   * because otherwise each new controller of a rolling restart could reverse the migration.
   */
  async #followConfiguration(): Promise<void> {
    const { map } = this.#dependencies;
    const isAgreed = (keyspace: number, member: MemberIndex) =>
      member === map.self ||
      findRecord(map.topology.definitions, keyspace) !== undefined ||
      map.fingerprints.isSameOn(member, keyspace);
    const choice = findConfiguredChoices(map.topology, map.wallMs()).find(({ keyspace }) => {
      return map.present.every((member) => isAgreed(keyspace, member));
    });
    if (choice === undefined) return;
    await this.change((latest) => withChoice(latest, choice, map.topology.configured));
  }

  /** Whether the topology names this node as a voter, but with a different acceptor disk id. */
  #isVoteMissing(): boolean {
    const { self, topology } = this.#dependencies.map;
    const own = topology.voters.find(({ member }) => member === self);
    return own !== undefined && own.birth !== UNKNOWN_DISK_ID && own.birth !== this.#diskId;
  }

  /**
   * Restores this node's vote. After losing its disk, a voter has none until a new topology names
   * it again.
   */
  async #renewVote(): Promise<void> {
    const { proposer, map } = this.#dependencies;
    this.#diskId ??= (await proposer.fetchDiskIds([map.self])).get(map.self);
    if (this.#diskId !== undefined && this.#isVoteMissing()) await this.change(withNextEpoch);
  }

  /** Whether a membership change or a slot migration is in progress. */
  get hasWork(): boolean {
    const { map } = this.#dependencies;
    if (hasSlotsToMove(map.topology)) return true;
    return map.members.some((member, index) => isLeaving(member) && !isDrainedAndDown(map, index));
  }

  get isController(): boolean {
    const { map } = this.#dependencies;
    return map.topology.voters.find(({ member }) => map.isAlive(member))?.member === map.self;
  }

  async #step(): Promise<void> {
    const { map } = this.#dependencies;
    const { topology } = map;
    const states = await this.#pollStates();
    if (map.topology !== topology) return;
    // A clone is converted without the configuration, so it still has the copies of the original.
    if (hasCopiesWithoutHosts(topology)) {
      const next = withSurvivingCopies(topology, withNextEpoch(topology));
      await this.#propose(next, DECISION_TIMEOUT_MS);
      return;
    }
    const unreachable = this.#findUnreachableMembers(states);
    if (unreachable === 'unknown') return;
    if (unreachable !== undefined) {
      await this.#propose(withDownMembers(topology, unreachable), DECISION_TIMEOUT_MS);
      return;
    }
    const isIdle = topology.placement.moving === undefined;
    const next =
      isIdle && needsPlan(topology, topology.configured)
        ? await this.#plan(topology)
        : nextMigrationStep(topology, withDiskSpace(this.#progressOf(states), map));
    const step = next?.consumers?.length
      ? await this.#addHistories(next, [...states.keys()])
      : next;
    if (step !== undefined && map.topology === topology) {
      await this.#propose(step, DECISION_TIMEOUT_MS);
    }
  }

  /** Resolves with undefined if one of the members does not report the history of its disk. */
  async #addHistories(
    next: AgreedTopology,
    members: readonly MemberIndex[],
  ): Promise<AgreedTopology | undefined> {
    const { sendRequest } = this.#dependencies;
    const starts = new Map<MemberIndex, DiskState>();
    const request = { kind: 'feed-share', progress: [], acknowledged: undefined } as const;
    const requests = members.map(async (member) => {
      const response = await sendRequest(member, request);
      if (response.kind === 'feed-shared') starts.set(member, response.historyStart);
    });
    await Promise.all(requests);
    return starts.size === requests.length ? withHistoryStarts(next, starts) : undefined;
  }

  async #plan(topology: PlacedTopology): Promise<AgreedTopology | undefined> {
    if (isPartlyGrown(topology) && this.#topologyAgeMs < ORDERED_NODES_WAIT_MS) return undefined;
    const inCopysets = isBalanced(topology) ? undefined : await this.planIfEmpty(topology);
    if (inCopysets !== undefined) return inCopysets;
    return await this.#dependencies.checkPlan(topology, withPlan(topology, topology.configured));
  }

  /** Plans the copysets of a new cluster for an idle topology, if the cluster has no keys. */
  async planIfEmpty(topology: AgreedTopology): Promise<AgreedTopology | undefined> {
    const { isEmpty, map } = this.#dependencies;
    if (!(await isEmpty())) return undefined;
    return withCopysets(topology, map.topology.configured);
  }

  /**
   * Returns the members to mark as unreachable in the next topology. Returns undefined if they are
   * already marked and all other members have adopted the current topology, and `unknown` while the
   * controller is waiting for a member.
   */
  #findUnreachableMembers(
    states: ReadonlyMap<MemberIndex, TopologyReply>,
  ): ReadonlySet<MemberIndex> | 'unknown' | undefined {
    const { clock, map } = this.#dependencies;
    const { epoch, members, slotOwners } = map.topology;
    const nowMs = clock.monotonicMs();
    const unreachable = new Set<MemberIndex>();
    let hasChanged = false;
    for (const [index, member] of members.entries()) {
      if (map.isAlive(index)) this.#downSinceMs.delete(index);
      else if (!this.#downSinceMs.has(index)) this.#downSinceMs.set(index, nowMs);
      const taken = states.get(index)?.taken ?? map.gossip.heartbeat(index).epoch;
      if (!isAwaited(member, taken)) {
        // Each step would renew the mark of a member that is back, and so keep it out.
        const isBack = isPresent(member) && map.isAlive(index) && slotOwners.includes(index);
        if (isBack && toleratesMissingReplicas(map.topology)) return 'unknown';
        if (isPresent(member)) unreachable.add(index);
        continue;
      }
      if (taken === epoch && states.has(index)) {
        if (member.awayIn !== undefined) hasChanged = true;
        continue;
      }
      if (!slotOwners.includes(index)) continue;
      if (nowMs - (this.#downSinceMs.get(index) ?? nowMs) < UNREACHABLE_MS) return 'unknown';
      unreachable.add(index);
      hasChanged = true;
    }
    return hasChanged ? unreachable : undefined;
  }

  /**
   * Whether a majority of the voters responds and knows no later topology. A change that is still
   * being decided may be missed.
   */
  async isCurrentWithMajority(): Promise<boolean> {
    const { map } = this.#dependencies;
    const { topology } = map;
    const states = await this.#pollStates();
    return map.topology === topology && hasVoterMajority(topology, (member) => states.has(member));
  }

  /** Whether no member knows a later topology. False unless all members respond. */
  async #isLatest(topology: PlacedTopology): Promise<boolean> {
    const { map } = this.#dependencies;
    if (!map.areAllAlive()) return false;
    const states = await this.#pollStates();
    return map.topology === topology && map.present.every((member) => states.has(member));
  }

  /**
   * Polls the progress of all members and sends them the current topology. Adopting it keeps a node
   * busy for a few milliseconds, so nodes get it one at a time and requests find the others free.
   * The newest members come first, because they take over slots.
   */
  async #pollStates(
    members = this.#dependencies.map.present,
  ): Promise<ReadonlyMap<MemberIndex, TopologyReply>> {
    const { sendRequest, learner, map } = this.#dependencies;
    const states = new Map<MemberIndex, TopologyReply>();
    const { epoch } = map;
    let previousExchange: Promise<unknown> = Promise.resolve();
    const exchange = async (member: MemberIndex, topology?: Buffer) => {
      const response = await sendRequest(member, { kind: 'exchange-topology', epoch, topology });
      if (response.kind !== 'topology') return;
      states.set(member, response);
      if (response.topology !== undefined) learner.adopt(response.topology);
    };
    const exchanges = members.toReversed().map((member) => {
      if (map.gossip.heartbeat(member).epoch >= epoch) return exchange(member);
      if (!map.isAlive(member)) return exchange(member, learner.encoded);
      const queuedExchange = previousExchange.then(() => exchange(member, learner.encoded));
      previousExchange = queuedExchange;
      return queuedExchange;
    });
    await Promise.all(exchanges);
    return states;
  }

  #progressOf(states: ReadonlyMap<MemberIndex, TopologyReply>): Progress {
    const { map } = this.#dependencies;
    const { topology } = map;
    let open = SlotSet.NONE;
    for (const member of map.present) {
      if (map.isUnreachable(member)) continue; // The slots that need it are held up.
      const bits = states.get(member)?.handedOver;
      const taken = bits === undefined ? SlotSet.NONE : SlotSet.ofBits(bits);
      for (const { number } of topology.configured) {
        if (topology.twinOf(number) !== number) continue;
        const spared = findSlotsWithoutFullMember(map, number, member);
        const due = slotsToTakeOver(map, number, member).without(spared);
        open = open.union(slotsWaitingFor(map, number, due).without(taken));
      }
    }
    return {
      heldUp: topology.slotsWhere((slot) => topology.blockingMembers(slot).length > 0),
      handedOver: SlotSet.ALL.without(open),
      lastOf: (member) => {
        const { incarnation, keepsForOthers } = states.get(member) ?? {};
        return keepsForOthers === false ? incarnation : undefined;
      },
      ...this.#dependencies.planTranches(),
      waitsForAll: this.#topologyAgeMs < WAIT_FOR_ALL_MS,
      isOverdue: this.#topologyAgeMs >= OVERDUE_TRANCHE_MS,
    };
  }

  async #propose(next: AgreedTopology, limitMs: number): Promise<Outcome> {
    const { proposer, learner, map } = this.#dependencies;
    const { topology } = map;
    const voters = decidersOf(topology, next);
    const diskIds = await this.#collectDiskIds(voters, limitMs);
    if (diskIds === undefined) return { kind: 'no-majority' };
    const complete = withLastIncarnations(withVoters(next, diskIds), map.beyondIncarnation);
    const value = this.#encode(complete);
    const proposal = { epoch: next.epoch, value, voters };
    const decision = await proposer.decide(proposal, limitMs);
    if (decision.kind !== 'decided') return decision;
    const decided = decodeTopology(decision.value);
    learner.adopt(decision.value);
    // Make the decision durable before reporting it, so that it survives a power failure of all
    // nodes.
    await Promise.all([this.#pollStates(), learner.hasStored(decision.epoch)]);
    return { kind: 'decided', topology: decided, isOurs: decision.value.equals(value) };
  }

  #encode(next: AgreedTopology): Buffer {
    const { map } = this.#dependencies;
    const release = Math.max(map.release, next.release ?? 0, map.releases.findAllowed(next));
    return encodeTopology({ ...next, release, hasTwoPhaseCommit: true });
  }

  /**
   * Returns the acceptor disk ids of the members that respond. Waits for all voters whose ids are
   * unknown, because they must agree in any case, and without them the next topology could name a
   * single voter, whose disk would then be the only one that can decide anything.
   */
  async #collectDiskIds(
    voters: readonly Voter[],
    limitMs: number,
  ): Promise<ReadonlyMap<MemberIndex, number> | undefined> {
    const { clock, proposer, map } = this.#dependencies;
    const endMs = clock.monotonicMs() + limitMs;
    for (;;) {
      const diskIds = await proposer.fetchDiskIds(map.listAlive());
      if (voters.every(({ member, birth }) => birth !== UNKNOWN_DISK_ID || diskIds.has(member))) {
        return diskIds;
      }
      if (clock.monotonicMs() + POLL_INTERVAL_MS >= endMs) return undefined;
      await sleep(clock, POLL_INTERVAL_MS);
    }
  }
}

/**
 * Returns the voters that decide `next`. The voters of the first epoch must all agree (see
 * Proposer), but a voter that is declared lost never will. Any two groups that remain have a member
 * in common.
 */
export function decidersOf({ voters }: AgreedTopology, next: AgreedTopology): readonly Voter[] {
  const left = voters.filter(({ member, birth }) => {
    return birth !== UNKNOWN_DISK_ID || !isLostIn(next, member);
  });
  return 2 * left.length > voters.length ? left : voters;
}

function isLostIn({ members }: AgreedTopology, member: MemberIndex): boolean {
  return members[member]?.membership === 'lost';
}

/**
 * Whether some of the nodes that autoscaling has ordered have joined, but not all. A new machine is
 * expected to bring as many processes as the other machines have.
 */
function isPartlyGrown({ members, slotOwners, wanted = 0 }: PlacedTopology): boolean {
  const present = members.filter(isPresent);
  const owners = members.filter((member, index) => isPresent(member) && slotOwners.includes(index));
  const expected = wanted * Math.floor(owners.length / countMachines(owners));
  return owners.length < present.length && present.length < expected;
}

/** Whether slots are migrating or have to. */
function hasSlotsToMove(topology: PlacedTopology): boolean {
  return topology.placement.moving !== undefined || needsPlan(topology, topology.configured);
}

function isLeaving({ membership }: ClusterMember): boolean {
  return membership === 'leaving';
}

export type Outcome =
  | {
      readonly kind: 'decided';
      readonly topology: AgreedTopology;
      /**
       * Whether the decided topology is our proposal, and not a concurrent proposal of another
       * node.
       */
      readonly isOurs: boolean;
    }
  | Exclude<ProposalOutcome, { readonly kind: 'decided' }>;
