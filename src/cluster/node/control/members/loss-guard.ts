// Refuses a recovery or the loss of a data center while it is needless or unsafe. Neither can be
// undone, so each refusal says what to do instead.

import { badOption } from '../../../../base/errors.ts';
import { ASK_OTHER_NODES } from '../../../../base/link-fault.ts';
import { isFirstProcess } from '../../../../base/process-names.ts';
import { databaseOf, findKeyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { quorumOf } from '../../../consensus/proposer.ts';
import {
  findLostDataCenters,
  findLostKeyspaces,
  withSurvivingCopies,
} from '../../../topology/losses/surviving-copies.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { type AgreedTopology, listDataCenters, type Voter } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { type Controller, decidersOf } from '../decisions/controller.ts';

interface VoterSurvey {
  /** The voters that do not respond. */
  readonly down: readonly Voter[];
  readonly hasQuorum: boolean;
  /** Whether there would be a quorum with the voters that are down. */
  readonly mayRegainQuorum: boolean;
}

/** Finds out whether enough voters can decide `next`, at present or once they all respond. */
export async function surveyVoters(
  map: ClusterMap,
  controller: Controller,
  next: AgreedTopology,
): Promise<VoterSurvey> {
  const deciders = decidersOf(map.topology, next);
  const wiped = await controller.findVotersWithoutVote(deciders);
  const intact = deciders.filter((voter) => !wiped.includes(voter));
  // A voter whose link with this node is stalled may still decide with the other voters.
  const down = intact.filter(({ member }) => !map.isRunning(member));
  const needed = quorumOf(deciders);
  const hasQuorum = intact.length - down.length >= needed;
  return { down, hasQuorum, mayRegainQuorum: intact.length >= needed };
}

/** Rejects with BAD_OPTION for an unknown data center, or if one of its members is alive. */
export async function refuseLiveDataCenters(
  map: ClusterMap,
  controller: Controller,
  names: readonly string[],
): Promise<void> {
  for (const name of names) refuseUnknownDataCenter(map, name);
  const inside = map.present.filter((member) => names.includes(map.dataCenterOf(member)));
  const verdicts = await Promise.all(inside.map((each) => controller.isSilent(each)));
  const alive = inside.find((_, at) => !verdicts[at]);
  if (alive === undefined) return;
  const name = map.dataCenterOf(alive);
  const why = `${map.machineOf(alive)} is alive, so ${name} cannot be given up`;
  const fix = `Stop its nodes first, or remove it gracefully: kvorum data-center remove ${name}`;
  throw badOption(why, fix);
}

/**
 * Throws BAD_OPTION unless all other members respond. A member that misses a recovery may be
 * deciding other topologies with the lost members, which it would not refuse.
 */
export function refuseSilentSurvivors(map: ClusterMap, names: readonly string[]): void {
  const down = map.listDown();
  const survivors = down.filter((member) => !names.includes(map.dataCenterOf(member)));
  if (survivors.length === 0) return;

  const why =
    'too few voters respond, and new voters need all remaining nodes, but these do not ' +
    `respond either: ${map.machinesOf(survivors).join(', ')}`;
  const fix =
    'Start them. If they are permanently dead, name their data center too, or run kvorum ' +
    `recover --lost ${map.machinesOf(down).join(',')}`;
  throw badOption(why, fix);
}

/**
 * Throws BAD_OPTION if a machine that does not respond is not among `named`. It may be running with
 * the lost members, and would leave them for the recovered cluster when it learns of the recovery.
 */
export function refuseUnnamedMachines(map: ClusterMap, named: readonly string[]): void {
  const silent = map.listDown().map((member) => map.nameOf(member));
  const unnamed = silent.filter((name) => isFirstProcess({ name }) && !named.includes(name));
  if (unnamed.length === 0) return;
  const names = unnamed.sort().join(',');
  const why = `recovery refused: these nodes do not respond either: ${names}`;
  const fix =
    `${ASK_OTHER_NODES} Start them, or add them to --lost if they are permanently dead. If they ` +
    `are certainly stopped, and will return: --stopped ${names}`;
  throw badOption(why, fix);
}

/** Throws BAD_OPTION if the voters can decide, or if the missing voters have not been named. */
export function refuseNeedlessRecovery(
  map: ClusterMap,
  { down, hasQuorum, mayRegainQuorum }: VoterSurvey,
  names: readonly string[],
): void {
  if (hasQuorum) {
    const leaves = names.map((name) => `kvorum leave ${name} --lost`).join(', ');
    const fix = leaves || 'No recovery is needed.';
    throw badOption('recovery refused: enough voters are responding for a regular decision', fix);
  }
  if (names.length === 0 && mayRegainQuorum) {
    const absent = down.map(({ member }) => map.machineOf(member)).join(',');
    const fix =
      `${ASK_OTHER_NODES} Start the voters that are down. If they are permanently dead: ` +
      `kvorum recover --lost ${absent}`;
    throw badOption(
      `recovery refused: these voters do not respond but have not been declared lost: ${absent}`,
      fix,
    );
  }
}

/** Adapts the keyspaces to the lost members of `next`. Throws like checkDiscardedKeyspaces(). */
export function completeLoss(
  current: PlacedTopology,
  next: AgreedTopology,
  discard: readonly string[] = [],
): AgreedTopology {
  checkDiscardedKeyspaces(current, next, discard);
  return withSurvivingCopies(current, next);
}

/**
 * Throws BAD_OPTION unless `discard` names exactly the keyspaces that lose all their keys with a
 * data center, or NO_SUCH_KEYSPACE.
 */
export function checkDiscardedKeyspaces(
  current: PlacedTopology,
  next: AgreedTopology,
  discard: readonly string[],
): void {
  const lost = findLostKeyspaces(current, next);
  const named = discard.map((name) => findKeyspace(current.served, name));
  const kept = named.find((each) => !lost.includes(each));
  if (kept !== undefined) {
    const why = `keyspace "${kept.name}" (${databaseOf(kept)}) has copies on the remaining nodes`;
    throw badOption(why, 'Nothing was changed. Leave it out of --discard.');
  }
  if (lost.every((each) => named.includes(each))) return;
  const dataCenters = findLostDataCenters(current, next);
  const names = lost.map(({ name }) => name);
  const why = `all copies of ${names.join(', ')} are in ${dataCenters.join(' and ')}`;
  const fix =
    'Nothing was changed. To give up all these keys, and keep their keyspaces empty: kvorum ' +
    `data-center remove ${dataCenters.join(' ')} --lost --discard ${names.join(',')}. ` +
    'kvorum recover takes --discard too.';
  throw badOption(why, fix);
}

/** Throws BAD_OPTION unless a member has ever been in the data center. */
export function refuseUnknownDataCenter({ members }: ClusterMap, name: string): void {
  if (members.some(({ dataCenter }) => dataCenter === name)) return;
  const fix = `Its data centers are ${listDataCenters(members).join(', ')}.`;
  throw badOption(`the cluster has no data center "${name}"`, fix);
}
