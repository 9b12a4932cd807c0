// Tells the cluster where this node is, if the topology says otherwise: it was started with other
// addresses. Until the voters can decide it, nodes go by what each says of itself
// (ClusterMap.foundAt). So a cluster finds together although all of its nodes have moved.

import { messageOf } from '../../base/errors.ts';
import type { Clock, Log, Timer } from '../../host/host.ts';
import { changed } from '../../topology/steps.ts';
import type { Addresses, AgreedTopology, ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Steward } from './controller.ts';

/** Delay between attempts. Nodes that start together have contacted each other within this time. */
const REST_MS = 2_000;

interface RelocationParts {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly steward: Steward;
  /** The current addresses of this node. */
  readonly addresses: Addresses;
}

export class Relocation {
  readonly #parts: RelocationParts;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(parts: RelocationParts) {
    this.#parts = parts;
    const { map, addresses } = parts;
    if (!this.#isKnown) map.foundAt(map.self, addresses);
  }

  start(): void {
    if (this.#isKnown || this.#isClosed) return;
    this.#timer = this.#parts.clock.about(REST_MS, () => this.#tell());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  get #isKnown(): boolean {
    const { addresses, map } = this.#parts;
    const known = map.topology.members[map.self] as ClusterMember;
    return ADDRESSES.every((name) => known[name] === addresses[name]);
  }

  async #tell(): Promise<void> {
    const { addresses, log, map, steward } = this.#parts;
    // Only update the addresses, never rejoin: a member that has left stays out until it is added
    // again.
    const withAddresses = (latest: AgreedTopology) => {
      return changed(latest, map.nodeId(map.self), addresses);
    };
    try {
      const { kind } = await steward.change(withAddresses);
      if (kind === 'decided') log.info('new addresses known to all', { ...addresses });
    } catch (error) {
      log.warn('new addresses not told', { why: messageOf(error) });
    }
    this.start();
  }
}

const ADDRESSES = ['clientAddress', 'httpAddress', 'peerAddress'] as const;
