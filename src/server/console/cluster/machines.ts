// The machines of a cluster. The members n1, n1~2 and n1~3 are the processes of the machine n1.

import type { Member } from '../../api/status.ts';
import { formatAmount } from '../text/formatting.ts';

export function machineOf(name: string): string {
  return name.split('~', 1)[0] as string;
}

/** Returns the members that run on the same machine as `name`, including that member. */
export function listProcesses(members: readonly Member[], name: string): Member[] {
  return members.filter((member) => machineOf(member.name) === machineOf(name));
}

export function countMachines(members: readonly Member[]): number {
  return new Set(members.map(({ name }) => machineOf(name))).size;
}

/** Formats `3 nodes`, or `6 nodes on 3 machines` if any machine runs several processes. */
export function formatClusterSize(members: readonly Member[]): string {
  const machines = countMachines(members);
  const nodes = formatAmount(members.length, 'node');
  return machines === members.length ? nodes : `${nodes} on ${formatAmount(machines, 'machine')}`;
}
