// Judges the health of the cluster, and says what to do about each problem.

import type { Member, StatusResponse } from '../../api/status.ts';
import type { Cluster } from '../shell/contexts.ts';
import { capitalize, formatCount, formatDuration, formatList } from '../text/formatting.ts';
import { countMachines, listProcesses, machineOf } from './machines.ts';

export interface Advice {
  readonly level: 'bad' | 'warning' | 'info';
  readonly what: string;
  readonly remedy: string;
}

const FULL_SOON_PERCENT = 15;

/**
 * Returns whether a current member is down. That includes members that the queried node has not
 * heard from since it started.
 */
export function isDown({ isAlive, state }: Member): boolean {
  return state !== 'gone' && state !== 'lost' && !isAlive;
}

/** Whether the queried node does not reach a member, but cannot tell that it is down. */
export function mayBeRunning(member: Member, { isInMinority = false }: StatusResponse): boolean {
  return isDown(member) && (isInMinority || member.outage?.state === 'unreachable');
}

/** Returns the problems that an operator should know about, worst first. */
export function collectAdvice(status: StatusResponse): readonly Advice[] {
  const { members, moves, reads, writes } = status;
  const advice: Advice[] = [];
  const refused = [reads === 'all' ? [] : 'reads', writes === 'all' ? [] : 'writes'].flat();
  // A suspended node explains its rejections in a warning of its own.
  if (refused.length > 0 && status.self.stage !== 'suspended') {
    const extent = reads === 'none' || writes === 'none' ? 'all' : 'some';
    const subject = status.isInMinority ? `${status.self.name} rejects` : 'The nodes reject';
    const what = `${subject} ${refused.join(' and ')} of ${extent} keys`;
    const remedy = status.isInMinority
      ? 'Open the console of another node. If that node serves, send the clients there.'
      : 'Start the nodes that are down, and free space on disks that are full.';
    advice.push({ level: 'bad', what, remedy });
  }
  for (const member of members.filter(isDown)) {
    const outage = describeOutage(member, status);
    if (outage) advice.push({ level: refused.length > 0 ? 'bad' : 'warning', ...outage });
  }
  for (const { name, health } of members.filter((each) => each.isAlive)) {
    const { freePercent, isRebuilding } = health.load;
    if (health.isDiskFull) {
      const remedy = 'Free up disk space, delete keys, or add a node.';
      advice.push({
        level: 'warning',
        what: `The disk of ${name} is full: the node rejects writes`,
        remedy,
      });
    } else if (freePercent < FULL_SOON_PERCENT) {
      const what = `The disk of ${name} has ${freePercent}% free`;
      advice.push({
        level: 'info',
        what,
        remedy: 'Add a node, or give this node a larger disk.',
      });
    }
    if (isRebuilding && !status.warnings.some(({ kind }) => kind === 'rebuilding')) {
      const remedy =
        'It restores its replicas from the other nodes automatically: keep those nodes running.';
      advice.push({ level: 'info', what: `${name} is being rebuilt`, remedy });
    }
  }
  // The outages above and the notice of a minority cover the other kinds.
  const warningAdvice = status.warnings
    .filter(({ kind }) => kind !== 'minority' && kind !== 'unreachable')
    .map(({ kind, message }): Advice => {
      const level = ['copies', 'order', 'placement', 'scaling'].includes(kind) ? 'info' : 'warning';
      return { level, ...splitWarning(message) };
    });
  if (
    countMachines(members) === 1 &&
    !status.warnings.some(({ kind }) => kind === 'copies-given-up')
  ) {
    const remedy = 'Take backups, or add two more nodes, each on its own host.';
    advice.push({ level: 'info', what: 'Each key has only one replica, on this machine', remedy });
  }
  if (moves !== undefined) {
    const done = moves.slotsTotal - moves.slotsLeft;
    const total = formatCount(moves.slotsTotal);
    const what = `Slot migration in progress: ${formatCount(done)} of ${total} slots are done`;
    const { slotsWaiting, waitsFor } = moves;
    const remedy =
      slotsWaiting === 0
        ? 'No action is needed. The Ring page shows the progress.'
        : `${formatCount(slotsWaiting)} slots are blocked until ${formatList(waitsFor)} is back.`;
    advice.push({ level: 'info', what, remedy });
  }
  return [...advice, ...warningAdvice].sort(
    (a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level),
  );
}

function splitWarning(message: string): Omit<Advice, 'level'> {
  const colon = message.indexOf(': ');
  if (colon < 0) return { what: message, remedy: '' };
  const remedy = message.slice(colon + 2).replace(/^[a-z]+ /, capitalize);
  return { what: message.slice(0, colon), remedy };
}

/** Returns undefined for a process that the advice on its machine covers. */
function describeOutage(member: Member, status: StatusResponse) {
  const { name, health, outage, peerAddress } = member;
  const { members, warnings } = status;
  if (mayBeRunning(member, status)) {
    const warning = warnings.find((each) => each.kind === 'unreachable' && each.name === name);
    return warning && splitWarning(warning.message);
  }
  const machine = machineOf(name);
  const { silentMs } = health;
  const since =
    silentMs === undefined ? '' : ` and has not responded for ${formatDuration(silentMs)}`;
  const what = `${name} is down${since}`;
  if (listProcesses(members, name).every(isDown)) {
    const evidence = outage ? `Its address is ${peerAddress}, and ${outage.why}. ` : '';
    const remedy =
      `${evidence}If it is running, check that address and the network. Otherwise ` +
      'restart it, and it will catch up on missed writes. If its machine is permanently lost, ' +
      `start another node with --join and --replace ${machine}, or declare it lost.`;
    return name === machine ? { what, remedy } : undefined;
  }
  if (warnings.some((each) => each.kind === 'missing-process' && each.name === machine))
    return undefined;
  return { what, remedy: `The machine ${machine} restarts this process. Its log has the cause.` };
}

const LEVELS = ['bad', 'warning', 'info'];

export const VERDICTS = {
  ok: 'Healthy',
  warning: 'Degraded',
  bad: 'Requests are refused',
} as const;

export function verdictOf({ status, isStale }: Cluster): keyof typeof VERDICTS {
  if (isStale || status.reads !== 'all' || status.writes !== 'all') return 'bad';
  return collectAdvice(status).some(({ level }) => level !== 'info') ? 'warning' : 'ok';
}

/** Each key is counted by its first live replica, so the total needs the reports of all of them. */
export function areAllKeysCounted({ nodes, status }: Cluster): boolean {
  const haveAllReported = nodes.every(({ missing }) => missing === undefined || missing === 'down');
  return haveAllReported && status.isServing && !status.isInMinority;
}
