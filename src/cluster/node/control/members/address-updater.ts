// Announces this node's addresses to the cluster if it was started with different addresses than
// the topology records. Until the voters can decide the change, nodes use the addresses that each
// reports for itself (ClusterMap.recordAddresses). So a cluster can reconnect even if all its nodes
// have new addresses.
//
// The node announces its host in the same way, because a scheduler such as Kubernetes chooses the
// host after the member list was written. It does so only while that moves no replica.

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { findHostSharers, withChangedMember } from '../../../topology/steps.ts';
import type { Addresses, AgreedTopology, ClusterMember } from '../../../topology/topology.ts';
import type { ControlContext } from '../decisions/controller.ts';

/**
 * Delay between attempts to announce the addresses. Nodes that start together have contacted each
 * other within this time.
 */
const RETRY_MS = 2_000;

interface AddressUpdaterDependencies extends ControlContext {
  /** The current addresses of this node. */
  readonly addresses: Addresses;
  /** The current host of this node; undefined if it was not configured. */
  readonly host: string | undefined;
}

export class AddressUpdater {
  readonly #dependencies: AddressUpdaterDependencies;
  #timer: Timer | undefined;
  #isClosed = false;
  #hasWarned = false;
  /** Whether an announcement is scheduled or under way. */
  #isAnnouncing = false;

  constructor(dependencies: AddressUpdaterDependencies) {
    this.#dependencies = dependencies;
    this.#recordOwnAddresses();
  }

  start(): void {
    this.#timer?.cancel();
    this.#isAnnouncing = !(this.#areAddressesKnown && this.#isHostKnown) && !this.#isClosed;
    if (!this.#isAnnouncing) return;
    this.#timer = this.#dependencies.clock.about(RETRY_MS, () => this.#announce());
  }

  /**
   * Compares the addresses with a new topology. An empty or restored disk does not know what the
   * cluster has recorded. Of two processes with one name, only one receives topologies.
   */
  follow(): void {
    this.#recordOwnAddresses();
    if (!this.#isAnnouncing) this.start();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #recordOwnAddresses(): void {
    const { addresses, map } = this.#dependencies;
    if (!this.#areAddressesKnown) map.recordAddresses(map.self, addresses);
  }

  get #areAddressesKnown(): boolean {
    const { addresses, map } = this.#dependencies;
    const known = map.topology.members[map.self] as ClusterMember;
    return ADDRESSES.every((name) => known[name] === addresses[name]);
  }

  get #isHostKnown(): boolean {
    const { host, map } = this.#dependencies;
    return host === undefined || map.topology.members[map.self]?.host === host;
  }

  /** Returns the host to record in `topology`; undefined if it must stay as it is. */
  #recordableHost(topology: AgreedTopology): string | undefined {
    const { host, log, map } = this.#dependencies;
    if (host === undefined) return undefined;
    const sharers = findHostSharers(topology, map.nodeId(map.self), host).map(({ name }) => name);
    if (sharers.length === 0) return host;
    if (!this.#hasWarned) {
      const known = topology.members[map.self]?.host;
      const why = `host ${known}, not ${host}: it shares a host with ${sharers.join(', ')}`;
      log.warn('a node keeps its place as long as it has slots', { why });
    }
    this.#hasWarned = true;
    return undefined;
  }

  async #announce(): Promise<void> {
    const { addresses, log, map, controller } = this.#dependencies;
    const mayRenameHost = !this.#isHostKnown && this.#recordableHost(map.topology) !== undefined;
    if (this.#areAddressesKnown && !mayRenameHost) return this.start();
    // Only update the addresses, never rejoin: a member that has left stays out until it is added
    // again.
    const withAddresses = (latest: AgreedTopology) => {
      const host = this.#recordableHost(latest);
      const change = host === undefined ? addresses : { ...addresses, host };
      return withChangedMember(latest, map.nodeId(map.self), change);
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
