// Tells an operator what giving up a data center may cost, before anything is changed. The
// survivors cannot know which writes never reached them. They know which kinds of write the lost
// nodes could acknowledge alone, and when they last heard from these nodes.

import { KvorumError } from '../../../../base/errors.ts';
import type { Slot } from '../../../../base/ids.ts';
import { ASK_OTHER_NODES } from '../../../../base/link-fault.ts';
import { isFirstProcess } from '../../../../base/process-names.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import { majority } from '../../../../dynamo/protocol/consistency-level.ts';
import {
  type Copies,
  findKeyspaceByNumber,
  isPlainDatabase,
  type Keyspace,
} from '../../../../dynamo/protocol/keyspace.ts';
import {
  countInClause,
  defaultRequirement,
} from '../../../../dynamo/protocol/quorum-requirement.ts';
import { applyRecords } from '../../../topology/keyspace-records.ts';
import { type AgreedTopology, type ClusterMember, isPresent } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';

export interface LossReport {
  /** The machines that are declared lost. */
  readonly nodes: readonly string[];
  /** The time since any of them was heard from; undefined if none was since this node started. */
  readonly silentMs?: number | undefined;
  /** Whether too few voters are left for a regular decision, so that new voters are appointed. */
  readonly appointsVoters: boolean;
  /** The named keyspaces, and those unnamed databases that lose more than database 0. */
  readonly keyspaces: readonly KeyspaceLoss[];
  /** The disks that lack room for the copies that they get. */
  readonly shortages: readonly string[];
}

export interface KeyspaceLoss {
  readonly name: string;
  readonly copiesBefore: number | Copies;
  readonly copiesAfter: number | Copies;
  /** The number of slots that lose all their copies. */
  readonly lostSlots: number;
  /** Whether the lost nodes could acknowledge a plain write, such as SET, without a survivor. */
  readonly mayLosePlainWrites: boolean;
  /** The same for a write through the log, such as HSET or a transaction. */
  readonly mayLoseLoggedWrites: boolean;
  /** Set if the plain writes include the mergeable commands, such as INCR and HSET. */
  readonly isActiveActive?: true;
}

export function reportLoss(
  map: ClusterMap,
  next: AgreedTopology,
): Omit<LossReport, 'appointsVoters' | 'shortages'> {
  const { topology } = map;
  const lost = map.present.filter((member) => !isPresent(next.members[member] as ClusterMember));
  const nowMs = map.clock.monotonicMs();
  const silences = lost.flatMap((member) => map.gossip.detector.silentMs(member, nowMs) ?? []);
  const defined = applyRecords(topology.local, next.definitions);
  const losses = topology.served.map((keyspace) => {
    const before = findKeyspaceByNumber(topology.configured, keyspace.number);
    const after = findKeyspaceByNumber(defined, keyspace.number);
    const copies = {
      copiesBefore: before.copies ?? before.n,
      copiesAfter: after.copies ?? after.n,
    };
    return {
      name: keyspace.name,
      ...copies,
      ...assessKeyspace(map, keyspace, next),
      ...(keyspace.isActiveActive && { isActiveActive: true as const }),
    };
  });
  const keyspaces = losses.filter(({ lostSlots }, at) => {
    const isNamed = !isPlainDatabase(topology.served[at] as Keyspace);
    return isNamed || lostSlots > (losses[0] as KeyspaceLoss).lostSlots;
  });
  const nodes = lost.map((member) => map.members[member] as ClusterMember).filter(isFirstProcess);
  return {
    nodes: nodes.map(({ name }) => name).sort(),
    silentMs: silences.length === 0 ? undefined : Math.round(Math.min(...silences)),
    keyspaces,
  };
}

function assessKeyspace(map: ClusterMap, { number }: Keyspace, { members }: AgreedTopology) {
  const { topology } = map;
  type Test = (keyspace: Keyspace, lost: readonly MemberIndex[], slot: Slot) => boolean;
  const isLost = (member: MemberIndex) => !isPresent(members[member] as ClusterMember);
  const countSlots = (test: Test) => {
    const slots = topology.slotsWhere((slot) => {
      const keyspace = topology.keyspace(number, slot);
      return test(keyspace, topology.primaries(keyspace, slot).filter(isLost), slot);
    });
    return slots.size;
  };
  const formsMajority: Test = ({ n }, lost) => lost.length >= majority(n);
  const formsWriteQuorum: Test = (keyspace, lost, slot) => {
    if (keyspace.isLinearizable) return formsMajority(keyspace, lost, slot);
    return lost.some((home) => {
      const need = defaultRequirement(keyspace, 'W', map.dataCenterOf(home));
      return need?.every((clause) => countInClause(map, lost, clause) >= clause.needed);
    });
  };
  // If the copies are a total, a fallback stands in for a primary of any data center.
  const formsSloppyQuorum: Test = (keyspace, lost, slot) => {
    const mayStandIn = keyspace.isSloppy && !keyspace.isLinearizable && !keyspace.copies;
    const fallbacks = mayStandIn ? topology.fallbacks(keyspace, slot).filter(isLost) : [];
    return formsWriteQuorum(keyspace, [...lost, ...fallbacks], slot);
  };
  return {
    lostSlots: countSlots(({ n }, lost) => lost.length === n),
    mayLosePlainWrites: countSlots(formsSloppyQuorum) > 0,
    mayLoseLoggedWrites:
      countSlots((keyspace, lost, slot) => {
        return formsMajority(keyspace, lost, slot) && formsWriteQuorum(keyspace, lost, slot);
      }) > 0,
  };
}

/** Returns the error for a request that has not confirmed the loss. */
export function unconfirmedLossError({ keyspaces, nodes, shortages }: LossReport): KvorumError {
  const risky = keyspaces.filter((each) => each.mayLosePlainWrites).map(({ name }) => name);
  const writes = `the last writes of ${risky.join(', ')} may be lost with them`;
  const problems = [
    `${nodes.join(', ')} would be declared lost for good`,
    ...(risky.length > 0 ? [writes] : []),
    ...shortages,
  ];
  const fix =
    `Nothing was changed. ${ASK_OTHER_NODES} Only if they are permanently dead, accept this ` +
    'with --force (?force=true over HTTP).';
  return new KvorumError('CONFIRMATION_REQUIRED', problems.join('; '), fix);
}
