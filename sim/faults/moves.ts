// Changes the membership while clients are running: members join, leave, are replaced, fail
// permanently or change their capacity, keyspaces are gathered and spread, large clusters are
// placed in copysets, and plans are cancelled. The cluster decides each change and migrates the
// slots itself. This module plays the operator, who requests a change and retries until it is
// decided.
//
// A member fails permanently only when the disk-loss guard allows its disk to be destroyed. Half of
// these machines hang instead of crashing and resume later, when all other nodes must ignore them.
//
// Some plans are cancelled when their slots have switched, just after a member has crashed or been
// cut off. It is marked as down at once, because the controller would wait for most of a run.
//
// Oracle O15 (left behind) checks that a member that has left keeps no copies.

import { KvorumError } from '../../src/base/errors.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { needsPlan } from '../../src/cluster/topology/partitions.ts';
import {
  withCancelledMigration,
  withChangedMember,
  withDownMembers,
} from '../../src/cluster/topology/steps.ts';
import { type AgreedTopology, SWITCHING } from '../../src/cluster/topology/topology.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import { restart } from '../runs/recovery.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskLossGuard } from './disk-loss-guard.ts';
import { MINIMUM_LAYOUT } from './fault-profile.ts';
import { KeyspaceChurn } from './keyspace-churn.ts';

/** Number of times that each kind of change was decided. */
export interface MoveCounts {
  joined: number;
  replaced: number;
  left: number;
  lost: number;
  resized: number;
  cancelled: number;
  /** Cancellations that have ended while a member was marked as down. */
  cancelledWithout: number;
  repartitioned: number;
  recopied: number;
  created: number;
  dropped: number;
}

export interface MoveDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly lossGuard: DiskLossGuard;
  /** Data center of each of the first nodes; undefined if there is only one. */
  readonly dataCenters: readonly string[] | undefined;
  /** The data center of each member that the copies need; `MINIMUM_LAYOUT` by default. */
  readonly minimumLayout?: readonly string[];
  /** Restarts a stopped node after a delay. */
  readonly startLater: (name: string) => void;
}

/** Mean time between two membership changes. */
const CHANGE_MS = 1_000;
/** Delay before an undecided change is requested again. */
const RETRY_MS = 500;
/**
 * Timeout of a change request, needed because the contacted node may crash. It is longer than
 * Controller.change() takes.
 */
const DECIDE_MS_MAX = 15_000;
/** A cluster grows to this size, or by one member if it has begun with more or needs that many. */
const MEMBERS_MAX = 6;
/** Maximum time for the remaining migrations to finish after the faults have ended. */
const SETTLE_MS_MAX = 240_000;
const STEP_MS = 500;
/** The share of the runs in which members fail before cancellations. */
const OUTAGES_CHANCE = 0.3;
/** A member that fails before a cancellation returns when that has ended, or after this time. */
const OUTAGE_MS_MAX = 20_000;
/** Interval at which the stages of a migration are checked. */
const WATCH_MS = 50;
/**
 * The key in the map of pending changes for a plan cancellation, which concerns no single member.
 */
const PLAN = 'a plan';

type Change = (topology: AgreedTopology) => AgreedTopology;

export class Moves {
  readonly counts: MoveCounts = {
    joined: 0,
    replaced: 0,
    left: 0,
    lost: 0,
    resized: 0,
    cancelled: 0,
    repartitioned: 0,
    cancelledWithout: 0,
    recopied: 0,
    created: 0,
    dropped: 0,
  };
  readonly keyspaces: KeyspaceChurn;
  readonly #dependencies: MoveDependencies;
  readonly #random: SimRandom;
  readonly #outageRandom: SimRandom;
  readonly #minimumLayout: readonly string[];
  readonly #membersMax: number;
  /** Maps the name of every past or current member to its data center. */
  readonly #dataCenterByName: Map<string, string | undefined>;
  /** Maps a member's name to its pending change. */
  readonly #pending = new Map<string, Promise<void>>();
  /** Members whose departure has been requested but not yet decided. */
  readonly #leaving = new Set<string>();
  readonly #gone: string[] = [];
  #isFinished = false;
  #isSettled = false;

