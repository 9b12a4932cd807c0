// Spreads and gathers the keyspaces with `partition = "auto"`. The controller surveys the nodes,
// decides for each keyspace (topology/partition-decision.ts), and records the choice in the
// topology. It leaves the choice of an operator alone, and waits until all members are upgraded.

import { messageOf } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Clock, Log, Timer } from '../../../host/host.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import {
  decidePartition,
  type ObservedKeyspace,
  type PartitionDecision,
  type PartitionRules,
} from '../../../topology/partition-decision.ts';
import {
  findChoice,
  isAutomatic,
  isOnAllOwners,
  withRevisedChoice,
} from '../../../topology/partitions.ts';
import { diskUsageFraction, type ScaleRules, utilizationOf } from '../../../topology/scaling.ts';
import type { PartitionChoice, PlacedTopology } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { Controller } from '../decisions/controller.ts';
import { readLoad } from '../scaling/scaler.ts';
import type { KeyspaceSurvey, SurveyResult } from './keyspace-survey.ts';
import type { OrderAdvice } from './order-advice.ts';

const TICK_MS = 2_000;
/** The time between two surveys of an idle cluster. */
const IDLE_MS = 20_000;
const OVERLOAD_MS = 60_000;
/** From this round-trip time on, a link within a data center counts as slow. */
const SLOW_LINK_MS = 10;

interface PolicyDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly controller: Controller;
  readonly survey: KeyspaceSurvey;
  /** Gets the result of each survey. */
  readonly orderAdvice: OrderAdvice;
  /** See PartitionRules. */
  readonly bytesMax: number;
  readonly scaleRules: ScaleRules | undefined;
}

export class PartitionPolicy {
  readonly #dependencies: PolicyDependencies;
  readonly #rules: PartitionRules;
  #decisions = new Map<KeyspaceNumber, PartitionDecision>();
  /** The monotonic time of the next survey, unless gossip reports requests before. */
  #idleUntilMs = 0;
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
    return map.present.some((member) => map.gossip.heartbeat(member).load.requestsPerSecond > 0);
  }

  async #decide(): Promise<void> {
    const { clock, map, orderAdvice, survey } = this.#dependencies;
    const { topology } = map;
    const result = await survey.run(this.#listMeasured());
    await orderAdvice.review(result);
    // A migration would wait for the missing node.
    if (this.#isClosed || map.topology !== topology || result.nodeCount < map.present.length)
      return;
    const previous = this.#decisions;
    this.#decisions = new Map();
    let choice: PartitionChoice | undefined;
    for (const keyspace of topology.served.filter((each) => isAutomatic(topology, each))) {
      const { number } = keyspace;
      const observed = this.#observe(keyspace, result);
      const decision = decidePartition(previous.get(number)?.memory, observed, this.#rules);
      this.#decisions.set(number, decision);
      if (decision.change === undefined) continue;
      choice ??= { keyspace: number, by: 'request', atMs: observed.nowMs, ...decision.change };
    }
    const hasSizes = this.#listMeasured().every((number) => result.sizeOf(number) !== undefined);
    const isIdle = hasSizes && result.requests === 0 && choice === undefined;
    this.#idleUntilMs = isIdle ? clock.monotonicMs() + IDLE_MS : 0;
    if (choice !== undefined) await this.#propose(topology, choice);
  }

  #listMeasured(): KeyspaceNumber[] {
    return [...this.#decisions].flatMap(([number, { needsSize }]) => (needsSize ? number : []));
  }

  #observe(keyspace: Keyspace, result: SurveyResult): ObservedKeyspace {
    const { map, scaleRules } = this.#dependencies;
    const { topology } = map;
    const { number } = keyspace;
    const holders = map.present.filter((member) => topology.heldBy(keyspace, member).size > 0);
    const loads = holders.map((member) => readLoad(map, member));
    const load = result.loadOf(number);
    return {
      ...load,
      nowMs: map.wallMs(),
      choice: findChoice(topology, number),
      isOnAllNodes: isOnAllOwners(topology.layouts, keyspace),
      // A cluster of N nodes spreads a keyspace so that a further node can help.
      capacityFactor: Math.max(map.present.length, keyspace.n + 1) / keyspace.n,
      hasSlowLinks: this.#hasSlowLinks(keyspace),
      bytes: result.sizeOf(number),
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
    const { controller, log, map } = this.#dependencies;
    // After any other change, such as the choice of an operator, the next tick decides again.
    await controller.change((latest) => {
      return latest === topology ? withRevisedChoice(latest, choice, topology.configured) : latest;
    });
    if (findChoice(map.topology, choice.keyspace)?.atMs !== choice.atMs) return;
    const event = choice.partition === 'none' ? 'keyspace unpartitioned' : 'keyspace partitioned';
    log.info(event, { keyspace: topology.keyspace(choice.keyspace).name, why: `${choice.reason}` });
  }
}
