// Spreads and gathers the keyspaces with `partition = "auto"`. The controller surveys the nodes,
// decides for each keyspace (topology/partition-decision.ts), and records the choice in the
// topology. It leaves the choice of an operator alone.

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { diskUsageFraction, utilizationOf } from '../../../topology/load-trend.ts';
import {
  decidePartition,
  estimateShare,
  hasBusyLeader,
  isSizeRelevant,
  type ObservedKeyspace,
  type PartitionDecision,
  type PartitionRules,
} from '../../../topology/partition-decision.ts';
import {
  findChoice,
  isAutomatic,
  isOnAllOwners,
  withPlannedChoice,
} from '../../../topology/partitions.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import type { ScaleRules } from '../../../topology/scale-state.ts';
import { GROWTH_MAX } from '../../../topology/scaling.ts';
import { findBetterMode } from '../../../topology/spreading-cost.ts';
import type { PartitionChoice } from '../../../topology/topology.ts';
import type { ControlContext } from '../decisions/controller.ts';
import type { RoomGuard } from '../members/room-guard.ts';
import { readLoad } from '../scaling/scaler.ts';
import type { KeyspaceSurvey, SurveyResult } from './keyspace-survey.ts';
import type { LoadAdvice } from './load-advice.ts';

const TICK_MS = 2_000;
/** The time between two surveys of an idle cluster. */
const IDLE_MS = 20_000;
const OVERLOAD_MS = 60_000;
/** A change that has not fitted on the disks is tried again after this time. */
const ROOM_RETRY_MS = 60_000;
/** From this round-trip time on, a link within a data center counts as slow. */
const SLOW_LINK_MS = 10;

interface PolicyDependencies extends ControlContext {
  readonly survey: KeyspaceSurvey;
  readonly room: RoomGuard;
  /** Gets the result of each survey. */
  readonly advice: LoadAdvice;
  /** See PartitionRules. */
  readonly bytesMax: number;
  readonly scaleRules: ScaleRules | undefined;
}

