// Decides one topology as soon as all members are up. The first decision of a cluster needs all its
// voters. With this decision made early, later changes need only a majority of the voters.
//
// The decision also moves the slots of an empty cluster to copysets. The first topology cannot have
// them, because every release must derive the same first topology from a member list.

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type { ControlContext } from './controller.ts';

/** The interval is short because a new cluster waits for the decision before it serves. */
const CHECK_INTERVAL_MS = 100;

export class FirstDecision {
  readonly #context: ControlContext;
  /** Whether this node has started without the decision. */
  readonly #wasUndecided: boolean;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(context: ControlContext) {
    this.#context = context;
    this.#wasUndecided = context.map.topology.definitions === undefined;
  }

  /** Whether the decision is missing although it is possible. A single node needs none. */
  get isDue(): boolean {
    const { map } = this.#context;
    if (map.topology.definitions !== undefined || map.present.length === 1) return false;
    return map.areAllAlive();
  }

  /**
   * Whether the decision or its migration seems to be in progress, and can finish. Other work
   * before the decision belongs to a join, and may have many keys to copy.
   */
  get isInProgress(): boolean {
    const { controller, map } = this.#context;
    const { definitions, placement } = map.topology;
    if (definitions === undefined) return this.isDue && !controller.hasWork;
    return this.#wasUndecided && placement.moving !== undefined && map.areAllAlive();
  }

  start(): void {
    if (this.#isClosed || this.#context.map.topology.definitions !== undefined) return;
    this.#timer = this.#context.clock.about(CHECK_INTERVAL_MS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    const { controller, log, map } = this.#context;
    try {
      if (this.isDue && controller.isController && !controller.hasWork) {
        const { topology } = map;
        const planned = await controller.planIfEmpty(topology);
        await controller.change((latest) => {
          // After another change the plan is out of date, and the next check makes a new plan.
          if (latest !== topology || !this.isDue) return latest;
          return { ...(planned ?? withNextEpoch(latest)), definitions: [] };
        });
      }
    } catch (error) {
      log.warn('topology not changed', { why: messageOf(error) });
    }
    this.start();
  }
}
