// The membership API for the servers of a node: a readable report of the topology, and the changes
// that operators and joining nodes request.
//
// Every node accepts these requests, because any node may propose a topology (see the controller's
// change()). Impossible changes are rejected before they are proposed, because a decided topology
// must be valid on every node. Changes that discard replicas are rejected unless they are confirmed
// (copy-guard.ts), and so are changes for which the disks have no room (room-guard.ts).

import { KvorumError } from '../../../../base/errors.ts';
import type { ClusterId, ClusterUuid } from '../../../../base/ids.ts';
import { isFirstProcess, machineOf } from '../../../../base/process-names.ts';
import { explainOldRelease, isTooOld } from '../../../../base/release.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import { findKeyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { UserRecord } from '../../../../parts/access/user.ts';
import { quorumOf } from '../../../consensus/proposer.ts';
import { withAdmittedMember } from '../../../topology/data-centers/standby-members.ts';
import { checkReplicationFactors, type KeyspaceCopies } from '../../../topology/keyspace-copies.ts';
import type { Layout } from '../../../topology/layout.ts';
import {
  findLostDataCenters,
  withLostDataCenters,
  withSurvivingCopies,
} from '../../../topology/losses/surviving-copies.ts';
import {
  refuseAgainstConfiguration,
  withChoice,
  withCopysets,
} from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import {
  finalPlacement,
  isBalanced,
  withCancelledMigration,
  withCapacity,
  withChangedMember,
  withDownMembers,
  withKnownPlacement,
  withLibraries,
  withLostMembers,
  withNextEpoch,
  withReplacedMember,
  withUsers,
} from '../../../topology/steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  type MemberDescription,
  type PartitionChoice,
} from '../../../topology/topology.ts';
import { encodeTopology } from '../../../topology/topology-codec.ts';
import { reportMember } from '../../cluster-info.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { findShortKeyspaces } from '../../conditions/cluster-conditions.ts';
import { formatCondition } from '../../conditions/condition.ts';
import { listLayoutWarnings } from '../../data-centers/layout-warnings.ts';
import type { ClusterIdentity } from '../../identity/cluster-identity.ts';
import { isInMinority } from '../../reachability.ts';
import type { MemberReport } from '../../status.ts';
import { type Controller, decidersOf } from '../decisions/controller.ts';
import { withOwnRelease } from '../decisions/release-recorder.ts';
import {
  changesGoal,
  checkPlacementPossible,
  type ProposedChange,
  withProcesses,
  withProposedChange,
} from './change-preview.ts';
import { describeCopyLoss, refuseCopyLoss } from './copy-guard.ts';
import { checkRestartedMember, refuseLostDirectory } from './left-members.ts';
import {
  checkDiscardedKeyspaces,
  completeLoss,
  refuseLiveDataCenters,
  refuseNeedlessRecovery,
  refuseSilentSurvivors,
  refuseUnnamedMachines,
  surveyVoters,
} from './loss-guard.ts';
import { type LossReport, reportLoss, unconfirmedLossError } from './loss-report.ts';
import type {
  MigrationProgress,
  MovePreview,
  MoveProgress,
  RebuildProgress,
} from './move-progress.ts';
import { listKeyspacesOn, type PartitionReport, reportPartitions } from './partition-report.ts';
import { adviseAddition } from './placement-advice.ts';
import type { NodeDisk, RoomForecast, RoomGuard } from './room-guard.ts';
import { type StopAdvice, type StopReports, stopAdvice } from './stop-advice.ts';
import type { StopReservations } from './stop-reservations.ts';

export interface TopologyReport {
  readonly clusterId: ClusterId;
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly epoch: number;
  /** The release to which the cluster has risen. */
  readonly release: number;
  /** All members that have ever belonged to the cluster. */
  readonly members: readonly MemberReport[];
  /** Names of the members that decide the next topology. */
  readonly voters: readonly string[];
  /** Whether the reporting node reaches no majority, so that it may be cut off. */
  readonly isInMinority: boolean;
  /** The progress of slot migration; undefined if no slot is migrating. */
  readonly moves: MigrationProgress | undefined;
  readonly partitions: readonly PartitionReport[];
}

