// Decides one topology as soon as all members are up. The first decision of a cluster needs all its
// voters. With this decision made early, later changes need only a majority of the voters.

import { messageOf } from '../../base/errors.ts';
import type { Timer } from '../../host/host.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import { withNextEpoch } from '../../topology/steps.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Controller } from './controller.ts';

/** The interval is short because a new cluster waits for the decision before it serves. */
const CHECK_INTERVAL_MS = 100;

export class FirstDecision {
  readonly #context: ReplicationContext;
  readonly #map: ClusterMap;
  readonly #controller: Controller;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(context: ReplicationContext, map: ClusterMap, controller: Controller) {
    this.#context = context;
    this.#map = map;
    this.#controller = controller;
  }

  /** Whether the decision is missing although it is possible. A single node needs none. */
  get isDue(): boolean {
    const map = this.#map;
    if (map.topology.definitions !== undefined || map.present.length === 1) return false;
    return map.present.every((member) => map.isAlive(member));
  }

  start(): void {
    if (this.#isClosed || this.#map.topology.definitions !== undefined) return;
    this.#timer = this.#context.clock.about(CHECK_INTERVAL_MS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    const controller = this.#controller;
    try {
      if (this.isDue && controller.isController && !controller.hasWork) {
        await controller.change((latest) => {
          return this.isDue ? { ...withNextEpoch(latest), definitions: [] } : latest;
        });
      }
    } catch (error) {
      this.#context.log.warn('topology not changed', { why: messageOf(error) });
    }
    this.start();
  }
}
