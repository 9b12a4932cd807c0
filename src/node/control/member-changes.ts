// Who belongs to the cluster, for the servers of a node: the topology in words, and the changes
// that operators and joining nodes ask for.
//
// Every node takes these requests, because any node may propose a topology (see Steward.change).
// What is impossible is refused before it is proposed: a decided topology must suit every node.
// What gives up copies of keys is refused unless it is confirmed (copy-guard.ts).

import { needsNewerParser, type UserRecord } from '../../access/user.ts';
import { KvorumError } from '../../base/errors.ts';
import type { ClusterId, ClusterUuid } from '../../base/ids.ts';
import { UNKNOWN_BIRTH } from '../../consensus/acceptor.ts';
import { quorumOf } from '../../consensus/proposer.ts';
import { type KeyspaceCopies, refuseOtherCopies } from '../../topology/keyspace-copies.ts';
import {
  atItsPlace,
  cancelled,
  changed,
  joined,
  recovered,
  replaced,
  resized,
  withAway,
  withLibraries,
  withUsers,
} from '../../topology/steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  type Layout,
} from '../../topology/topology.ts';
import { encodeTopology } from '../../topology/topology-codec.ts';
import { standingOf } from '../cluster-info.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { copyWarnings } from '../cluster-warnings.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import type { Standing } from '../status.ts';
import type { RemotePeers } from '../transport/remote-peers.ts';
import { type ChangeIdea, refuseImpossible, withIdea, withNextPlan } from './change-preview.ts';
import { decidersOf, type Steward } from './controller.ts';
import { describeCopyLoss, refuseCopyLoss } from './copy-guard.ts';
import type { MovePreview, MoveProgress, Moves } from './move-progress.ts';
import { type StopAdvice, stopAdvice } from './stop-advice.ts';
import type { StopReservations } from './stop-reservations.ts';

export interface TopologyReport {
  readonly clusterId: ClusterId;
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly epoch: number;
  /** All that ever belonged to the cluster. */
  readonly members: readonly MemberReport[];
  /** Names of the members that decide the next topology. */
  readonly voters: readonly string[];
  /** Undefined while all slots rest. */
  readonly moves: Moves | undefined;
}

type Described = Omit<
  ClusterMember,
  'awayIn' | 'configuredCapacity' | 'number' | 'membership' | 'lastIncarnation' | 'relief'
>;

export interface MemberReport extends Described {
  readonly state: Standing;
  /** Number of slots of which it is the first primary. */
  readonly slots: number;
}

/** What a node says of itself when it joins. */
export interface Newcomer extends Described {
  /** To which its directory belongs; undefined if that is empty. */
  readonly clusterId?: ClusterId | undefined;
  /** The UUID that its directory records, if any. */
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly keyspaces: readonly KeyspaceCopies[];
  /** Name of the member whose place it takes when it joins. */
  readonly replace?: string | undefined;
}

export type ChangeOutcome =
  /** The topology in which the change stands, as encodeTopology() writes it. */
  | { readonly kind: 'decided'; readonly topology: Buffer }
  /** Fewer than `needed` of these nodes agreed in time. The change may still be decided. */
  | { readonly kind: 'no-majority'; readonly voters: readonly string[]; readonly needed: number }
  /** These nodes run a release whose nodes cannot join or leave. Nothing was changed. */
  | { readonly kind: 'unknown-to'; readonly members: readonly string[] };

export interface Confirmation {
  /** Whether the operator accepts that copies of keys are given up. */
  readonly isConfirmed?: boolean;
}

interface MemberChangesDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly reservations: StopReservations;
  readonly steward: Steward;
  readonly progress: MoveProgress;
  readonly peers: Pick<RemotePeers, 'supports'>;
}

export class MemberChanges {
  readonly #map: ClusterMap;
  readonly #identity: ClusterIdentity;
  readonly #steward: Steward;
  readonly #progress: MoveProgress;
  readonly #reservations: StopReservations;
  readonly #peers: Pick<RemotePeers, 'supports'>;

  constructor({
    map,
    identity,
    reservations,
    steward,
    progress,
    peers,
  }: MemberChangesDependencies) {
    this.#peers = peers;
    this.#map = map;
    this.#identity = identity;
    this.#steward = steward;
    this.#progress = progress;
    this.#reservations = reservations;
  }