export class PartitionPolicy {
  readonly #dependencies: PolicyDependencies;
  readonly #rules: PartitionRules;
  #decisions = new Map<KeyspaceNumber, PartitionDecision>();
  /** The result of the last complete survey. */
  #observed = new Map<KeyspaceNumber, ObservedKeyspace>();
  /** The monotonic time of the next survey, unless gossip reports requests before. */
  #idleUntilMs = 0;
  /** By keyspace, the monotonic time until which it keeps its mode for lack of room. */
  readonly #keptUntilMs = new Map<number, number>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: PolicyDependencies) {
    const { bytesMax, scaleRules } = dependencies;
    this.#dependencies = dependencies;
    // A keyspace spreads before the autoscaler adds nodes for it.
    const overloadMs = Math.min(OVERLOAD_MS, (scaleRules?.upAfterMs ?? Infinity) / 2);
    this.#rules = { bytesMax, overloadMs };
  }

  start(): void {
    if (!this.#isClosed) this.#timer = this.#dependencies.clock.about(TICK_MS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Whether the keyspace is in one replica group, and would stay there with more nodes. */
  staysTogether(keyspace: KeyspaceNumber): boolean {
    const { topology } = this.#dependencies.map;
    return topology.movesAsOne(keyspace) && !this.#decisions.get(keyspace)?.isAboutToSpread;
  }

  /** Whether the last survey found that the keyspace performs better unpartitioned (`none`). */
  losesBySpreading(keyspace: KeyspaceNumber): boolean {
    const observed = this.#observed.get(keyspace);
    return observed !== undefined && findBetterMode(observed) === 'none';
  }

  /** Whether a keyspace keeps its only leader busy, and would get more leaders with more nodes. */
  lacksLeaders(): boolean {
    return [...this.#observed].some(([number, observed]) => {
      const gains = !this.staysTogether(number) && !this.losesBySpreading(number);
      return gains && observed.isOnAllNodes && hasBusyLeader(observed);
    });
  }

  /** See estimateShare(). Before the first survey, any keyspace may have all the load. */
  shareOf(keyspace: KeyspaceNumber): number {
    const observed = this.#observed.get(keyspace);
    return observed === undefined ? 1 : estimateShare(observed);
  }

  async #run(): Promise<void> {
    const { controller, log } = this.#dependencies;
    try {
      if (!controller.isController) this.#decisions.clear();
      else if (controller.hasWork) this.#idleUntilMs = 0;
      else if (this.#isSurveyDue()) await this.#decide();
    } catch (error) {
      log.warn('topology not changed', { why: messageOf(error) });
    }
    this.start();
  }

  #isSurveyDue(): boolean {
    const { clock, map } = this.#dependencies;
    if (clock.monotonicMs() >= this.#idleUntilMs) return true;
    return map.present.some((member) => map.loadOf(member).requestsPerSecond > 0);
  }

  async #decide(): Promise<void> {
    const { advice, clock, map, survey } = this.#dependencies;
    const { topology } = map;
    const result = await survey.run(this.#listMeasured());
    await advice.reviewOrder(result);
    // A migration would wait for the missing node.
    if (this.#isClosed || map.topology !== topology || result.nodeCount < map.present.length)
      return;
    const previous = this.#decisions;
    this.#decisions = new Map();
    this.#observed = new Map();
    let choice: PartitionChoice | undefined;
    for (const keyspace of topology.served) {
      const { number } = keyspace;
      const observed = this.#observe(keyspace, result);
      this.#observed.set(number, observed);
      if (!isAutomatic(topology, keyspace)) continue;
      const decision = decidePartition(previous.get(number)?.memory, observed, this.#rules);
      this.#decisions.set(number, decision);
      const isKept = clock.monotonicMs() < (this.#keptUntilMs.get(number) ?? 0);
      if (decision.change === undefined || isKept) continue;
      choice ??= { keyspace: number, by: 'request', atMs: observed.nowMs, ...decision.change };
    }
    const hasSizes = this.#listMeasured().every((number) => result.sizeOf(number) !== undefined);
    const isIdle = hasSizes && result.requests === 0 && choice === undefined;
    this.#idleUntilMs = isIdle ? clock.monotonicMs() + IDLE_MS : 0;
    if (choice !== undefined) await this.#propose(topology, choice);
    await advice.announce('leader', this.#listLimitedByLeader());
  }

  #listLimitedByLeader(): KeyspaceNumber[] {
    return [...this.#observed].flatMap(([number, observed]) => {
      return hasBusyLeader(observed) && this.staysTogether(number) ? number : [];
    });
  }

  #listMeasured(): KeyspaceNumber[] {
    const { map, scaleRules } = this.#dependencies;
    return [...this.#observed].flatMap(([number, observed]) => {
      const isForScaler =
        scaleRules !== undefined && map.topology.movesAsOne(number) && isSizeRelevant(observed);
      return isForScaler || this.#decisions.get(number)?.needsSize ? number : [];
    });
  }

  #observe(keyspace: Keyspace, result: SurveyResult): ObservedKeyspace {
    const { map, scaleRules } = this.#dependencies;
    const { topology } = map;
    const { number } = keyspace;
    const replicas = map.present.filter((member) => topology.heldBy(keyspace, member).size > 0);
    const loads = replicas.map((member) => readLoad(map, member));
    const names = replicas.map((member) => map.nameOf(member));
    const choice = findChoice(topology, number);
    const load = result.loadOf(number, choice);
    return {
      ...load,
      nowMs: map.wallMs(),
      choice,
      isOnAllNodes: isOnAllOwners(topology.layouts, keyspace),
      // A cluster of N nodes spreads a keyspace so that a further node can help.
      capacityFactor: Math.max(map.present.length, keyspace.n + 1) / keyspace.n,
      grownCapacityFactor: scaleRules && (GROWTH_MAX * map.present.length) / keyspace.n,
      hasSlowLinks: this.#hasSlowLinks(keyspace),
      bytes: result.sizeOf(number),
      bytesBound: result.boundSize(names, keyspace.n),
      disks: [...result.disks.values()],
      requestShare: load.requests / Math.max(1, result.requests),
      busy: Math.max(...loads.map((each) => utilizationOf(each, scaleRules?.requestsMax))),
      full: Math.max(...loads.map((each) => diskUsageFraction([each]))),
    };
  }

  #hasSlowLinks({ copies }: Keyspace): boolean {
    const { map } = this.#dependencies;
    const members = map.present.filter((each) => !copies || map.dataCenterOf(each) in copies);
    if (new Set(members.map((each) => map.dataCenterOf(each))).size > 1) return true;
    const loads = members.map((each) => readLoad(map, each));
    // On overloaded nodes, a round trip also waits for the event loops at both ends.
    const queueingMs = 2 * Math.max(...loads.map(({ lateMs }) => lateMs));
    return loads.every(({ roundTripMs }) => roundTripMs - queueingMs >= SLOW_LINK_MS);
  }

  async #propose(topology: PlacedTopology, choice: PartitionChoice): Promise<void> {
    const { clock, controller, log, map, room } = this.#dependencies;
    const keyspace = topology.keyspace(choice.keyspace).name;
    const next = withPlannedChoice(topology, choice);
    const shortages = await room.findShortages(next);
    if (shortages.length > 0) {
      this.#keptUntilMs.set(choice.keyspace, clock.monotonicMs() + ROOM_RETRY_MS);
      return log.warn('topology not changed', { keyspace, why: shortages.join('; ') });
    }
    // After any other change, such as the choice of an operator, the next tick decides again.
    await controller.change((latest) => (latest === topology ? next : latest));
    if (findChoice(map.topology, choice.keyspace)?.atMs !== choice.atMs) return;
    const event = choice.partition === 'none' ? 'keyspace unpartitioned' : 'keyspace partitioned';
    log.info(event, { keyspace, why: `${choice.reason}` });
  }
}
