// Adds and removes data centers for the servers of a node. This file decides which copies each
// keyspace gets, and describes the plan; topology/data-centers/data-center-steps.ts makes one
// topology of that. A request names the goal, so repeating it changes nothing.

import { badOption, KvorumError } from '../../../../base/errors.ts';
import { machineOf } from '../../../../base/process-names.ts';
import { majority } from '../../../../dynamo/protocol/consistency-level.ts';
import {
  asDatabase,
  type Copies,
  findKeyspace,
  hasFixedLevels,
  haveSameQuorums,
  isBuiltInSiblings,
  isPlainDatabase,
  type Keyspace,
  type Preset,
  type Quorums,
  quorumsOf,
  storedAs,
} from '../../../../dynamo/protocol/keyspace.ts';
import { countHosts } from '../../../../dynamo/ring/replica-rule.ts';
import {
  confineKeyspace,
  withAddedDataCenter,
  withRemovedDataCenter,
} from '../../../topology/data-centers/data-center-steps.ts';
import { listDataCentersInUse } from '../../../topology/data-centers/standby-members.ts';
import { applyRecords, listDatabases } from '../../../topology/keyspace-records.ts';
import { withCopies } from '../../../topology/losses/surviving-copies.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import {
  type AgreedTopology,
  isPresent,
  isStandby,
  isStaying,
  listDataCenters,
} from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { checkPlacementPossible } from '../members/change-preview.ts';
import { refuseUnknownDataCenter } from '../members/loss-guard.ts';
import type { ChangeOutcome, MemberChanges } from '../members/member-changes.ts';
import { type ChangeOptions, type KeyspacePlan, refuseUnconfirmed } from './keyspace-plan.ts';

/** Returns a keyspace with other copies, and the R, W and limits for them. Throws BAD_OPTION. */
export type Redefine = (
  keyspace: Keyspace,
  options: { readonly n: Copies; readonly preset?: Preset },
) => Keyspace;

export interface NewDataCenter {
  readonly name: string;
  /** By default as many as a keyspace has in any other data center, if there are enough hosts. */
  readonly copies?: number | undefined;
  /** The names or numbers of the keyspaces that get copies; all by default. */
  readonly keyspaces?: readonly string[] | undefined;
  /** Sets R and W of those keyspaces, unless they are linearizable or active-active. */
  readonly preset?: Preset | undefined;
}

export interface DataCenterChange {
  /** The names of the machines in the data center. */
  readonly nodes: readonly string[];
  /** The named keyspaces whose quorums change. */
  readonly keyspaces: readonly { name: string; from: Quorums; to: Quorums }[];
  readonly plan: KeyspacePlan;
  /** Undefined for a dry run. */
  readonly outcome: ChangeOutcome | undefined;
}

export class DataCenterChanges {
  readonly #map: ClusterMap;
  readonly #members: MemberChanges;

  constructor(map: ClusterMap, members: MemberChanges) {
    this.#map = map;
    this.#members = members;
  }

  /**
   * Gives a data center copies of keyspaces. Rejects with BAD_OPTION, NO_SUCH_KEYSPACE,
   * CONFIRMATION_REQUIRED, PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
   */
  async add(
    wanted: NewDataCenter,
    redefine: Redefine,
    options: ChangeOptions = {},
  ): Promise<DataCenterChange> {
    const change = (latest: PlacedTopology) => {
      return withAddedDataCenter(latest, wanted.name, defineForAddition(latest, wanted, redefine));
    };
    return await this.#apply(wanted.name, change, options);
  }

  /** Lets the members of a data center hand over their writes and leave. Rejects like add(). */
  async remove(name: string, options: ChangeOptions = {}): Promise<DataCenterChange> {
    const map = this.#map;
    refuseUnknownDataCenter(map, name);
    const there = map.listMembersIn(name);
    if (there.length > 0 && !there.some((member) => map.isAlive(member))) {
      const fix =
        'Nothing was changed. Start its nodes, or repair the link. If it will never return: ' +
        `kvorum data-center remove ${name} --lost`;
      throw badOption(`no node of "${name}" responds, so it cannot hand over its writes`, fix);
    }
    const change = (latest: PlacedTopology) => {
      return withRemovedDataCenter(latest, name, defineForRemoval(latest, name));
    };
    return await this.#apply(name, change, options);
  }

