// The autoscaler. Once a second the controller checks the load of all members, decides the target
// number of nodes (topology/scaling.ts), and writes that number into the topology, where every node
// can read it. Then it passes the target to the machine provider, and removes a member if there are
// too many.
//
// The nodes on newly started machines join on their own. A tool that starts and stops machines
// without being notified, such as `kvorum dev`, polls the target (GET /v1/scale).

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { isFirstProcess } from '../../../../base/process-names.ts';
import type { Load } from '../../../../dynamo/membership/gossip-message.ts';
import { NO_CHANGE } from '../../../topology/scale-explanation.ts';
import type { ScaleState } from '../../../topology/scale-state.ts';
import { decideScale, nodesNeeded, type ScaleDecision } from '../../../topology/scaling.ts';
import { withSurplusMemberLeaving, withWantedNodeCount } from '../../../topology/steps.ts';
import { type ClusterMember, isStaying } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { HealthCondition } from '../../conditions/condition.ts';
import { isDrainedAndDown } from '../../reachability.ts';
import type { ControlContext } from '../decisions/controller.ts';
import { withNextPlan } from '../members/change-preview.ts';
import { refuseCopyLoss } from '../members/copy-guard.ts';
import type { DiskSurvey } from '../members/disk-survey.ts';
import type { RoomGuard } from '../members/room-guard.ts';
import { estimateMoveMs, withReportedDisk } from './disk-loads.ts';
import { findHotspot, holdsUnpartitioned, type KeyspaceOutlook } from './hotspot.ts';
import { machineTarget, type ScalingOptions } from './machines.ts';
import type { ScaleExchange, ScaleSummary } from './scale-exchange.ts';

const TICK_MS = 1_000;
/** A removal that has not fitted on the disks is checked again after this time. */
const ROOM_RETRY_MS = 30_000;

interface ScalerDependencies extends ControlContext {
  readonly exchange: ScaleExchange;
  readonly survey: DiskSurvey;
  readonly room: RoomGuard;
  readonly options: ScalingOptions;
  readonly outlook: KeyspaceOutlook;
}

export interface NodeRange {
  readonly min: number;
  readonly max: number;
}

/** The current and the target number of nodes. */
export interface ScaleReport extends ScaleSummary {
  readonly nodes: number;
  readonly wanted: number;
  /** Absent without autoscaling. */
  readonly range?: NodeRange;
}

