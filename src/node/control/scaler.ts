// Lets the number of nodes follow the traffic. The steward looks at the load of all members once a
// second, decides how many nodes the cluster wants (topology/scaling.ts), and has that number
// written into the topology, where every node can read it. Then it tells the machines, and lets a
// member leave when there are too many.
//
// Machines that start bring nodes that join by themselves. Whoever starts and stops machines
// without being told, such as `kvorum dev`, asks for the number (GET /v1/scale).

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

/** How many nodes the cluster has and wants. */
export interface ScaleReport {
  readonly nodes: number;
  readonly wanted: number;
  /** Only the node that decides knows why. */
  readonly why: string | undefined;
  /** Why machines could not be started or stopped. */
  readonly problem: string | undefined;
}

export class Scaler {
  readonly #parts: ScalerParts;
  #memory: ScaleMemory | undefined;
  #why: string | undefined;
  /** The epoch in which the member that would have to leave cannot be spared. */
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
    // Who leaves without a plan that lets the others hold all copies would do so for ever.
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

/** The same of a cluster whose number of nodes does not follow its traffic. */
export function scaleOf({ members, present, topology }: ClusterMap): ScaleReport {
  const nodes = present.filter((member) => isStaying(members[member])).length;
  return { nodes, wanted: topology.wanted ?? nodes, why: undefined, problem: undefined };
}

function isStaying(member: ClusterMember | undefined): boolean {
  return member !== undefined && (member.membership ?? 'in') === 'in';
}
