// The autoscaler. Once a second the controller checks the load of all members, decides the target
// number of nodes (topology/scaling.ts), and writes that number into the topology, where every node
// can read it. Then it passes the target to the machine provider, and removes a member if there are
// too many.
//
// The nodes on newly started machines join on their own. A tool that starts and stops machines
// without being notified, such as `kvorum dev`, polls the target (GET /v1/scale).

import { messageOf } from '../../base/errors.ts';
import type { Clock, Log, Timer } from '../../host/host.ts';
import { decideScale, nodesNeeded, type ScaleMemory } from '../../topology/scaling.ts';
import { withOneLess, withWanted } from '../../topology/steps.ts';
import type { ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { withNextPlan } from './change-preview.ts';
import type { Steward } from './controller.ts';
import { refuseCopyLoss } from './copy-guard.ts';
import { machineTarget, type ScalingOptions } from './machines.ts';

const TICK_MS = 1_000;

interface ScalerParts {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly steward: Steward;
  readonly options: ScalingOptions;
}

/** The current and the target number of nodes. */
export interface ScaleReport {
  readonly nodes: number;
  readonly wanted: number;
  /** The reason for the target. Only the deciding node knows it. */
  readonly why: string | undefined;
  /** Why machines could not be started or stopped. */
  readonly problem: string | undefined;
}

export class Scaler {
  readonly #parts: ScalerParts;
  #memory: ScaleMemory | undefined;
  #why: string | undefined;
  /** The epoch in which removing the next member was found to be impossible. */
  #neededIn: number | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(parts: ScalerParts) {
    this.#parts = parts;
  }

  start(): void {
    if (!this.#isClosed) this.#timer = this.#parts.clock.about(TICK_MS, () => this.#run());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#parts.options.machines?.close();
  }

  get report(): ScaleReport {
    const problem = this.#parts.options.machines?.problem;
    return { ...scaleOf(this.#parts.map), why: this.#why, problem };
  }

  async #run(): Promise<void> {
    const { log, options, steward } = this.#parts;
    try {
      if (steward.isSteward) await this.#decide();
      else {
        this.#memory = undefined;
        this.#why = undefined;
        options.machines?.want(undefined, () => Promise.resolve(false));
      }
    } catch (error) {
      log.warn('number of nodes not changed', { why: messageOf(error) });
    }
    this.start();
  }

  async #decide(): Promise<void> {
    const { clock, log, map, options, steward } = this.#parts;
    const { members, topology } = map;
    const staying = map.present.filter((member) => isStaying(members[member]));
    const { wanted } = scaleOf(map);
    const decision = decideScale(
      this.#memory,
      {
        nowMs: clock.monotonicMs(),
        members: staying.map((member) => ({
          name: members[member]?.name ?? '',
          isAlive: map.isAlive(member),
          load: map.gossip.heartbeat(member).load,
        })),
        wanted,
        needed: nodesNeeded(
          staying.map((member) => members[member] as ClusterMember),
          topology.configured,
          this.#leaverAmong(staying) ?? members[staying.at(-1) as number],
        ),
        isMoving: steward.hasWork,
      },
      options.rules,
    );
    this.#why = decision.why;
    if (decision.wanted !== topology.wanted) {
      const change = { from: topology.wanted, to: decision.wanted };
      const outcome = await steward.change((latest) => withWanted(latest, change));
      if (outcome.kind !== 'decided' || outcome.topology.wanted !== decision.wanted) return;
      const { why } = decision;
      if (decision.wanted !== wanted) log.info('nodes wanted', { nodes: decision.wanted, why });
    }
    this.#memory = decision.memory;
    if (options.machines === undefined) return;
    if (decision.isCalm && staying.length > decision.wanted) await this.#letOneLeave(staying);
    const described = members.map(({ name, membership: state = 'in' }) => ({ name, state }));
    const target = machineTarget(described, decision.wanted);
    options.machines.want(target, () => steward.isInTouch());
  }

  async #letOneLeave(staying: readonly number[]): Promise<void> {
    const { map, steward } = this.#parts;
    const leaver = this.#leaverAmong(staying);
    if (leaver === undefined || this.#neededIn === map.epoch) return;
    // Check first that a plan without the member exists, because otherwise it would never finish
    // leaving.
    this.#neededIn = map.epoch;
    await steward.change((latest) => {
      const next = withOneLess(latest, leaver.id);
      if (next === latest) return next;
      refuseCopyLoss(map.topology, next);
      withNextPlan(next, map.topology.configured);
      return next;
    });
    this.#neededIn = undefined;
  }

  #leaverAmong(staying: readonly number[]): ClusterMember | undefined {
    const { map, options } = this.#parts;
    const names = staying.map((member) => map.members[member]?.name ?? '');
    const name = options.machines?.leaverAmong(names);
    return map.members.find((member) => member.name === name && isStaying(member));
  }
}

/** Returns the scale report of a cluster without autoscaling. */
export function scaleOf({ members, present, topology }: ClusterMap): ScaleReport {
  const nodes = present.filter((member) => isStaying(members[member])).length;
  return { nodes, wanted: topology.wanted ?? nodes, why: undefined, problem: undefined };
}

function isStaying(member: ClusterMember | undefined): boolean {
  return member !== undefined && (member.membership ?? 'in') === 'in';
}
