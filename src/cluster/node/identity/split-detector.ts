// Detects a split brain: two halves of one cluster that both go on, because operators have declared
// members lost during a partition. Nodes exchange no messages with lost members, so nothing else
// would reveal it. Each node therefore keeps probing the addresses of the members that it has lost.
//
// A probe lists the members that its sender has declared lost. A receiver that is on that list, and
// whose UUID has the same origin, has found a split in two cases:
//
// - It has declared a member lost that the list lacks. A lost member stays lost in every later
//   topology, so neither topology succeeds the other.
// - It reaches a majority of its voters, so its side needs no recovery to go on.
//
// Both nodes then report a condition, and keep serving: only an operator can choose a half. The
// detector stores nothing, because the topology has all that it needs after a restart.

import type { Endpoint, Host } from '../../../base/host/host.ts';
import { type Address, haveSameOrigin, uuidFromBytes } from '../../../base/ids.ts';
import { isFirstProcess } from '../../../base/process-names.ts';
import { encodeSplitProbe, type SplitProbe } from '../../../dynamo/protocol/wire/split-probe.ts';
import type { FrameHeader } from '../../../dynamo/protocol/wire/wire.ts';
import { type ClusterMember, hasVoterMajority, numberOf } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { formatNames } from '../conditions/condition.ts';
import { describeReported, type OwnCondition } from '../conditions/reported-conditions.ts';
import type { ClusterIdentity } from './cluster-identity.ts';

const PROBE_INTERVAL_MS = 5_000;
/** After a partition, TCP may wait two minutes before it retransmits on an old connection. */
const RECONNECT_MS = 15_000;
/** The condition outlasts a few lost probes and one new connection. */
const GONE_AFTER_MS = 30_000;
/** Lost members stay in the topology for good, so only the latest are probed. */
const TARGETS_MAX = 32;

interface SplitDetectorDependencies extends Pick<Host, 'clock'> {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  /** Sends a frame without messages, with this suffix, on the channel for gossip. */
  readonly sendSuffix: (to: Address, suffix: Buffer) => void;
}

export class SplitDetector {
  readonly #dependencies: SplitDetectorDependencies;
  /** Maps the peer address of each node of the other half to the time of its latest frame. */
  readonly #heardMs = new Map<Address, number>();
  #probedMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: SplitDetectorDependencies) {
    this.#dependencies = dependencies;
  }

  tick(nowMs: number, endpoint: Pick<Endpoint, 'reconnect'>): void {
    if (nowMs - this.#probedMs < PROBE_INTERVAL_MS) return;
    this.#probedMs = nowMs;
    for (const [address, heardMs] of this.#heardMs) {
      if (nowMs - heardMs >= GONE_AFTER_MS) this.#heardMs.delete(address);
    }
    for (const address of this.#listTargets()) {
      const silentMs = nowMs - (this.#heardMs.get(address) ?? Number.NEGATIVE_INFINITY);
      if (silentMs >= RECONNECT_MS) endpoint.reconnect(address, 'gossip', RECONNECT_MS);
      this.#send(address, { isQuestion: true });
    }
  }

  handle({ clusterUuid, sender }: FrameHeader, probe: SplitProbe, from: Address): void {
    const { clock, identity } = this.#dependencies;
    if (!haveSameOrigin(identity.uuid, clusterUuid && uuidFromBytes(clusterUuid))) return;
    if (probe.isQuestion && !this.#isSplitFrom(sender, probe)) return;
    this.#heardMs.set(from, clock.monotonicMs());
    // The sender may have joined its half after the split, in which case this node never probes it.
    if (probe.isQuestion) this.#send(from, { isQuestion: false });
  }

  listConditions(): OwnCondition[] {
    if (this.#heardMs.size === 0) return [];
    const { map } = this.#dependencies;
    const name = map.nameOf(map.self);
    const others = [...this.#heardMs.keys()].map(this.#nameOf, this).sort();
    // A majority that has simply continued still has the other half among its members.
    const own = map.machinesOf(map.present).filter((machine) => !others.includes(machine));
    const halves = `one with ${formatNames(own)}, and one with ${formatNames(others)}`;
    const problem = `the cluster has split into halves that accept different writes, ${halves}`;
    return [{ ...describeReported('split-brain', name), problem }];
  }

  #isSplitFrom(sender: number, { lost }: SplitProbe): boolean {
    const { map } = this.#dependencies;
    if (!lost.includes(map.selfNumber) || !map.isPresent(map.self)) return false;
    if (this.#listLost().some((member) => !lost.includes(numberOf(member)))) return true;
    // A member of another data center ends this node at its next gossip (address-guard.ts).
    const member = map.memberNumbered(sender);
    if (member !== undefined && map.isFar(member)) return false;
    return hasVoterMajority(map.topology, (voter) => map.isAlive(voter));
  }

  /** The further processes of a machine learn of a split from the reports of the first. */
  #listTargets(): Address[] {
    const { map } = this.#dependencies;
    if (!isFirstProcess({ name: map.nameOf(map.self) })) return [];
    // The last incarnation of a lost member grows with the time of its loss.
    const addresses = this.#listLost()
      .filter(isFirstProcess)
      .sort((a, b) => (b.lastIncarnation ?? 0) - (a.lastIncarnation ?? 0))
      .map(({ peerAddress }) => peerAddress)
      .filter((address) => map.memberAt(address) === undefined);
    return [...new Set(addresses)].slice(0, TARGETS_MAX);
  }

  #listLost(): ClusterMember[] {
    return this.#dependencies.map.members.filter(({ membership }) => membership === 'lost');
  }

  #nameOf(address: Address): string {
    const { members } = this.#dependencies.map;
    return members.findLast(({ peerAddress }) => peerAddress === address)?.name ?? address;
  }

  #send(to: Address, { isQuestion }: Pick<SplitProbe, 'isQuestion'>): void {
    const lost = this.#listLost().map(numberOf);
    this.#dependencies.sendSuffix(to, encodeSplitProbe({ isQuestion, lost }));
  }
}
