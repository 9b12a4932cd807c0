// Finishes an upgrade. Every decision records the release that all members allow (controller.ts),
// so the controller only has to decide one topology after the last member has been upgraded. The
// same decision names the disks of a clone's voters (identity/clone.ts).
//
// A member with --hold-upgrade allows only the previous release, until an operator finishes the
// upgrade.

import { KvorumError, messageOf } from '../../../../base/errors.ts';
import type { Log } from '../../../../base/host/host.ts';
import { formatRelease } from '../../../../base/release.ts';
import { UNKNOWN_DISK_ID } from '../../../consensus/acceptor.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type { AgreedTopology } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { formatNames } from '../../conditions/condition.ts';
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
      topology.release !== releases.own && releases.findAllowed(topology) > topology.release;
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

/**
 * Returns the topology with the release of this node. Throws NOT_UPGRADED unless all members are up
 * and run that release, because a member that is down may have gone back since its last frame.
 */
export function withOwnRelease(map: ClusterMap, latest: AgreedTopology): AgreedTopology {
  const { present, releases, topology } = map;
  if (topology.release >= releases.own) return latest;
  const down = present.filter((member) => !map.isAlive(member));
  const earlier = present.filter((member) => !releases.isUpgraded(member));
  if (down.length === 0 && earlier.length === 0) {
    return { ...withNextEpoch(latest), release: releases.own };
  }
  const release = formatRelease(releases.own);
  const names = formatNames((down.length > 0 ? down : earlier).map(map.nameOf, map));
  const obstacle = down.length > 0 ? `down: ${names}` : `not upgraded: ${names}`;
  const why = `every node must be up with release ${release} to finish the upgrade; ${obstacle}`;
  const fix = `Nothing was changed. Start these nodes with release ${release}, or remove them.`;
  throw new KvorumError('NOT_UPGRADED', why, fix);
}
