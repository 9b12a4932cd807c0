// Tells whether all members can commit across replica groups. A node that has just started does not
// know the release of a member that is down, so every decided topology records the answer.

import type { ClusterMap } from '../../cluster-map.ts';
import type { RemotePeers } from '../../transport/remote-peers.ts';

type Capabilities = Pick<RemotePeers, 'allSupport' | 'capabilityVersion'>;

export class CommitSupport {
  readonly #map: ClusterMap;
  readonly #peers: Capabilities;
  /** `#isComplete` is valid for this epoch and this version of the capabilities. */
  #epoch = 0;
  #capabilityVersion = 0;
  #isComplete = false;

  constructor(map: ClusterMap, peers: Capabilities) {
    this.#map = map;
    this.#peers = peers;
  }

  get isComplete(): boolean {
    const { epoch, hasTwoPhaseCommit = false } = this.#map.topology;
    const { capabilityVersion } = this.#peers;
    if (epoch !== this.#epoch || capabilityVersion !== this.#capabilityVersion) {
      this.#epoch = epoch;
      this.#capabilityVersion = capabilityVersion;
      this.#isComplete = this.#peers.allSupport('two-phase-commit') ?? hasTwoPhaseCommit;
    }
    return this.#isComplete;
  }

  /** Whether the next topology would record another answer than the current topology. */
  get isUnrecorded(): boolean {
    return this.isComplete !== (this.#map.topology.hasTwoPhaseCommit === true);
  }
}
