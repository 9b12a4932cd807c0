// Chooses the members that decide the next topology (consensus/).

import { assert } from '../../base/assert.ts';
import { countMachines, machineOf } from '../../base/process-names.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { type ClusterMember, isPresent, isStaying } from './topology.ts';

const VOTERS_MAX = 5;

/**
 * Chooses the voters for the next topology: an odd number, at most five. They are spread over data
 * centers, racks and hosts as far as possible, so that no single failure takes out a majority.
 * Leaving and standby members are chosen only if too few others are eligible. A machine with
 * several processes has one vote, because its processes fail together.
 */
export function chooseVoters(
  members: readonly ClusterMember[],
  isEligible: (member: MemberIndex) => boolean = () => true,
): readonly MemberIndex[] {
  const able = members.flatMap((member, index) => {
    return isPresent(member) && isEligible(index) ? [{ member, index }] : [];
  });
  const byMachine = Map.groupBy(able, ({ member }) => machineOf(member.name));
  const eligible = [...byMachine.values()].flatMap((processes) => processes.slice(0, 1));
  assert(eligible.length > 0, 'a cluster must have at least one member that can vote');
  const staying = members.filter(isStaying);
  const most = Math.max(1, Math.min(VOTERS_MAX, countMachines(staying), eligible.length));
  const count = most - (most % 2 === 0 ? 1 : 0);
  const voters: MemberIndex[] = [];
  const seen = new Map<string, number>();
  const penalties = (member: ClusterMember) => {
    const counts = listLocations(member).map((location) => seen.get(location) ?? 0);
    return [isStaying(member) ? 0 : 1, ...counts];
  };
  while (voters.length < count) {
    const open = eligible.filter(({ index }) => !voters.includes(index));
    const next = open.reduce((a, b) => {
      return isLess(penalties(b.member), penalties(a.member)) ? b : a;
    });
    voters.push(next.index);
    for (const location of listLocations(next.member)) {
      seen.set(location, (seen.get(location) ?? 0) + 1);
    }
  }
  return voters.sort((a, b) => a - b);
}

function listLocations({ dataCenter, host, rack }: ClusterMember): string[] {
  return [dataCenter, `${dataCenter}\n${rack}`, `${dataCenter}\n${rack}\n${host}`];
}

/** Compares lists of numbers by their first difference. */
function isLess(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, index) => value !== b[index]);
  return at >= 0 && (a[at] as number) < (b[at] as number);
}
