// Finds the hotspot of a cluster: the slot or unpartitioned keyspace that gets the most requests.
// Either stays on N nodes however large the cluster is, so the autoscaler must not add nodes for it
// (topology/scaling.ts). Neither do nodes help a spread keyspace whose clients lose by spreading.

import type { KeyspaceNumber, Slot } from '../../../../base/ids.ts';
import { sum } from '../../../../base/lists/sums.ts';
import type { KeyspaceTraffic } from '../../../../dynamo/admission/slot-traffic.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Hotspot } from '../../../topology/load-trend.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';

/** With fewer requests, any slot may seem hot by chance. */
const REQUESTS_MIN = 20;
/**
 * An unpartitioned keyspace is not blamed if one slot has this share of its requests, because
 * spreading it would not help.
 */
const SLOT_SHARE_MIN = 0.9;
/** Unpartitioned keyspaces with a smaller share of the requests and bytes do not limit growth. */
const UNPARTITIONED_SHARE_MIN = 0.1;

/** What more nodes would do for a keyspace; see PartitionPolicy. */
export interface KeyspaceOutlook {
  staysTogether(keyspace: KeyspaceNumber): boolean;
  losesBySpreading(keyspace: KeyspaceNumber): boolean;
  shareOf(keyspace: KeyspaceNumber): number;
  lacksLeaders(): boolean;
}

interface Candidate {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot | undefined;
  readonly requests: number;
}

/** `traffic` has the reports of all nodes. Returns undefined if they have too few requests. */
export function findHotspot(
  topology: PlacedTopology,
  traffic: readonly KeyspaceTraffic[],
  outlook: KeyspaceOutlook,
): Hotspot | undefined {
  const known = traffic.filter(({ keyspace }) => topology.has(keyspace));
  const total = sum(known.map(({ requests }) => requests));
  if (total < REQUESTS_MIN) return undefined;
  const byKeyspace = Map.groupBy(known, ({ keyspace }) => keyspace);
  const candidates = Array.from(byKeyspace, ([keyspace, reports]): Candidate => {
    const bySlot = Map.groupBy(reports, ({ hottestSlot }) => hottestSlot);
    const hottest = busiestOf(
      Array.from(bySlot, ([slot, each]) => {
        return { keyspace, slot, requests: sum(each.map((report) => report.hottestRequests)) };
      }),
    );
    const requests = sum(reports.map((report) => report.requests));
    const isLimited = outlook.staysTogether(keyspace) || outlook.losesBySpreading(keyspace);
    const isWhole = isLimited && hottest.requests < SLOT_SHARE_MIN * requests;
    return isWhole ? { keyspace, slot: undefined, requests } : hottest;
  });
  const { keyspace: number, slot, requests } = busiestOf(candidates);
  const keyspace = topology.keyspace(number);
  const isSpread = slot === undefined && !topology.movesAsOne(number);
  const primaries = isSpread
    ? topology.slotOwners
    : topology.primaries(keyspace, slot ?? (0 as Slot));
  const nodes = primaries.map((member) => topology.members[member]?.name ?? '').sort();
  return { keyspace: keyspace.name, slot, isSpread, share: requests / total, nodes };
}

/** See ScaledMember. */
export function holdsUnpartitioned(
  topology: PlacedTopology,
  member: MemberIndex,
  outlook: KeyspaceOutlook,
): boolean {
  const held = topology.served.filter((keyspace) => {
    return outlook.staysTogether(keyspace.number) && topology.heldBy(keyspace, member).size > 0;
  });
  return sum(held.map(({ number }) => outlook.shareOf(number))) >= UNPARTITIONED_SHARE_MIN;
}

function busiestOf(candidates: readonly Candidate[]): Candidate {
  return candidates.reduce((best, each) => (each.requests > best.requests ? each : best));
}