export interface ClusterProgress extends Pick<TopologyReport, 'moves'> {
  readonly rebuilds: readonly RebuildProgress[];
}

/** The description that a node sends of itself when it joins. */
export interface JoiningNode extends MemberDescription {
  /** The cluster to which the node's directory belongs; undefined if the directory is empty. */
  readonly clusterId?: ClusterId | undefined;
  /** The cluster UUID that the node's directory records, if any. */
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly keyspaces: readonly KeyspaceCopies[];
  /** The node's release; undefined if a script or a process of this machine sends the request. */
  readonly release?: number | undefined;
  /** Whether Kubernetes has created a new pod for the node, as it does when it scales up. */
  readonly inNewPod?: boolean | undefined;
  /** Name of the member that the joining node replaces. */
  readonly replace?: string | undefined;
  /** The disk that must have room for the node's share; absent if it is not to be checked. */
  readonly storage?: { readonly disk: NodeDisk; readonly processes: number } | undefined;
}

export interface ChangePreview extends MovePreview, RoomForecast {}

interface PreviewOptions {
  /** The migration of the change, if it has been planned. */
  readonly plan?: AgreedTopology | undefined;
  readonly newNode?: string | undefined;
  /** Limits the warnings about the layout to these keyspaces. */
  readonly judgedKeyspaces?: readonly string[];
}

type Change = (latest: AgreedTopology) => AgreedTopology;

interface KnownAddresses extends Pick<TopologyReport, 'clusterId' | 'clusterUuid'> {
  readonly members: readonly Pick<ClusterMember, 'id' | 'peerAddress'>[];
}

export type ChangeOutcome =
  /** The topology that contains the change, as encodeTopology() writes it. */
  | { readonly kind: 'decided'; readonly topology: Buffer }
  /** Fewer than `needed` of these nodes agreed in time. The change may still be decided. */
  | { readonly kind: 'no-majority'; readonly voters: readonly string[]; readonly needed: number };

export interface Confirmation {
  /** Whether the operator accepts that replicas of keys are discarded, or that disks lack room. */
  readonly isConfirmed?: boolean;
}

export interface LossConfirmation extends Confirmation {
  /** The keyspaces whose keys the operator gives up, because only lost data centers had them. */
  readonly discard?: readonly string[] | undefined;
}

export interface RecoveryConfirmation extends LossConfirmation {
  /** The nodes that do not respond but stay members, because the operator knows them to be down. */
  readonly stopped?: readonly string[] | undefined;
}

export interface DataCenterLoss extends LossReport {
  /** Undefined for a dry run. */
  readonly outcome: ChangeOutcome | undefined;
}

interface RoomCheck {
  readonly findShortages: (next: AgreedTopology) => Promise<readonly string[]>;
  /** What to do about a shortage. */
  readonly fix: string;
}

interface MemberChangesDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly reservations: StopReservations;
  readonly controller: Controller;
  readonly progress: MoveProgress;
  readonly room: RoomGuard;
}

export class MemberChanges {
  readonly #map: ClusterMap;
  readonly #identity: ClusterIdentity;
  readonly #controller: Controller;
  readonly #progress: MoveProgress;
  readonly #reservations: StopReservations;
  readonly #room: RoomGuard;

  constructor(dependencies: MemberChangesDependencies) {
    const { map, identity, reservations, controller, progress } = dependencies;
    this.#map = map;
    this.#identity = identity;
    this.#controller = controller;
    this.#progress = progress;
    this.#reservations = reservations;
    this.#room = dependencies.room;
  }