  async #apply(
    name: string,
    change: (latest: PlacedTopology) => AgreedTopology,
    options: ChangeOptions,
  ): Promise<DataCenterChange> {
    await this.#members.surveySizes();
    const { topology } = this.#map;
    const next = change(topology);
    const keyspaces = this.#listChanges(topology, next);
    checkPlacementPossible(next, topology.configured);
    const placed = new PlacedTopology({ ...next, keyspaces: topology.local }, topology);
    const { slots, bytes, durationMs, waitsFor, disks, shortages, ...preview } =
      await this.#members.previewTopology(placed);
    const warnings = [...preview.warnings, ...describeFarQuorums(keyspaces)];
    const copyLoss = [...preview.copyLoss, ...describeFewerCopies(keyspaces, name)];
    const plan = { slots, bytes, durationMs, waitsFor, disks, shortages, warnings, copyLoss };
    const there = topology.members.filter((each) => each.dataCenter === name && isPresent(each));
    const nodes = [...new Set(there.map((member) => machineOf(member.name)))].sort();
    if (options.isDryRun) return { nodes, keyspaces, plan, outcome: undefined };
    refuseUnconfirmed(plan, options);
    const outcome = await this.#members.changeKeyspaces(change, options);
    return { nodes, keyspaces, plan, outcome };
  }

  /** Throws BAD_OPTION if this node is not to decide the definition of a keyspace. */
  #listChanges(topology: PlacedTopology, next: AgreedTopology): DataCenterChange['keyspaces'] {
    const after = applyRecords(topology.local, next.definitions);
    return listNamed(topology).flatMap((before) => {
      const to = after.find(({ number }) => number === before.number) as Keyspace;
      if (haveSameQuorums(before, to)) return [];
      this.#map.refuseOverruled(before.number);
      return { name: before.name, from: quorumsOf(before), to: quorumsOf(to) };
    });
  }
}

function defineForAddition(
  topology: PlacedTopology,
  { name, keyspaces, ...wanted }: NewDataCenter,
  redefine: Redefine,
): Keyspace[] {
  const hosts = countNewHosts(topology, name, wanted.copies);
  const elsewhere = topology.members.filter(({ dataCenter }) => dataCenter !== name);
  const others = listDataCentersInUse(elsewhere);
  if (others.length === 0) {
    const fix = `To change its copies: kvorum keyspace alter NAME --copies N`;
    throw badOption(`"${name}" is the only data center in use`, fix);
  }
  const isInUse = listDataCentersInUse(topology.members).includes(name);
  const chosen = keyspaces?.map((each) => findNamed(topology, each));
  const isChosen = (keyspace: Keyspace) => chosen?.includes(keyspace) ?? true;
  const defineChosen = (keyspace: Keyspace): Keyspace => {
    const preset = hasFixedLevels(keyspace) ? undefined : wanted.preset;
    const isSpread = keyspace.copies === undefined && others.length > 1;
    if (isSpread && wanted.copies === undefined && preset === undefined) return keyspace;
    const counts = confineKeyspace(keyspace, elsewhere).copies as Copies;
    const count =
      wanted.copies ?? counts[name] ?? Math.min(hosts, Math.max(...Object.values(counts)));
    if (keyspace.copies?.[name] === count && preset === undefined) return keyspace;
    const options = { n: { ...counts, [name]: count }, ...(preset && { preset }) };
    return storedAs(redefine(asDatabase(keyspace), options), keyspace.number);
  };
  return defineAll(topology, isChosen, defineChosen).map((keyspace) => {
    const isLeftOut = chosen !== undefined && !chosen.some((each) => each.name === keyspace.name);
    return isLeftOut && !isInUse ? confineKeyspace(keyspace, elsewhere) : keyspace;
  });
}

/** Returns the number of hosts in a data center that is to be added. Throws if it has too few. */
function countNewHosts(topology: PlacedTopology, name: string, copies = 1): number {
  const there = topology.members.filter(({ dataCenter }) => dataCenter === name);
  const hosts = countHosts(there.filter((member) => isStaying(member) || isStandby(member)));
  if (hosts >= copies) return hosts;
  const join = `kvorum start --join ADDRESS --dc ${name}`;
  if (hosts > 0) {
    const why = `${copies} copies need ${copies} hosts, and data center "${name}" has ${hosts}`;
    const fix = `Nothing was changed. Ask for fewer copies, or start more nodes: ${join}`;
    throw new KvorumError('PLACEMENT_IMPOSSIBLE', why, fix);
  }
  if (there.some(isPresent)) {
    const fix = 'To keep it, run kvorum plan --cancel while its slots are migrating.';
    throw badOption(`data center "${name}" is being removed`, fix);
  }
  const fix =
    `First start its nodes with empty directories: ${join}. The data centers with nodes are ` +
    `${listDataCenters(topology.members).join(', ')}.`;
  throw badOption(`no node has joined in data center "${name}"`, fix);
}

