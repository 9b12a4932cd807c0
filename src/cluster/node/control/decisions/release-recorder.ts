// Finishes an upgrade. Every decision records the lowest release of the members (controller.ts), so
// the controller only has to decide one topology after the last member has been upgraded. The
// same decision names the disks of a clone's voters (identity/clone.ts).

import { messageOf } from '../../../../base/errors.ts';
import type { Log } from '../../../../base/host/host.ts';
import { UNKNOWN_DISK_ID } from '../../../consensus/acceptor.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { Controller } from './controller.ts';

export class ReleaseRecorder {
  readonly #map: ClusterMap;
  readonly #controller: Controller;
  readonly #log: Log;
  #isDeciding = false;

  constructor(map: ClusterMap, controller: Controller, log: Log) {
    this.#map = map;
    this.#controller = controller;
    this.#log = log;
  }

  /** Starts the decision if it is due. Call it regularly. */
  tick(): void {
    if (!this.#isDeciding && this.#isDue() && this.#controller.isController) void this.#decide();
  }

  #isDue(): boolean {
    const map = this.#map;
    const { releases, topology } = map;
    // The first epoch is left to first-decision.ts.
    if (topology.epoch === 1) return false;
    const isUpgraded =
      topology.release !== releases.own && releases.findLowest(topology) > topology.release;
    const isCloned = topology.voters.some(({ birth }) => birth === UNKNOWN_DISK_ID);
    if (!isUpgraded && !isCloned) return false;
    // A member that is down would keep the new epoch from settling.
    return map.present.every((member) => map.isAlive(member));
  }

  async #decide(): Promise<void> {
    this.#isDeciding = true;
    try {
      await this.#controller.change((latest) => (this.#isDue() ? withNextEpoch(latest) : latest));
    } catch (error) {
      this.#log.warn('topology not changed', { why: messageOf(error) });
    } finally {
      this.#isDeciding = false;
    }
  }
}