  report(): TopologyReport {
    const { clusterId, epoch, voters } = this.#map.topology;
    const names = voters.map(({ member }) => this.#map.nameOf(member));
    const clusterUuid = this.#identity.uuid;
    return {
      clusterId,
      clusterUuid,
      epoch,
      release: this.#map.release,
      members: this.#map.members.map((_, index) => reportMember(this.#map, index)),
      voters: names,
      isInMinority: this.isInMinority,
      moves: this.#progress.moves,
      partitions: reportPartitions(this.#map.topology),
    };
  }

  /** The progress of the migration and of rebuilds. Call surveyProgress() first. */
  get progress(): ClusterProgress {
    if (!this.#isTransferring) return { moves: undefined, rebuilds: [] };
    return { moves: this.#progress.moves, rebuilds: this.#progress.rebuilds };
  }

  /** Asks all nodes for their progress, if any data is moving. */
  async surveyProgress(): Promise<void> {
    if (this.#isTransferring) await this.surveySizes();
  }

  get #isTransferring(): boolean {
    const map = this.#map;
    return map.isMigrating || map.listAlive().some((member) => map.isRebuilding(member));
  }

  /** Collects the sizes and rates of all nodes for previewTopology(). */
  surveySizes(): Promise<void> {
    return this.#progress.refresh();
  }

  /** Whether any member is unreachable, perhaps because its address has changed. */
  get isAnyMissing(): boolean {
    return !this.#map.areAllAlive();
  }

  get isInMinority(): boolean {
    return isInMinority(this.#map);
  }

  /** Learns the new addresses of members from another node's topology report, or a member list. */
  learnAddresses({ clusterId, clusterUuid, members }: KnownAddresses): void {
    const { topology } = this.#map;
    if (clusterId !== topology.clusterId || this.#isOtherUuid(clusterUuid)) return;
    for (const { id, peerAddress } of members) {
      const index = topology.members.findIndex((member) => member.id === id);
      // An address that matches the topology is not new: this node has already tried it.
      const isNewAddress = topology.members[index]?.peerAddress !== peerAddress;
      if (isNewAddress && index !== this.#map.self)
        this.#map.recordAddresses(index, { peerAddress });
    }
  }

  /**
   * Adds a node as a member, or updates the addresses of an existing member. The request is
   * idempotent: an existing member replaces nobody. A replaced member hands over its slots, or is
   * declared lost if no node can reach it. Rejects with BAD_OPTION, CONFIRMATION_REQUIRED,
   * FOREIGN_DIRECTORY, NO_ANSWER, PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
   */
  async join(request: JoiningNode): Promise<ChangeOutcome> {
    const { clusterId, clusterUuid, inNewPod, keyspaces, release, replace, storage, ...newcomer } =
      request;
    const { members, topology } = this.#map;
    if (clusterId !== undefined && clusterId !== topology.clusterId) {
      const why = `the directory of "${newcomer.name}" belongs to another cluster (${clusterId})`;
      throw new KvorumError('BAD_OPTION', why, OTHER_DIRECTORY_FIX);
    }
    if (clusterId !== undefined && !this.#isOtherUuid(clusterUuid)) {
      refuseLostDirectory(topology, newcomer);
    }
    checkReplicationFactors(topology.copies, keyspaces, topology.definitions);
    const index = members.findIndex(({ name }) => name === newcomer.name);
    const known = members[index];
    if (clusterId !== undefined && (known === undefined || this.#isOtherUuid(clusterUuid))) {
      // An existing member starts despite this error and then contacts this node, because it may be
      // this node that has lost its disk.
      const why = `the directory of "${newcomer.name}" belongs to another, same-named cluster`;
      throw new KvorumError('FOREIGN_DIRECTORY', why, OTHER_DIRECTORY_FIX);
    }
    this.#checkRelease(request);
    // A node with an empty directory may be a member that has lost its disk, and so keeps its id.
    const id = clusterId === undefined ? (known?.id ?? newcomer.id) : newcomer.id;
    const member = { ...newcomer, id };
    const isMember = known !== undefined && isPresent(known);
    if (isMember) {
      if (isSame(known, withKnownPlacement(topology, member))) return this.#unchanged();
      if (this.#map.isRunning(index) && known.peerAddress !== member.peerAddress) {
        throw nameTaken(known);
      }
    }
    const replacedIndex = replace === undefined ? index : this.#indexOfMachine(replace);
    const findShortages = async (next: AgreedTopology) => {
      if (storage === undefined) return [];
      const grown = withProcesses(next, member, storage.processes);
      return await this.#room.findShortages(grown, { node: member.name, disk: storage.disk });
    };
    const check = { findShortages, fix: JOIN_WITHOUT_ROOM_FIX };
    if (isMember || replacedIndex === index || !this.#map.isPresent(replacedIndex)) {
      return await this.#changeIfRoom(check, (latest) => {
        this.#checkAdmission(latest, request);
        return withAdmittedMember(latest, member, this.#map);
      });
    }
    const to = (await this.#isMachineSilent(replacedIndex)) ? 'lost' : 'leaving';
    const left = { id: (members[replacedIndex] as ClusterMember).id, to } as const;
    return await this.#changeIfRoom(check, (latest) => {
      this.#checkAdmission(latest, request);
      const old = latest.members.find((each) => each.id === left.id);
      return old !== undefined && isPresent(old)
        ? withReplacedMember(latest, member, left)
        : withAdmittedMember(latest, member, this.#map);
    });
  }

  /** Runs before each attempt of a join, because a concurrent decision may change the outcome. */
  #checkAdmission(latest: AgreedTopology, request: JoiningNode): void {
    this.#checkRelease(request);
    if (request.clusterId !== undefined && !request.inNewPod) {
      checkRestartedMember(latest, request.id);
    }
  }

  #checkRelease({ name, release }: JoiningNode): void {
    if (release === undefined || !isTooOld(release, this.#map.release)) return;
    const { why, fix } = explainOldRelease(`"${name}"`, this.#map.release);
    throw new KvorumError('BAD_OPTION', why, fix);
  }

  /**
   * Removes a member with all its processes: its slots migrate to the others, and then it is gone.
   * With `isLost` it is declared dead, and the cluster neither waits for it nor accepts its
   * messages. Rejects like join().
   */
  async leave(
    name: string,
    { isLost, ...confirmation }: { readonly isLost: boolean } & Confirmation,
  ): Promise<ChangeOutcome> {
    const { members } = this.#map;
    const index = this.#indexOfMachine(name);
    const { id } = members[index] as ClusterMember;
    const to = isLost ? 'lost' : 'leaving';
    const processes = this.#map.processesOf(index);
    if (processes.every((each) => members[each]?.membership === to)) return this.#unchanged();
    if (isLost && !(await this.#isMachineSilent(index))) {
      const fix = `Stop it first, or remove it gracefully: kvorum leave ${name}`;
      throw new KvorumError('BAD_OPTION', `${name} is alive, so it cannot be declared lost`, fix);
    }
    return await this.#move((latest) => {
      const next = withChangedMember(latest, id, { membership: to });
      return isLost ? completeLoss(this.#map.topology, next) : next;
    }, confirmation);
  }

  /** Lets this process leave while the rest of its machine stays. Rejects like join(). */
  async retireProcess(): Promise<ChangeOutcome> {
    const { self } = this.#map;
    return await this.#change((latest) => {
      const { id, membership = 'in' } = latest.members[self] as ClusterMember;
      return membership === 'in' || membership === 'standby'
        ? withChangedMember(latest, id, { membership: 'leaving' })
        : latest;
    });
  }

  /** Decides a topology without a change, so that no earlier request can still take effect. */
  async settleRequests(): Promise<ChangeOutcome> {
    return await this.#change(withNextEpoch);
  }

  /**
   * Appoints new voters and declares these members lost, when too few voters are left for a regular
   * decision because the others are dead or have lost their disks. Rejects with BAD_OPTION while
   * enough voters can vote, unless the members are a whole data center, and with
   * CONFIRMATION_REQUIRED.
   */
  async recover(
    names: readonly string[],
    confirmation: RecoveryConfirmation = {},
  ): Promise<ChangeOutcome> {
    const { discard, isConfirmed, stopped = [] } = confirmation;
    const { members, topology } = this.#map;
    const machines = names.map((name) => this.#indexOfMachine(name));
    for (const index of machines) {
      if (await this.#isMachineSilent(index)) continue;
      const why = `${this.#map.nameOf(index)} is alive, so it cannot be declared lost`;
      throw new KvorumError('BAD_OPTION', why, 'Name only nodes that will never come back.');
    }
    const indices = machines.flatMap((index) => [index, ...this.#map.processesOf(index)]);
    const ids = new Set(indices.map((index) => (members[index] as ClusterMember).id));
    const change = (latest: AgreedTopology) => {
      return completeLoss(this.#map.topology, withLostMembers(latest, ids), discard);
    };
    const declared = withLostMembers(topology, ids);
    const voters = await surveyVoters(this.#map, this.#controller, declared);
    if (voters.hasQuorum && findLostDataCenters(topology, declared).length > 0) {
      return await this.#move(change, confirmation);
    }
    refuseNeedlessRecovery(this.#map, voters, names);
    if (names.length > 0) refuseUnnamedMachines(this.#map, [...names, ...stopped]);
    const next = change(this.#map.topology);
    checkPlacementPossible(next, this.#map.topology.configured);
    if (!isConfirmed) await this.#refuseShortages(next, this.#moveCheck);
    await this.#controller.recover((latest) => {
      const without = change(latest);
      if (!isConfirmed) refuseCopyLoss(this.#map, without);
      return without;
    });
    return this.#unchanged();
  }

  /**
   * Declares all members of these data centers lost: by a regular decision if enough voters are
   * left, and otherwise like recover(). The request is idempotent. Rejects with BAD_OPTION,
   * NO_SUCH_KEYSPACE or CONFIRMATION_REQUIRED.
   */
  async giveUpDataCenters(
    names: readonly string[],
    { discard, isConfirmed, isDryRun }: LossConfirmation & { readonly isDryRun?: boolean } = {},
  ): Promise<DataCenterLoss> {
    const map = this.#map;
    await refuseLiveDataCenters(map, this.#controller, names);
    const isGivenUp = () => !map.present.some((each) => names.includes(map.dataCenterOf(each)));
    const { hasQuorum } = await surveyVoters(
      map,
      this.#controller,
      withLostDataCenters(map.topology, names),
    );
    if (isGivenUp()) {
      const nothing = { nodes: [], appointsVoters: false, keyspaces: [], shortages: [] };
      return { ...nothing, outcome: isDryRun ? undefined : this.#unchanged() };
    }
    if (!hasQuorum) refuseSilentSurvivors(map, names);
    // A dry run shows the keyspaces that the operator has to name.
    const next = withSurvivingCopies(map.topology, withLostDataCenters(map.topology, names));
    if (!isDryRun) checkDiscardedKeyspaces(map.topology, next, discard ?? []);
    checkPlacementPossible(next, map.topology.configured);
    const losses = reportLoss(map, next);
    const isChecked = isDryRun || !isConfirmed;
    const shortages = isChecked ? await this.#room.findShortages(next) : [];
    const report = { ...losses, appointsVoters: !hasQuorum, shortages };
    if (isDryRun) return { ...report, outcome: undefined };
    if (!isConfirmed) throw unconfirmedLossError(report);
    const change = (latest: AgreedTopology) => {
      return isGivenUp()
        ? latest
        : completeLoss(this.#map.topology, withLostDataCenters(latest, names), discard);
    };
    if (hasQuorum) return { ...report, outcome: await this.#change(change, { isConfirmed }) };
    await this.#controller.recover(change);
    return { ...report, outcome: this.#unchanged() };
  }

  /** Changes a member's capacity, which is its share of the keys. Rejects like join(). */
  async setCapacity(
    name: string,
    capacity: number,
    confirmation: Confirmation = {},
  ): Promise<ChangeOutcome> {
    const known = this.#map.members[this.#indexOfMachine(name)] as ClusterMember;
    if (known.capacity === capacity) return this.#unchanged();
    return await this.#move((latest) => withCapacity(latest, known.id, capacity), confirmation);
  }

  /** Gathers (`none`) or spreads a keyspace. Rejects with NO_SUCH_KEYSPACE, or like join(). */
  async setPartition(
    name: string,
    partition: PartitionChoice['partition'],
    confirmation: Confirmation = {},
  ): Promise<ChangeOutcome> {
    return await this.#move(this.#choose(name, partition), confirmation);
  }

  /** Returns the change for an operator's choice. Throws like setPartition(). */
  #choose(name: string, partition: PartitionChoice['partition']) {
    const { configured } = this.#map.topology;
    const keyspace = findKeyspace(configured, name);
    refuseAgainstConfiguration(keyspace, partition);
    const atMs = this.#map.wallMs();
    const choice = { keyspace: keyspace.number, partition, by: 'operator', atMs } as const;
    return (latest: AgreedTopology) => withChoice(latest, choice, configured);
  }

  /** Places the slots as in a new cluster. Rejects like join(). */
  async placeInCopysets(confirmation: Confirmation = {}): Promise<ChangeOutcome> {
    const { topology } = this.#map;
    const plan = this.#planCopysets(topology);
    return await this.#move((latest) => {
      return (latest === topology ? plan : this.#planCopysets(latest)) ?? latest;
    }, confirmation);
  }

  /** Ends an upgrade that is held open. Rejects with NOT_UPGRADED. */
  finishUpgrade(): Promise<ChangeOutcome> {
    return this.#change((latest) => withOwnRelease(this.#map, latest), { isConfirmed: true });
  }

  #planCopysets(topology: AgreedTopology): AgreedTopology | undefined {
    return withCopysets(topology, this.#map.topology.configured);
  }

  /** Changes the cluster's users. Rejects with any error that `change` throws. */
  async changeUsers(
    change: (users: readonly UserRecord[]) => readonly UserRecord[],
  ): Promise<ChangeOutcome> {
    return await this.#change((latest) => withUsers(latest, change));
  }

  /**
   * Changes the keyspace records. Rejects like join(), and with any error that `change` throws.
   */
  async changeKeyspaces(
    change: (latest: PlacedTopology) => AgreedTopology,
    confirmation: Confirmation = {},
  ): Promise<ChangeOutcome> {
    const map = this.#map;
    return await this.#move(() => {
      const next = change(map.topology);
      // The layouts of a migration in progress must be possible too.
      new PlacedTopology({ ...next, keyspaces: map.topology.local }, map.topology);
      return next;
    }, confirmation);
  }

  /** Changes the function libraries. Rejects with any error that `change` throws. */
  async changeLibraries(
    change: (libraries: readonly string[]) => readonly string[],
  ): Promise<ChangeOutcome> {
    return await this.#change((latest) => withLibraries(latest, change));
  }

  /**
   * Cancels the migration and returns the slots to their previous owners. Rejects with BAD_OPTION.
   */
  async cancelPlan(): Promise<ChangeOutcome> {
    return await this.#change(withCancelledMigration);
  }

  /**
   * Estimates what a change would migrate after the current migration. Rejects like join().
   */
  async preview(proposal: ProposedChange): Promise<ChangePreview> {
    await this.surveySizes();
    let next = withProposedChange(this.#map.topology, proposal, this.#map);
    if (proposal.add !== undefined && proposal.remove !== undefined) {
      const index = this.#indexOf(proposal.remove);
      const membership = this.#map.isRunning(index) ? 'leaving' : 'lost';
      next = withChangedMember(next, (this.#map.members[index] as ClusterMember).id, {
        membership,
      });
    }
    if (proposal.gather !== undefined) next = this.#choose(proposal.gather, 'none')(next);
    if (proposal.spread !== undefined) next = this.#choose(proposal.spread, 'slots')(next);
    if (proposal.copysets) {
      return await this.previewTopology(next, { plan: this.#planCopysets(next) });
    }
    const idle = { ...next, placement: finalPlacement(next) };
    const inCopysets = isBalanced(idle) ? undefined : await this.#controller.planIfEmpty(idle);
    return await this.previewTopology(next, { plan: inCopysets, newNode: proposal.add?.name });
  }

  /** Like preview(), for the topology that a change would produce. */
  async previewTopology(
    next: AgreedTopology,
    { plan, newNode, judgedKeyspaces }: PreviewOptions = {},
  ): Promise<ChangePreview> {
    const { topology } = this.#map;
    const down = new Set(this.#map.listDown());
    const { planned, ...room } = await this.#room.forecast(withDownMembers(plan ?? next, down));
    const { keyspaces } = planned.layouts.at(-1) as Layout;
    const known = [...findShortKeyspaces(topology), ...adviseAddition(topology)].map(
      formatCondition,
    );
    const short = findShortKeyspaces({ configured: planned.configured, keyspaces });
    const warnings = [...short, ...adviseAddition(planned)]
      .map(formatCondition)
      .filter((message) => !known.includes(message));
    const copyLoss = describeCopyLoss(topology, next);
    const partitions = reportPartitions(planned);
    const preview = {
      ...this.#progress.previewOf(planned),
      ...room,
      warnings: [...warnings, ...listLayoutWarnings(planned, judgedKeyspaces)],
      copyLoss,
      partitions,
    };
    if (newNode === undefined) return preview;
    return { ...preview, keyspacesOnNewNode: listKeyspacesOn(planned, newNode) };
  }

  /** Returns whether a member may stop temporarily, given the reserved stops. Throws BAD_OPTION. */
  adviceToStop(
    name: string,
    reports: StopReports = { reserved: this.#reservations.reserved },
  ): StopAdvice {
    const isMoving = this.#controller.hasWork;
    return stopAdvice(this.#map, this.#indexOf(name), { isMoving, ...reports });
  }

  /** Like adviceToStop(), but a member that may stop counts as down for other requests. */
  async reserveStop(name: string): Promise<StopAdvice> {
    const index = this.#indexOf(name);
    // The reservation of any process counts for its machine, but only a live process gets one.
    const holder = this.#map.processesOf(index).find((each) => this.#map.isRunning(each)) ?? index;
    return await this.#reservations.reserve(holder, (reports) => {
      return this.adviceToStop(name, reports);
    });
  }

  /** Whether the cluster has, or had, a member of that name. */
  isKnown(name: string): boolean {
    return this.#map.members.some((member) => member.name === name);
  }

  get #moveCheck(): RoomCheck {
    return { findShortages: (next) => this.#room.findShortages(next), fix: MOVE_WITHOUT_ROOM_FIX };
  }

  /** Makes a change of an operator that may move data. */
  #move(change: Change, confirmation: Confirmation): Promise<ChangeOutcome> {
    return confirmation.isConfirmed
      ? this.#change(change, confirmation)
      : this.#changeIfRoom(this.#moveCheck, change);
  }

  /** A concurrent change repeats the check, because two changes may fit only one at a time. */
  async #changeIfRoom(check: RoomCheck, change: Change): Promise<ChangeOutcome> {
    for (;;) {
      const checked = this.#map.topology;
      const next = change(checked);
      if (!changesGoal(checked, next)) return await this.#change(change);
      checkPlacementPossible(next, checked.configured);
      await this.#refuseShortages(next, check);
      let isOutdated = false;
      const outcome = await this.#change((latest) => {
        isOutdated = changesGoal(checked, latest);
        return isOutdated ? latest : change(latest);
      });
      if (!isOutdated || outcome.kind !== 'decided') return outcome;
    }
  }

  /** The error names a loss of replicas too, because one confirmation accepts both. */
  async #refuseShortages(next: AgreedTopology, { findShortages, fix }: RoomCheck): Promise<void> {
    const shortages = await findShortages(next);
    if (shortages.length === 0) return;
    const problems = [...shortages, ...describeCopyLoss(this.#map.topology, next)];
    throw new KvorumError('CONFIRMATION_REQUIRED', problems.join('; '), fix);
  }

  async #change(change: Change, { isConfirmed }: Confirmation = {}): Promise<ChangeOutcome> {
    const { configured } = this.#map.topology;
    let { voters } = this.#map.topology;
    const outcome = await this.#controller.change((latest) => {
      const next = change(latest);
      voters = decidersOf(latest, next);
      checkPlacementPossible(next, configured);
      if (!isConfirmed) refuseCopyLoss(this.#map, next);
      return next;
    });
    if (outcome.kind === 'decided') {
      return { kind: 'decided', topology: encodeTopology(outcome.topology) };
    }

    const names = voters.map(({ member }) => this.#map.nameOf(member));
    return { kind: 'no-majority', voters: names, needed: quorumOf(voters) };
  }

  /** Returns the outcome of a change that is already in effect. */
  #unchanged(): ChangeOutcome {
    return { kind: 'decided', topology: encodeTopology(this.#map.topology) };
  }

  #isOtherUuid(uuid: ClusterUuid | undefined): boolean {
    const own = this.#identity.uuid;
    return uuid !== undefined && own !== undefined && uuid !== own;
  }

  async #isMachineSilent(first: MemberIndex): Promise<boolean> {
    const processes = [...new Set([first, ...this.#map.processesOf(first)])];
    const verdicts = await Promise.all(processes.map((each) => this.#controller.isSilent(each)));
    return !verdicts.includes(false);
  }

  /** Like #indexOf(), but rejects a further process, which only its machine's settings control. */
  #indexOfMachine(name: string): number {
    const index = this.#indexOf(name);
    if (isFirstProcess({ name })) return index;
    const machine = machineOf(name);
    const fix = `Name ${machine} for the whole machine, or restart it with other --processes.`;
    throw new KvorumError('BAD_OPTION', `${name} is only a process of ${machine}`, fix);
  }

  #indexOf(name: string): number {
    const { members, present } = this.#map;
    const index = members.findIndex((member) => member.name === name);
    if (index >= 0) return index;
    const fix = `Its members are ${present.map((each) => this.#map.nameOf(each)).join(', ')}.`;
    throw new KvorumError('BAD_OPTION', `the cluster has no node "${name}"`, fix);
  }
}

const OTHER_DIRECTORY_FIX =
  'Keep that directory: it may hold the only copy of its keys. Check the address in --join, or ' +
  'name a new directory with --data.';

const MOVE_WITHOUT_ROOM_FIX =
  'Nothing was changed. Add a node first, enlarge the disks, or delete keys. With --force ' +
  '(?force=true over HTTP), the move starts anyway, and pauses when the room runs out.';

const JOIN_WITHOUT_ROOM_FIX =
  'Nothing was changed. Enlarge the disk, or give the node a smaller share with --capacity. With ' +
  '--force-join, the move starts anyway, and pauses when the room runs out.';

function isSame(known: ClusterMember, member: Partial<ClusterMember>): boolean {
  const names = Object.keys(member) as (keyof ClusterMember)[];
  return names.every((name) => known[name] === member[name]);
}

function nameTaken({ name, peerAddress }: ClusterMember): KvorumError {
  const why = `the cluster already has a node "${name}", alive at ${peerAddress}`;
  const fix = 'Give this node another name with --node-id. For a copied disk, run kvorum clone.';
  return new KvorumError('BAD_OPTION', why, fix);
}