  constructor(parts: MoveDependencies) {
    this.#dependencies = parts;
    this.#random = parts.world.random.fork('moves');
    this.#outageRandom = this.#random.fork('outages');
    const { cluster, dataCenters } = parts;
    const size = cluster.names.length;
    this.#minimumLayout = parts.minimumLayout ?? MINIMUM_LAYOUT;
    const isLarge = size > MEMBERS_MAX || this.#minimumLayout.length === MEMBERS_MAX;
    this.#membersMax = isLarge ? size + 1 : MEMBERS_MAX;
    this.keyspaces = new KeyspaceChurn({
      ...{ ...parts, counts: this.counts },
      request: (send) => this.#requestFromAnyNode(send),
    });
    this.#dataCenterByName = new Map(
      cluster.names.map((name, index) => [name, dataCenters?.[index]]),
    );
  }

  start(): void {
    this.#scheduleChange();
    if (this.#outageRandom.chance(OUTAGES_CHANCE)) void this.#cancelSwitchedPlans();
  }

  #scheduleChange(): void {
    this.#dependencies.world.after(this.#random.exponential(CHANGE_MS), 'membership change', () => {
      if (this.#isSettled) return;
      this.#dismissDepartedMembers();
      if (!this.#isFinished) this.#startRandomChange();
      this.#scheduleChange();
    });
  }

  /** Stops requesting changes. Pending changes run to completion. */
  stop(): void {
    this.#isFinished = true;
    this.keyspaces.stop();
  }

  /**
   * Waits until all changes are decided and all migrations have finished. Call this after all
   * faults have ended.
   */
  async settle(): Promise<void> {
    const { world, cluster, history } = this.#dependencies;
    const isAtRest = () => this.keyspaces.restore() && this.#pending.size === 0 && this.#isStable();
    for (let waitedMs = 0; !isAtRest(); waitedMs += STEP_MS) {
      if (waitedMs > SETTLE_MS_MAX) {
        const states = cluster.running().map(({ topology }) => describeTopology(topology));
        const open = [...this.#pending.keys()];
        history.violations.push(
          `never at rest: pending changes [${open}], topologies ${JSON.stringify(states)}`,
        );
        break;
      }
      // A node that the guard saved from permanent loss is restarted only here, and other nodes may
      // be waiting for it.
      await restart({ world, cluster, names: cluster.names });
      await world.runFor(STEP_MS);
      this.#dismissDepartedMembers();
    }
    this.#isSettled = true;
  }

  #isStable(): boolean {
    const { cluster } = this.#dependencies;
    const { epoch, members } = cluster.topology;
    if (members.some((member) => isGone(member) && cluster.names.includes(member.name)))
      return false;
    return cluster.names.every((name) => {
      const topology = cluster.node(name)?.topology;
      if (topology?.epoch !== epoch || topology.placement.moving !== undefined) return false;
      return !needsPlan(topology, topology.configured) && !topology.members.some(isLeaving);
    });
  }

  #startRandomChange(): void {
    const { cluster } = this.#dependencies;
    const free = cluster.names.filter((name) => {
      return !this.#pending.has(name) && stays(cluster.topology, name);
    });
    const changes = [() => this.#join(), () => this.#join(), () => this.#cancel()];
    changes.push(() => this.#repartition());
    if (this.#membersMax > MEMBERS_MAX) changes.push(() => this.#placeInCopysets());
    if (free.length > 0) {
      const name = this.#random.pick(free);
      changes.push(() => this.#resize(name));
      changes.push(() => this.#leave(name));
      changes.push(() => this.#replace(name));
      if (this.#isDispensable(name)) changes.push(() => this.#lose(name));
    }
    this.#random.pick(changes)();
  }

  /**
   * Returns whether the other members can hold all copies, whichever pending changes are decided.
   */
  #isDispensable(name: string): boolean {
    if (this.#pending.has(PLAN)) return false;
    return this.#hasEnoughMembers(this.#dependencies.cluster.topology, [name, ...this.#leaving]);
  }

  /** Returns whether the remaining members can hold all copies. */
  #hasEnoughMembers(topology: AgreedTopology, without: readonly string[] = []): boolean {
    const { cluster, dataCenters } = this.#dependencies;
    const staying = cluster.names.filter(
      (name) => stays(topology, name) && !without.includes(name),
    );
    if (dataCenters === undefined) return staying.length >= this.#minimumLayout.length;
    const places = staying.map((each) => this.#dataCenterByName.get(each));
    return this.#minimumLayout.every((dataCenter) => {
      const countIn = (list: readonly unknown[]) => list.filter((at) => at === dataCenter).length;
      return countIn(places) >= countIn(this.#minimumLayout);
    });
  }

  #join(): void {
    const { cluster, dataCenters } = this.#dependencies;
    if (cluster.names.length + this.#pending.size >= this.#membersMax) return;
    const isBack = this.#gone.length > 0 && this.#random.chance(0.5);
    const name = isBack ? (this.#gone.shift() as string) : this.#newName();
    const dataCenter =
      this.#dataCenterByName.get(name) ?? (dataCenters && this.#random.pick(this.#minimumLayout));
    this.#begin(name, async () => {
      await this.#add(name, { dataCenter });
      this.counts.joined += 1;
    });
  }

  /** Replaces the member `old` with a new member. */
  #replace(old: string): void {
    const name = this.#newName();
    this.#begin(name, async () => {
      await this.#add(name, { dataCenter: this.#dataCenterByName.get(old), replaces: old });
      this.counts.replaced += 1;
    });
  }

  #newName(): string {
    return `n${this.#dataCenterByName.size + 1}`;
  }

  /** Retries the join until the member is in the topology, then starts its node. */
  async #add(
    name: string,
    at: { readonly dataCenter: string | undefined; readonly replaces?: string },
  ): Promise<void> {
    const { cluster, startLater, world } = this.#dependencies;
    this.#dataCenterByName.set(name, at.dataCenter);
    while (!cluster.names.includes(name)) {
      const joining = this.#requestFromAnyNode((asked) => cluster.join(name, at, asked));
      if ((await joining) === undefined) await world.sleep(RETRY_MS);
    }
    if (!world.node(name).isUp) startLater(name);
  }

  #leave(name: string): void {
    this.#begin(name, async () => {
      this.#leaving.add(name);
      await this.#decide(name, { membership: 'leaving' });
      this.#leaving.delete(name);
    });
  }

  #resize(name: string): void {
    const capacity = this.#random.pick([1, 2, 3]);
    this.#begin(name, async () => {
      await this.#decide(name, { capacity });
      this.counts.resized += 1;
    });
  }

  /** Gathers or spreads a keyspace, unless its configuration sets its mode. */
  #repartition(): void {
    const free = this.#dependencies.cluster.topology.configured.filter((each) => !each.partition);
    if (free.length === 0) return;
    const { name } = this.#random.pick(free);
    const partition = this.#random.pick(['none', 'none', 'slots'] as const);
    this.#begin(`keyspace ${name}`, async () => {
      const request = (node: Node) => node.members.setPartition(name, partition);
      const outcome = await this.#requestFromAnyNode(request);
      if (outcome?.kind === 'decided') this.counts.repartitioned += 1;
    });
  }

  #placeInCopysets(): void {
    this.#begin('copysets', async () => {
      await this.#requestFromAnyNode((node) => node.members.placeInCopysets());
    });
  }

  #cancel(): void {
    this.#begin(PLAN, async () => {
      await this.#requestCancellation();
    });
  }

  /** Resolves with whether the cancellation was decided. */
  async #requestCancellation(): Promise<boolean> {
    const change: Change = (topology) => {
      const next = withCancelledMigration(topology);
      if (!this.#hasEnoughMembers(next)) throw tooFew();
      return next;
    };
    const outcome = await this.#requestFromAnyNode((asked) => asked.changeTopology(change));
    if (outcome?.kind === 'decided') this.counts.cancelled += 1;
    return outcome?.kind === 'decided';
  }

  async #cancelSwitchedPlans(): Promise<void> {
    const { cluster, world } = this.#dependencies;
    while (!this.#isFinished) {
      const { moving } = cluster.topology.placement;
      if (moving?.isOriginal && moving.stages.some((stage) => stage >= SWITCHING)) {
        this.#begin(PLAN, () => this.#cancelDuringOutage());
      }
      await world.sleep(WATCH_MS);
    }
  }

  async #cancelDuringOutage(): Promise<void> {
    const { cluster, startLater, world } = this.#dependencies;
    const random = this.#outageRandom;
    const { members, slotOwners } = cluster.topology;
    // The newest member is usually a receiver.
    const index = random.chance(0.5) ? Math.max(...slotOwners) : random.pick(slotOwners);
    const name = members[index]?.name as string;
    if (cluster.node(name) === undefined) return;
    const isCrash = random.chance(0.5);
    if (isCrash) cluster.crash(name);
    else world.network.isolate(name);
    if (await this.#requestCancellation()) {
      const mark: Change = (topology) => withDownMembers(topology, new Set([index]));
      await this.#requestFromAnyNode((asked) => asked.changeTopology(mark));
      const isMoving = () => cluster.topology.placement.moving !== undefined;
      const endMs = world.nowMs + OUTAGE_MS_MAX;
      while (isMoving() && world.nowMs < endMs) await world.sleep(WATCH_MS);
      const isMarked = cluster.topology.members[index]?.awayIn !== undefined;
      if (isMarked && !isMoving()) this.counts.cancelledWithout += 1;
    }
    if (isCrash) startLater(name);
    else world.network.rejoin(name);
  }

  /** Fails the member permanently and declares it lost. */
  #lose(name: string): void {
    const { cluster, lossGuard, startLater, world } = this.#dependencies;
    if (cluster.node(name) === undefined) return;
    const machine = world.node(name);
    if (this.#random.chance(0.5)) machine.pause();
    else cluster.crash(name);
    cluster.dismiss(name);
    this.#begin(name, async () => {
      const isFinished = () => this.#isFinished;
      let isLost = false;
      const destroy = () => {
        isLost = true;
      };
      await lossGuard.destroyWhenRedundant({ name, fate: 'lost', isFinished, destroy });
      if (!isLost) {
        machine.crash();
        cluster.names.push(name);
        startLater(name);
        return;
      }
      this.counts.lost += 1;
      await this.#decide(name, { membership: 'lost' });
      machine.resume();
    });
  }

  /**
   * Retries the change until the cluster has decided it, or until it would leave too few members.
   */
  async #decide(name: string, to: Parameters<typeof withChangedMember>[2]): Promise<void> {
    const { cluster, world } = this.#dependencies;
    let isDecided = false;
    // A node that received an earlier request may still be retrying long after another node has
    // applied the change.
    const change: Change = (topology) => {
      if (isDecided)
        throw new KvorumError('BAD_OPTION', 'the change has already been applied', 'Nothing.');
      const next = withChangedMember(topology, cluster.idOf(name), to);
      if ('membership' in to && to.membership === 'leaving' && !this.#hasEnoughMembers(next)) {
        isDecided = true;
        throw tooFew();
      }
      return next;
    };
    while (!isDecided) {
      const outcome = await this.#requestFromAnyNode((asked) => asked.changeTopology(change));
      if (outcome?.kind === 'decided') isDecided = true;
      else if (!isDecided) await world.sleep(RETRY_MS);
    }
  }

  /**
   * Sends a request to a random running node. Returns undefined if no node is up, or if the node
   * times out or rejects the request.
   */
  async #requestFromAnyNode<T>(sendRequest: (node: Node) => Promise<T>): Promise<T | undefined> {
    const { cluster, history, world } = this.#dependencies;
    const running = cluster.running();
    if (running.length === 0) return undefined;
    const answered = sendRequest(this.#random.pick(running)).catch((error: unknown) => {
      if (!(error instanceof KvorumError)) {
        history.violations.push(
          `a membership change failed with an unexpected error: ${String(error)}`,
        );
      }
      return undefined;
    });
    return await Promise.race([answered, world.sleep(DECIDE_MS_MAX).then(() => undefined)]);
  }

  #begin(name: string, run: () => Promise<void>): void {
    if (this.#pending.has(name)) return;
    const running = run().finally(() => this.#pending.delete(name));
    this.#pending.set(name, running);
  }

  /** Stops the machines of members that have left gracefully, and checks that they hold no data. */
  #dismissDepartedMembers(): void {
    const { cluster, history, world } = this.#dependencies;
    const { members } = cluster.topology;
    for (const member of members) {
      const { name } = member;
      if (!isGone(member) || !cluster.names.includes(name) || this.#pending.has(name)) continue;
      const node = cluster.node(name);
      cluster.dismiss(name);
      this.counts.left += 1;
      this.#begin(name, async () => {
        await cluster.stop(name, node);
        // The contents of a corrupt disk cannot be checked, and its node does not rejoin.
        if (world.node(name).directory.corruptFileNames().length > 0) return;
        const { objects } = await cluster.contents(name);
        if (objects.size > 0) {
          history.violations.push(
            `left behind: ${name} has left but still holds [${[...objects.keys()]}]`,
          );
        }
        this.#gone.push(name);
      });
    }
  }
}

function stays({ members }: AgreedTopology, name: string): boolean {
  return members.some((each) => each.name === name && (each.membership ?? 'in') === 'in');
}

function tooFew(): KvorumError {
  return new KvorumError('BAD_OPTION', 'too few members would remain', 'Add a member first.');
}

function isLeaving({ membership }: AgreedTopology['members'][number]): boolean {
  return membership === 'leaving';
}

function isGone({ membership }: AgreedTopology['members'][number]): boolean {
  return membership === 'gone';
}

/** Returns a short summary of a topology. */
function describeTopology({ epoch, members, placement, voters }: AgreedTopology) {
  const stages = placement.moving && [...new Set(placement.moving.stages)];
  const names = members.map(({ name, membership = 'in' }) => `${name} ${membership}`);
  return { epoch, names, stages, voters: voters.map(({ member }) => members[member]?.name) };
}