export class Scaler {
  /** The range of nodes that a command has set, which overrides the configured range. */
  range: NodeRange | undefined;
  readonly #dependencies: ScalerDependencies;
  #memory: ScaleState | undefined;
  /** The epoch in which removing the next member was found to be impossible. */
  #blockedInEpoch: number | undefined;
  /** Why the last removal has not fitted on the disks, and when it is checked again. */
  #shortage: { readonly why: string; readonly untilMs: number } | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: ScalerDependencies) {
    this.#dependencies = dependencies;
  }

  start(): void {
    if (!this.#isClosed) this.#timer = this.#dependencies.clock.about(TICK_MS, () => this.#run());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#dependencies.options.machines?.close();
  }

  get report(): ScaleReport {
    const { exchange, map, options } = this.#dependencies;
    const { min, max } = this.range ?? options.rules;
    const report = { ...scaleOf(map), ...exchange.summary, range: { min, max } };
    // Gossip is faster than the controller's next decision.
    const isOutdated = report.why?.endsWith(NO_CHANGE) && isAnyRejecting(map);
    return isOutdated ? { ...report, why: 'requests are being rejected' } : report;
  }

  /** Says why more nodes do not help, as the controller has reported it. */
  listAdvice(): HealthCondition[] {
    const { advice } = this.#dependencies.exchange;
    if (advice === undefined) return [];
    return [{ kind: 'scaling', name: advice.name, problem: advice.problem, advice: advice.remedy }];
  }

  async #run(): Promise<void> {
    const { log, options, controller } = this.#dependencies;
    try {
      if (controller.isController) await this.#decide();
      else {
        this.#memory = undefined;
        options.machines?.reconcile(undefined, () => Promise.resolve(false));
      }
    } catch (error) {
      log.warn('number of nodes not changed', { why: messageOf(error) });
    }
    this.start();
  }

  async #decide(): Promise<void> {
    const { clock, exchange, log, map, options, controller, outlook, survey } = this.#dependencies;
    const [{ traffic, kvorumClientRates }, disks] = await Promise.all([
      exchange.run(),
      survey.run(),
    ]);
    if (this.#isClosed || !controller.isController) return;
    const nowMs = clock.monotonicMs();
    const { members, topology } = map;
    const processes = map.present.filter((member) => isStaying(members[member] as ClusterMember));
    const staying = listStayingMachines(map);
    const { wanted } = scaleOf(map);
    const decision = decideScale(
      { changedMs: nowMs, ...this.#memory, ...exchange.findings },
      {
        nowMs,
        hotspot: findHotspot(topology, traffic, outlook),
        kvorumClientRates,
        lacksLeaders: outlook.lacksLeaders(),
        members: processes
          .map((member) => ({
            name: members[member]?.name ?? '',
            isAlive: map.isAlive(member),
            holdsUnpartitioned: holdsUnpartitioned(topology, member, outlook),
            load: readLoad(map, member),
          }))
          .map((member) => withReportedDisk(member, disks)),
        moveMs: estimateMoveMs(disks),
        wanted,
        needed: nodesNeeded(
          staying.map((member) => members[member] as ClusterMember),
          topology.configured,
          this.#chooseLeaver(staying) ?? members[staying.at(-1) as number],
        ),
        isMoving: controller.hasWork,
      },
      { ...options.rules, ...this.range },
    );
    if (staying.length <= decision.wanted) this.#shortage = undefined;
    const summary = [decision.why, ...(this.#shortage ? [this.#shortage.why] : [])].join(', but ');
    exchange.setSummary({ why: summary, problem: options.machines?.problem });
    if (decision.wanted !== topology.wanted) {
      const change = { from: topology.wanted, to: decision.wanted };
      const outcome = await controller.change((latest) => withWantedNodeCount(latest, change));
      if (outcome.kind !== 'decided' || outcome.topology.wanted !== decision.wanted) return;
      const { why } = decision;
      if (decision.wanted !== wanted) log.info('nodes wanted', { nodes: decision.wanted, why });
    }
    this.#memory = decision.memory;
    this.#announce(decision);
    if (options.machines === undefined) return;
    if (decision.isCalm && staying.length > decision.wanted) await this.#removeOneMember(staying);
    const described = members.map(({ name, membership: state = 'in' }, index) => {
      return { name, state, isDrainedAndDown: isDrainedAndDown(map, index) };
    });
    const target = machineTarget(described, decision.wanted);
    options.machines.reconcile(target, () => controller.isCurrentWithMajority());
  }

  #announce({ advice, isAtMaximum, isCalm, memory }: ScaleDecision): void {
    const { nodeRateMax, step } = memory;
    const { exchange, log } = this.#dependencies;
    if (advice !== undefined && advice.name !== exchange.advice?.name) {
      const event = isAtMaximum ? 'maximum of nodes reached' : 'more nodes do not help';
      log.warn(event, { why: advice.problem, fix: advice.remedy });
    }
    // A node that has not reached all members may be missing a step, and must not erase it.
    if (isCalm || step !== undefined) exchange.setNotice({ advice, step, nodeRateMax });
  }

  async #removeOneMember(staying: readonly number[]): Promise<void> {
    const { clock, map, controller, room } = this.#dependencies;
    const leaver = this.#chooseLeaver(staying);
    if (leaver === undefined || this.#blockedInEpoch === map.epoch) return;
    if (clock.monotonicMs() < (this.#shortage?.untilMs ?? 0)) return;
    const { topology } = map;
    const next = withSurplusMemberLeaving(topology, leaver.id);
    if (next === topology) return;
    // Check first that a plan without the member exists, because otherwise it would never finish
    // leaving.
    this.#blockedInEpoch = map.epoch;
    refuseCopyLoss(map, next);
    withNextPlan(next, topology.configured);
    this.#blockedInEpoch = undefined;
    const why = (await room.findShortages(next)).join('; ');
    this.#shortage = why === '' ? undefined : { why, untilMs: clock.monotonicMs() + ROOM_RETRY_MS };
    if (this.#shortage !== undefined) return;
    await controller.change((latest) => (latest === topology ? next : latest));
  }

  #chooseLeaver(staying: readonly number[]): ClusterMember | undefined {
    const { map, options } = this.#dependencies;
    const names = staying.map((member) => map.members[member]?.name ?? '');
    const name = options.machines?.chooseLeaver(names);
    return map.members.find((member) => member.name === name && isStaying(member));
  }
}

/** Returns the scale report of a cluster without autoscaling. */
export function scaleOf(map: ClusterMap): ScaleReport {
  const nodes = listStayingMachines(map).length;
  return { nodes, wanted: map.topology.wanted ?? nodes };
}

function isAnyRejecting(map: ClusterMap): boolean {
  return map.listAlive().some((member) => map.loadOf(member).refusedPerSecond > 0);
}

/** Returns the first process of each machine that is not leaving. */
function listStayingMachines({ members, present }: ClusterMap): number[] {
  return present.filter((index) => {
    const member = members[index] as ClusterMember;
    return isStaying(member) && isFirstProcess(member);
  });
}

/** Returns a member's load, with the data of all processes that share its disk. */
export function readLoad(map: ClusterMap, member: number): Load {
  const dataPercent = sumOf(map.processesOf(member), (each) => map.loadOf(each).dataPercent);
  return { ...map.loadOf(member), dataPercent };
}
