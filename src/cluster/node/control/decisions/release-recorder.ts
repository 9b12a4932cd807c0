// Finishes an upgrade. Every decision records the release that all members allow (controller.ts),
// so the controller only has to decide one topology after the last member has been upgraded. The
// same decision names the disks of a clone's voters (identity/clone.ts).
//
// A member with --hold-upgrade allows only the previous release, until an operator finishes the
// upgrade.

import { KvorumError, messageOf } from '../../../../base/errors.ts';
import { formatRelease } from '../../../../base/release.ts';
import { UNKNOWN_DISK_ID } from '../../../consensus/acceptor.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type { AgreedTopology } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { formatNames } from '../../conditions/condition.ts';
import type { ControlContext } from './controller.ts';

export class ReleaseRecorder {
  readonly #context: ControlContext;
  #isDeciding = false;

  constructor(context: ControlContext) {
    this.#context = context;
  }

  /** Starts the decision if it is due. Call it regularly. */
  tick(): void {
    const { controller } = this.#context;
    if (!this.#isDeciding && this.#isDue() && controller.isController) void this.#decide();
  }

  #isDue(): boolean {
    const { map } = this.#context;
    const { releases, topology } = map;
    // The first epoch is left to first-decision.ts.
    if (topology.epoch === 1) return false;
    const isUpgraded =
      topology.release !== releases.own && releases.findAllowed(topology) > topology.release;
    const isCloned = topology.voters.some(({ birth }) => birth === UNKNOWN_DISK_ID);
    if (!isUpgraded && !isCloned) return false;
    // A member that is down would keep the new epoch from settling.
    return map.areAllAlive();
  }

  async #decide(): Promise<void> {
    const { controller, log } = this.#context;
    this.#isDeciding = true;
    try {
      await controller.change((latest) => (this.#isDue() ? withNextEpoch(latest) : latest));
    } catch (error) {
      log.warn('topology not changed', { why: messageOf(error) });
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
  const down = map.listDown();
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
