// Announces this node's addresses to the cluster if it was started with different addresses than
// the topology records. Until the voters can decide the change, nodes use the addresses that each
// reports for itself (ClusterMap.recordAddresses). So a cluster can reconnect even if all its nodes
// have new addresses.

import { messageOf } from '../../base/errors.ts';
import type { Clock, Log, Timer } from '../../host/host.ts';
import { withChangedMember } from '../../topology/steps.ts';
import type { Addresses, AgreedTopology, ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Controller } from './controller.ts';

/**
 * Delay between attempts to announce the addresses. Nodes that start together have contacted each
 * other within this time.
 */
const RETRY_MS = 2_000;

interface AddressUpdaterDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly controller: Controller;
  /** The current addresses of this node. */
  readonly addresses: Addresses;
}

export class AddressUpdater {
  readonly #dependencies: AddressUpdaterDependencies;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: AddressUpdaterDependencies) {
    this.#dependencies = dependencies;
    const { map, addresses } = dependencies;
    if (!this.#isKnown) map.recordAddresses(map.self, addresses);
  }

  start(): void {
    if (this.#isKnown || this.#isClosed) return;
    this.#timer = this.#dependencies.clock.about(RETRY_MS, () => this.#announce());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  get #isKnown(): boolean {
    const { addresses, map } = this.#dependencies;
    const known = map.topology.members[map.self] as ClusterMember;
    return ADDRESSES.every((name) => known[name] === addresses[name]);
  }

  async #announce(): Promise<void> {
    const { addresses, log, map, controller } = this.#dependencies;
    // Only update the addresses, never rejoin: a member that has left stays out until it is added
    // again.
    const withAddresses = (latest: AgreedTopology) => {
      return withChangedMember(latest, map.nodeId(map.self), addresses);
    };
    try {
      const { kind } = await controller.change(withAddresses);
      if (kind === 'decided') log.info('new addresses known to all', { ...addresses });
    } catch (error) {
      log.warn('new addresses not told', { why: messageOf(error) });
    }
    this.start();
  }
}

const ADDRESSES = ['clientAddress', 'httpAddress', 'peerAddress'] as const;