  report(): TopologyReport {
    const { clusterId, epoch, slotCounts, voters } = this.#map.topology;
    const described = this.#map.members.map((known, index): MemberReport => {
      const { awayIn, configuredCapacity, number, membership, lastIncarnation, relief, ...member } =
        known;
      return { ...member, state: standingOf(this.#map, index), slots: slotCounts[index] as number };
    });
    const names = voters.map(({ member }) => this.#nameOf(member));
    const clusterUuid = this.#identity.uuid;
    return {
      clusterId,
      clusterUuid,
      epoch,
      members: described,
      voters: names,
      moves: this.#progress.moves,
    };
  }

  /** Whether a member does not answer, perhaps because it has moved. */
  get isAnyMissing(): boolean {
    return this.#map.present.some((member) => !this.#map.isAlive(member));
  }

  /** Learns from another node of the cluster where members are that have moved. */
  learnPlaces({ clusterId, clusterUuid, members }: TopologyReport): void {
    const { topology } = this.#map;
    if (clusterId !== topology.clusterId || this.#isOtherUuid(clusterUuid)) return;
    for (const { id, peerAddress } of members) {
      const index = topology.members.findIndex((member) => member.id === id);
      // Where it was by the topology this node has tried.
      const isNews = topology.members[index]?.peerAddress !== peerAddress;
      if (isNews && index !== this.#map.self) this.#map.foundAt(index, { peerAddress });
    }
  }

  /**
   * Makes a node a member, or gives a member the addresses that it has now. Asked twice it changes
   * nothing more: who is a member already replaces nobody. Of a member that is replaced the slots
   * are handed over; if nobody hears it, it is declared lost. Rejects with BAD_OPTION,
   * CONFIRMATION_REQUIRED, FOREIGN_DIRECTORY, PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
   */
  async join(request: Newcomer): Promise<ChangeOutcome> {
    const { clusterId, clusterUuid, keyspaces, replace, ...newcomer } = request;
    const { members, topology } = this.#map;
    if (clusterId !== undefined && clusterId !== topology.clusterId) {
      const why = `the directory of "${newcomer.name}" belongs to another cluster (${clusterId})`;
      throw new KvorumError('BAD_OPTION', why, OTHER_DIRECTORY_FIX);
    }
    refuseOtherCopies(topology.copies, keyspaces);
    const index = members.findIndex(({ name }) => name === newcomer.name);
    const known = members[index];
    if (clusterId !== undefined && (known === undefined || this.#isOtherUuid(clusterUuid))) {
      // A member starts in spite of this error, and then calls this node: it may be this node that
      // has lost its disk.
      const why = `the directory of "${newcomer.name}" belongs to another, same-named cluster`;
      throw new KvorumError('FOREIGN_DIRECTORY', why, OTHER_DIRECTORY_FIX);
    }
    // An empty directory may become that of a member that has lost its own.
    const id = clusterId === undefined ? (known?.id ?? newcomer.id) : newcomer.id;
    const member = { ...newcomer, id };
    if (known !== undefined && isPresent(known)) {
      if (isSame(known, atItsPlace(topology, member))) return this.#unchanged();
      if (this.#map.isAlive(index) && known.peerAddress !== member.peerAddress) {
        throw nameTaken(known);
      }
    }
    const place = replace === undefined ? index : this.#indexOf(replace);
    const isMember = known !== undefined && isPresent(known);
    if (isMember || place === index || !this.#map.isPresent(place)) {
      return await this.#change((latest) => joined(latest, member));
    }
    const to = (await this.#steward.isSilent(place)) ? 'lost' : 'leaving';
    const left = { id: (members[place] as ClusterMember).id, to } as const;
    return await this.#change((latest) => {
      const old = latest.members.find((each) => each.id === left.id);
      return old !== undefined && isPresent(old)
        ? replaced(latest, member, left)
        : joined(latest, member);
    });
  }

  /**
   * Lets a member leave: its slots move to the others, then it is gone. With `isLost` it is
   * declared dead: nobody waits for it or listens to it any more. Rejects as join().
   */
  async leave(
    name: string,
    { isLost, ...confirmation }: { readonly isLost: boolean } & Confirmation,
  ): Promise<ChangeOutcome> {
    const index = this.#indexOf(name);
    const { id, membership } = this.#map.members[index] as ClusterMember;
    const to = isLost ? 'lost' : 'leaving';
    if (!this.#map.isPresent(index) || membership === to) return this.#unchanged();
    if (isLost && !(await this.#steward.isSilent(index))) {
      const fix = `Stop it first, or let it leave in order: kvorum leave ${name}`;
      throw new KvorumError('BAD_OPTION', `${name} is alive, so it is not lost`, fix);
    }
    return await this.#change((latest) => changed(latest, id, { membership: to }), confirmation);
  }

  /**
   * Names new voters, and declares these members lost, although too few voters are left to decide
   * it: the others are dead, or have lost their disks. Rejects with BAD_OPTION while enough of them
   * can vote, and with CONFIRMATION_REQUIRED.
   */
  async recover(names: readonly string[], { isConfirmed }: Confirmation = {}): Promise<void> {
    const { members, topology } = this.#map;
    const indices = names.map((name) => this.#indexOf(name));
    for (const index of indices) {
      if (await this.#steward.isSilent(index)) continue;
      const why = `${this.#nameOf(index)} is alive, so it is not lost`;
      throw new KvorumError('BAD_OPTION', why, 'Name only nodes that will never come back.');
    }
    const ids = new Set(indices.map((index) => (members[index] as ClusterMember).id));
    const next = recovered(topology, ids);
    const deciders = decidersOf(topology, next);
    const wiped = await this.#steward.withoutVote(deciders);
    const able = deciders.filter((voter) => !wiped.includes(voter));
    const down = able.filter(({ member }) => !this.#map.isAlive(member));
    if (able.length - down.length >= quorumOf(deciders)) {
      const leaves = names.map((name) => `kvorum leave ${name} --lost`).join(', ');
      const fix = leaves || 'Nothing has to be recovered.';
      throw new KvorumError('BAD_OPTION', 'enough voters answer to decide it in order', fix);
    }
    if (names.length === 0 && able.length >= quorumOf(deciders)) {
      const absent = down.map(({ member }) => this.#nameOf(member)).join(',');
      const fix = `Start them. If they are dead for good: kvorum recover --lost ${absent}`;
      throw new KvorumError('BAD_OPTION', `voters are down that may still decide: ${absent}`, fix);
    }
    refuseImpossible(next, topology.configured);
    await this.#steward.recover((latest) => {
      const without = recovered(latest, ids);
      if (!isConfirmed) refuseCopyLoss(this.#map.topology, without);
      return without;
    });
  }

  /** Gives a member another share of the keys. Rejects as join(). */
  async setCapacity(name: string, capacity: number): Promise<ChangeOutcome> {
    const known = this.#map.members[this.#indexOf(name)] as ClusterMember;
    if (known.capacity === capacity) return this.#unchanged();
    return await this.#change((latest) => resized(latest, known.id, capacity));
  }

  /** Changes the users of clients. Rejects with what `change` throws. */
  async changeUsers(
    change: (users: readonly UserRecord[]) => readonly UserRecord[],
  ): Promise<ChangeOutcome> {
    const { present, topology } = this.#map;
    const older = present.filter((member) => this.#peers.supports(member, 'user-rules') !== true);
    if (older.length > 0) {
      const changed = change(topology.users).filter((user) => !topology.users.includes(user));
      const members = older.map((member) => this.#nameOf(member));
      if (changed.some(needsNewerParser)) return { kind: 'unknown-to', members };
    }
    return await this.#change((latest) => withUsers(latest, change));
  }

  /** Changes the libraries of functions. Rejects with what `change` throws. */
  async changeLibraries(
    change: (libraries: readonly string[]) => readonly string[],
  ): Promise<ChangeOutcome> {
    return await this.#change((latest) => withLibraries(latest, change));
  }

  /** Brings the slots that move back to where they came from. Rejects with BAD_OPTION. */
  async cancelPlan(): Promise<ChangeOutcome> {
    return await this.#change(cancelled);
  }

  /** What a change would move, after all that moves already. Throws what join() rejects with. */
  preview(idea: ChangeIdea): MovePreview {
    const { present, topology } = this.#map;
    const down = new Set(present.filter((member) => !this.#map.isAlive(member)));
    let next = withIdea(topology, idea);
    if (idea.add !== undefined && idea.remove !== undefined) {
      const index = this.#indexOf(idea.remove);
      const membership = this.#map.isAlive(index) ? 'leaving' : 'lost';
      next = changed(next, (this.#map.members[index] as ClusterMember).id, { membership });
    }
    const planned = withNextPlan(withAway(next, down), topology.configured);
    const { keyspaces } = planned.layouts.at(-1) as Layout;
    const known = copyWarnings(topology).map(({ message }) => message);
    const warnings = copyWarnings({ configured: topology.configured, keyspaces })
      .map(({ message }) => message)
      .filter((message) => !known.includes(message));
    const copyLoss = describeCopyLoss(topology, next);
    return { ...this.#progress.previewOf(planned), warnings, copyLoss };
  }

  /** Whether a member may stop for a while, if no other one is asked for. Throws BAD_OPTION. */
  adviceToStop(name: string, reserved = this.#reservations.reserved): StopAdvice {
    const isMoving = this.#steward.hasWork;
    return stopAdvice(this.#map, this.#indexOf(name), { isMoving, reserved });
  }

  /** Like adviceToStop(), but a member that may stop counts as down for other requests. */
  async reserveStop(name: string): Promise<StopAdvice> {
    return await this.#reservations.reserve(this.#indexOf(name), (reserved) => {
      return this.adviceToStop(name, reserved);
    });
  }

  /** Whether the cluster has, or had, a member of that name. */
  isKnown(name: string): boolean {
    return this.#map.members.some((member) => member.name === name);
  }

  async #change(
    change: (latest: AgreedTopology) => AgreedTopology,
    { isConfirmed }: Confirmation = {},
  ): Promise<ChangeOutcome> {
    const { configured } = this.#map.topology;
    let { voters } = this.#map.topology;
    const outcome = await this.#steward.change((latest) => {
      const next = change(latest);
      voters = decidersOf(latest, next);
      refuseImpossible(next, configured);
      if (!isConfirmed) refuseCopyLoss(this.#map.topology, next);
      return next;
    });
    if (outcome.kind === 'decided') {
      return { kind: 'decided', topology: encodeTopology(outcome.topology) };
    }
    if (outcome.kind === 'unknown-to') {
      return { kind: 'unknown-to', members: outcome.members.map((each) => this.#nameOf(each)) };
    }
    const isFirst = voters.some(({ birth }) => birth === UNKNOWN_BIRTH);
    const needed = isFirst ? voters.length : Math.floor(voters.length / 2) + 1;
    const names = voters.map(({ member }) => this.#nameOf(member));
    return { kind: 'no-majority', voters: names, needed };
  }

  /** The outcome of a change that stands already. */
  #unchanged(): ChangeOutcome {
    return { kind: 'decided', topology: encodeTopology(this.#map.topology) };
  }

  #isOtherUuid(uuid: ClusterUuid | undefined): boolean {
    const own = this.#identity.uuid;
    return uuid !== undefined && own !== undefined && uuid !== own;
  }

  #indexOf(name: string): number {
    const { members, present } = this.#map;
    const index = members.findIndex((member) => member.name === name);
    if (index >= 0) return index;
    const fix = `Its members are ${present.map((each) => this.#nameOf(each)).join(', ')}.`;
    throw new KvorumError('BAD_OPTION', `the cluster has no node "${name}"`, fix);
  }

  #nameOf(index: number): string {
    return this.#map.members[index]?.name ?? '';
  }
}

const OTHER_DIRECTORY_FIX =
  'Keep that directory: it may hold the only copy of its keys. Check the address in --join, or ' +
  'name a new directory with --data.';

function isSame(known: ClusterMember, member: Partial<ClusterMember>): boolean {
  const names = Object.keys(member) as (keyof ClusterMember)[];
  return names.every((name) => known[name] === member[name]);
}

function nameTaken({ name, peerAddress }: ClusterMember): KvorumError {
  const why = `there is a node "${name}" in the cluster, alive at ${peerAddress}`;
  return new KvorumError('BAD_OPTION', why, 'Give this one another name with --node-id.');
}
