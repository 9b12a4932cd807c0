// Finds the data centers that are away or lag, and advises what to do about them.
//
// No node can tell a lost data center from a broken link, so the advice names both cases, and the
// operator chooses. It names the command that gives a data center up only if that would be
// accepted.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { findLostKeyspaces } from '../../topology/losses/surviving-copies.ts';
import { withLostMembers } from '../../topology/steps.ts';
import { listDataCenters } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { findLagSeconds } from '../data-centers/reported-lags.ts';
import {
  describeStoppedCommands,
  findStoppedCommands,
  type StoppedCommands,
} from '../data-centers/stopped-commands.ts';
import { isDataCenterAway, showsLife } from '../reachability.ts';
import { formatNames, type HealthCondition } from './condition.ts';
import { asShellWord } from './shell-word.ts';

const WAIT = 'if it will return, or only the link is broken, wait: it catches up by itself';

/** A burst may wait ten seconds for a link. A longer lag shows that the link does not keep up. */
const LASTING_LAG_SECONDS = 15;

export function findLaggingDataCenters(map: ClusterMap): HealthCondition[] {
  const names = listDataCenters(map.members);
  if (names.length < 2) return [];
  return names.flatMap((name): HealthCondition[] => {
    const seconds = findLagSeconds(map, name) ?? 0;
    if (seconds < LASTING_LAG_SECONDS || isDataCenterAway(map, name)) return [];
    const problem = `data center ${name} is ${seconds} s behind the writes of the others`;
    const advice =
      'wait if it is catching up; otherwise start its stopped nodes, give the link more ' +
      'bandwidth, or write less';
    return [{ kind: 'data-center-lag', name, problem, advice }];
  });
}

export function findAwayDataCenters(map: ClusterMap): HealthCondition[] {
  const names = listDataCenters(map.members);
  if (names.length < 2) return [];
  const away = names.filter((name) => isDataCenterAway(map, name));
  if (away.length === 0) return [];
  const stopped = findStoppedCommands(map.topology, (member) => map.isAlive(member));
  const summary = describeStoppedCommands(map.topology, stopped);
  const effect = summary === undefined ? '' : `, which stops ${summary}`;
  const remedy = findRemedy(map, away, stopped);
  return away.map((name) => {
    const problem = `${map.nameOf(map.self)} reaches no node of data center ${name}${effect}`;
    return { kind: 'data-center-away', name, problem, ...remedy };
  });
}

type Remedy = Pick<HealthCondition, 'advice' | 'command'>;

/** All data centers that are away get one command, because too few voters may be left for two. */
function findRemedy(map: ClusterMap, away: readonly string[], stopped: StoppedCommands): Remedy {
  const isAway = (member: MemberIndex) => away.includes(map.dataCenterOf(member));
  const running = map.present.filter((member) => isAway(member) && showsLife(map, member));
  if (running.length > 0) {
    const names = formatNames(map.machinesOf(running));
    const otherwise = 'to give the data center up, stop its nodes, and ask again';
    return { advice: `repair the link to ${names}, which may be running; ${otherwise}` };
  }
  const subject = away.length === 1 ? 'it is' : `${away.join(' and ')} are`;
  const opening = `${WAIT}; if ${subject} lost for good`;
  const down = map.present.filter((member) => !isAway(member) && !map.isAlive(member));
  if (stopped.stopsChanges && down.length > 0) {
    const silent = map.listDown();
    const names = asShellWord(map.machinesOf(silent).join());
    const recovery = `kvorum recover --lost ${names}${formatDiscard(map, silent)} --force`;
    const first = `first start ${formatNames(map.machinesOf(down))}, and ask again`;
    return { advice: `${opening}, ${first}; only if none of these returns, run ${recovery}` };
  }
  const discard = formatDiscard(map, map.present.filter(isAway));
  const removal = `kvorum data-center remove ${away.map(asShellWord).join(' ')} --lost${discard}`;
  const command = `${removal} --force`;
  const advice = `${opening}, see what may be lost with ${removal} --dry-run, and run ${command}`;
  return { advice, command };
}

/** Returns the flag that names the keyspaces which only these members have, if there are any. */
function formatDiscard(map: ClusterMap, members: readonly MemberIndex[]): string {
  const ids = new Set(members.map((member) => map.nodeId(member)));
  const lost = findLostKeyspaces(map.topology, withLostMembers(map.topology, ids));
  return lost.length === 0 ? '' : ` --discard ${lost.map(({ name }) => name).join(',')}`;
}