function defineForRemoval(topology: PlacedTopology, name: string): Keyspace[] {
  const others = listDataCentersInUse(topology.members).filter((each) => each !== name);
  if (others.length === 0) {
    const fix = 'Add another data center first. To shut down the cluster, stop its nodes.';
    throw badOption(`"${name}" is the only data center in use`, fix);
  }
  const hasCopiesThere = ({ copies }: Keyspace) => copies?.[name] !== undefined;
  return defineAll(topology, hasCopiesThere, (keyspace) => {
    const { [name]: count, ...kept } = keyspace.copies as Copies;
    if (Object.keys(kept).length > 0) return withCopies(keyspace, kept);
    const fix =
      `Nothing was changed. First drop it, or move it: kvorum keyspace alter ${keyspace.name} ` +
      `--copies ${others[0]}=${count}`;
    throw badOption(`keyspace "${keyspace.name}" has all its copies in "${name}"`, fix);
  });
}

/**
 * Returns the named keyspaces, of which `define` has changed the chosen. A keyspace that follows
 * the quorums of database 0 keeps its other settings, as with `kvorum keyspace alter`.
 */
function defineAll(
  topology: PlacedTopology,
  isChosen: (keyspace: Keyspace) => boolean,
  define: (keyspace: Keyspace) => Keyspace,
): Keyspace[] {
  const [known, ...others] = listNamed(topology) as [Keyspace, ...Keyspace[]];
  const first = isChosen(known) ? define(known) : known;
  const defined = others.map((keyspace) => {
    if (!isChosen(keyspace)) return keyspace;
    const isFollowing = isBuiltInSiblings(keyspace) && haveSameQuorums(keyspace, known);
    const isDependent = isFollowing && isChosen(known) && !hasFixedLevels(keyspace);
    return isDependent ? { ...keyspace, ...quorumsOf(first) } : define(keyspace);
  });
  return [first, ...defined];
}

/** Returns the keyspaces that have definitions of their own, database 0 first. */
function listNamed({ configured }: PlacedTopology): Keyspace[] {
  return listDatabases(configured).filter((keyspace) => !isPlainDatabase(keyspace));
}

/** Throws NO_SUCH_KEYSPACE or BAD_OPTION. */
function findNamed(topology: PlacedTopology, name: string): Keyspace {
  const keyspace = findKeyspace(listDatabases(topology.configured), name);
  if (!isPlainDatabase(keyspace)) return keyspace;
  const fix = `Name database 0, or first run kvorum keyspace create NAME --number ${name}`;
  throw badOption(`database ${name} has the copies of database 0`, fix);
}

/** Names the keyspaces that keep the data center, but with fewer copies than they had in all. */
function describeFewerCopies(changes: DataCenterChange['keyspaces'], dataCenter: string): string[] {
  return changes.flatMap(({ name, from, to }) => {
    const isReduced = to.n < from.n && to.copies?.[dataCenter] !== undefined;
    return isReduced ? `keys of ${name} would keep ${to.n} of ${from.n} copies` : [];
  });
}

/** Warns of keyspaces whose requests have stayed in one data center, and will cross the link. */
function describeFarQuorums(changes: DataCenterChange['keyspaces']): string[] {
  const crossing = changes.filter(({ from, to }) => {
    const counts = Object.values(to.copies ?? {});
    if (counts.length < 2 || Object.keys(from.copies ?? {}).length > 1) return false;
    return [to.r, to.w].some((level) => {
      const needed = level === 'quorum' ? majority(to.n) : level;
      return typeof needed === 'number' && needed > Math.max(...counts);
    });
  });
  if (crossing.length === 0) return [];
  const names = crossing.map(({ name }) => name).join(', ');
  return [
    `requests to ${names} will need both data centers; with --preset local-quorum, those of ` +
      'single strings need only their own, unless a keyspace is linearizable',
  ];
}
