// Checks whether the disks have room for a change, before it is proposed: it makes the plan that
// would follow, asks the nodes for the sizes of its slots, and applies topology/disk-room.ts.
//
// The data may grow afterwards, and the disk of a node that is down is unknown. Then the receivers
// pause the migration before it takes the reserve.

import type { Clock } from '../../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { commonSpans } from '../../../../base/slot-set.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { forecastRoom, type NodeDisk, type RoomForecast } from '../../../topology/disk-room.ts';
import { SPREAD_FOR_DISK } from '../../../topology/partition-decision.ts';
import { withRevisedChoice } from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import { type AgreedTopology, isPresent } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { withNextPlan } from './change-preview.ts';
import type { DiskSurvey } from './disk-survey.ts';
import { findKeyspaceToSpread, listCopiedKeyspaces } from './gathered-copies.ts';
import { computeDataChanges, findDisk, type SurveyedPlan } from './plan-sizes.ts';

export type { NodeDisk, RoomForecast } from '../../../topology/disk-room.ts';

/** How long the controller's plan may wait for nodes that do not report their disks. */
const PLAN_CHECK_MS_MAX = 30_000;

interface RoomGuardDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly survey: DiskSurvey;
  /** The size up to which a keyspace is small. */
  readonly bytesMax: number;
}

/** A node that is not a member yet, and so cannot be asked. */
export interface Newcomer {
  readonly node: string;
  readonly disk: NodeDisk;
}

export interface PlanForecast extends RoomForecast {
  readonly planned: PlacedTopology;
}

export class RoomGuard {
  readonly #dependencies: RoomGuardDependencies;
  /** Until when the plan of an epoch may wait for reports. */
  #planCheck: { readonly epoch: number; readonly endMs: number } | undefined;

  constructor(dependencies: RoomGuardDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Resolves with the plan that follows a change, and its effect on the disks. `next` may contain
   * the plan already. Rejects with PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
   */
  async forecast(next: AgreedTopology, newcomer?: Newcomer): Promise<PlanForecast> {
    const { bytesMax, map } = this.#dependencies;
    const { configured, placement } = map.topology;
    const isPlanned = placement.moving === undefined && next.placement.moving !== undefined;
    const planned = isPlanned ? this.#place(next) : withNextPlan(next, configured);
    if (planned.placement.moving === undefined) {
      return { planned, disks: [], shortages: [] };
    }
    const plan = await this.#survey(planned, newcomer);
    const keyspace = isPlanned ? undefined : findKeyspaceToSpread(plan, bytesMax);
    // The controller will do the same; see revisePlan().
    if (keyspace !== undefined) return await this.forecast(this.#spread(next, keyspace), newcomer);
    return { planned, ...forecastRoom(computeDataChanges(plan)) };
  }

  /** Resolves with the shortages of forecast(), but makes no plan if any plan would fit. */
  async findShortages(next: AgreedTopology, newcomer?: Newcomer): Promise<readonly string[]> {
    const reports = withNewcomer(await this.#dependencies.survey.run(), newcomer);
    const gainedBytes = sumOf([...reports.values()], ({ disk }) => disk?.liveBytes ?? 0);
    const worst = next.members.filter(isPresent).map(({ name: node }) => {
      const disk = findDisk(node, reports);
      return { node, disk, gainedBytes, releasedBytes: 0, pendingBytes: 0 };
    });
    if (forecastRoom(worst).shortages.length === 0) return [];
    return (await this.forecast(next, newcomer)).shortages;
  }

  /** Resolves with the shortages that a load would cause, if its keys are spread evenly. */
  async findShortagesOfLoad(keyspace: KeyspaceNumber, bytes: number): Promise<readonly string[]> {
    const { map, survey } = this.#dependencies;
    const reports = await survey.run();
    const changes = map.present.map((member) => {
      const node = map.nameOf(member);
      const gainedBytes = (bytes * map.heldBy(map.keyspace(keyspace), member).size) / SLOT_COUNT;
      const disk = findDisk(node, reports);
      return { node, disk, gainedBytes, releasedBytes: 0, pendingBytes: 0 };
    });
    return forecastRoom(changes, 'load').shortages;
  }

  /**
   * Resolves with the topology that the controller should propose: its plan, or else the choice to
   * spread a keyspace (gathered-copies.ts). Resolves with undefined while a report is missing.
   */
  async revisePlan(
    current: PlacedTopology,
    plan: AgreedTopology,
  ): Promise<AgreedTopology | undefined> {
    const { bytesMax, clock, map } = this.#dependencies;
    const hasHomes = Object.keys(plan.placement.homes ?? {}).length > 0;
    const planned = hasHomes ? this.#place(plan) : undefined;
    if (planned === undefined || listCopiedKeyspaces(planned).length === 0) return plan;
    if (this.#planCheck?.epoch !== current.epoch) {
      this.#planCheck = { epoch: current.epoch, endMs: clock.monotonicMs() + PLAN_CHECK_MS_MAX };
    }
    const mayWait = clock.monotonicMs() < this.#planCheck.endMs;
    const surveyed = await this.#survey(planned);
    const liveCount = map.listAlive().length;
    if (mayWait && surveyed.reports.size < liveCount) return undefined;
    const keyspace = findKeyspaceToSpread(surveyed, bytesMax);
    return keyspace === undefined ? plan : this.#spread(current, keyspace);
  }

  async #survey(planned: PlacedTopology, newcomer?: Newcomer): Promise<SurveyedPlan> {
    const { map, survey } = this.#dependencies;
    const current = map.topology;
    const spans = commonSpans(current.spans, planned.spans);
    return { current, planned, spans, reports: withNewcomer(await survey.run(spans), newcomer) };
  }

  #place(plan: AgreedTopology): PlacedTopology {
    const { topology } = this.#dependencies.map;
    return new PlacedTopology({ ...plan, keyspaces: topology.local }, topology);
  }

  #spread(topology: AgreedTopology, { number }: Keyspace): AgreedTopology {
    const { map } = this.#dependencies;
    const choice = { keyspace: number, by: 'request', atMs: map.wallMs() } as const;
    return withRevisedChoice(topology, { ...choice, ...SPREAD_FOR_DISK }, map.topology.configured);
  }
}

function withNewcomer(reports: SurveyedPlan['reports'], newcomer: Newcomer | undefined) {
  if (newcomer === undefined || reports.has(newcomer.node)) return reports;
  return new Map(reports).set(newcomer.node, { ...newcomer, spanBytes: {} });
}
