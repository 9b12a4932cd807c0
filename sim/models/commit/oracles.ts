// Ends the faults of a schedule of the commit model, lets the survivors finish, and judges the
// result. A running coordinator keeps its leases meanwhile, so no timeout hides a deadlock.

import type { Cluster } from './cluster.ts';
import { findRegularEvent } from './events.ts';

/** The timers fire after this many events, or when all is quiet. */
const ROUND_EVENTS = 120;
/** The real core needs less than half as many rounds. */
const ROUNDS_MAX = 30;

/** Each oracle describes its violation, or returns undefined. */
export const ORACLES = {
  'no progress': ({ network }) => {
    const [process] = network.processes;
    return process && `${process.name} does not end`;
  },
  'left over': ({ groups }) => {
    for (const group of groups) {
      const { locks, participant } = group.leader;
      const [record] = [...participant.listOpenRecords(), ...group.listCommittedRecords()];
      if (record !== undefined) return `${group.name} keeps the ${record.kind} of ${record.id}`;
      if (!locks.isEmpty) return `${group.name} keeps a lock`;
      if (!participant.isEmpty) return `${group.name} remembers a transaction`;
      group.settle();
      if (group.hasEntries) return `${group.name} cannot trim its log`;
    }
    return undefined;
  },
  'not atomic': ({ history }) => history.findTornOperation(),
  'not strictly serializable': ({ history }) => history.findAnomaly(),
} satisfies Record<string, (cluster: Cluster) => string | undefined>;

export type OracleName = keyof typeof ORACLES;

/** Throws an error that begins with the name of the first oracle that finds a violation. */
export function finishAndCheck(cluster: Cluster): void {
  const { messages } = cluster.network;
  for (const message of messages) message.isDelayed = false;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    if (round > 0) fireTimers(cluster);
    if (runRegularly(cluster, ROUND_EVENTS) === 0 && round > 0) break;
  }
  for (const [name, findViolation] of Object.entries(ORACLES)) {
    const violation = findViolation(cluster);
    if (violation !== undefined) throw new Error(`${name}: ${violation}`);
  }
}

/** Runs without faults and timers until all is quiet. Returns the number of events. */
export function runRegularly(cluster: Cluster, countMax: number): number {
  for (let count = 0; count < countMax; count++) {
    const event = findRegularEvent(cluster);
    if (event === undefined) return count;
    event.run();
    while (cluster.migration !== 'none' && cluster.mayMigrate) cluster.migrate();
  }
  return countMax;
}

function fireTimers(cluster: Cluster): void {
  for (const group of cluster.groups) {
    for (const id of group.leader.leases) if (!cluster.running.has(id)) group.expire(id);
    for (const record of group.listCommittedRecords()) cluster.recover(group, record);
  }
}
