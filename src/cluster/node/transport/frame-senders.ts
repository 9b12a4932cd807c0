// Decides from the header of a frame whether its sender is a member, and records why it is not.

import type { Log, Sender } from '../../../base/host/host.ts';
import type { LinkFault } from '../../../base/link-fault.ts';
import { explainOldRelease, isTooOld } from '../../../base/release.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { FrameHeader } from '../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';

const OTHER_CLUSTER =
  'the sender belongs to another cluster: the same cluster-name, members and copies must be ' +
  'set on all nodes';

const NO_MEMBER = 'the sender is not in the list of members';
const LOST = 'the sender was declared lost';

const OTHER_CLUSTER_FAULT: LinkFault = {
  cause: 'cluster-name',
  why: 'it has a different cluster name, member list or number of copies',
};
const OTHER_UUID_FAULT: LinkFault = {
  cause: 'cluster-name',
  why: 'its data belongs to another cluster with the same cluster name',
};
const OLD_RELEASE_FAULT: LinkFault = {
  cause: 'release',
  why: 'it runs a release that is too old for this cluster',
};

export interface FrameSendersDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly log: Log;
  /** Is called for each frame of a member that was declared lost. */
  readonly onLostMember: (header: FrameHeader, from: Sender) => void;
}

export class FrameSenders {
  readonly #dependencies: FrameSendersDependencies;
  readonly #counters: { framesRefused: number };

  constructor(dependencies: FrameSendersDependencies, counters: { framesRefused: number }) {
    this.#dependencies = dependencies;
    this.#counters = counters;
  }

  /**
   * Returns the member that sent a frame: `unknown` if it joined in a later epoch, `foreign` if it
   * has this cluster's id but another UUID, and undefined if the frame is rejected for another
   * reason.
   */
  memberOf(header: FrameHeader, from: Sender): MemberIndex | 'unknown' | 'foreign' | undefined {
    const { sender, clusterTag, clusterUuid, epoch, release } = header;
    const { identity, map, log, onLostMember } = this.#dependencies;
    const member = map.memberNumbered(sender);
    const isSameCluster = clusterTag === map.clusterTag;
    if (isSameCluster && identity.conflictsWith(clusterUuid)) {
      this.#counters.framesRefused += 1;
      map.recordLinkFault(from.address, OTHER_UUID_FAULT);
      return 'foreign';
    }
    // A frame from this node itself was meant for a node that previously had this address.
    if (isSameCluster && member === map.self) return undefined;
    const isLost = member !== undefined && map.isLost(member);
    const isOld = isTooOld(release, map.topology.release);
    if (isSameCluster && member !== undefined && !isLost && !isOld) return member;
    this.#counters.framesRefused += 1;
    if (isSameCluster && isLost) {
      map.recordLostMemberContact(member);
      onLostMember(header, from);
    }
    if (isSameCluster && !isLost && !isOld && epoch > map.epoch) return 'unknown';
    if (!isSameCluster) map.recordLinkFault(from.address, OTHER_CLUSTER_FAULT);
    else if (isOld && !isLost) map.recordLinkFault(from.address, OLD_RELEASE_FAULT);
    const reason =
      isSameCluster && isOld && !isLost
        ? explainOldRelease('the sender', map.topology.release)
        : { why: isLost ? LOST : isSameCluster ? NO_MEMBER : OTHER_CLUSTER };
    log.warn('frame of a stranger refused', { ...this.nameOf(from), sender, ...reason });
    return undefined;
  }

  /** Identifies the sender in the log. */
  nameOf({ address, machine }: Sender) {
    const { map } = this.#dependencies;
    const index = map.memberAt(address);
    const member = index === undefined ? undefined : map.members[index]?.name;
    return { member, peer: address, machine };
  }
}
