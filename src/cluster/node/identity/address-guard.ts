// Keeps copies of a disk, and nodes of other clusters, from taking a member's place. A directory
// says which member it is, but not which copy of it, so the guard goes by addresses:
//
// - A node that starts at a new address must be admitted before it takes part (own-move.ts).
// - A member that has kept its address follows a moved majority (left-behind.ts).
// - A member that responds at one address is not accepted at another.
// - A node without a UUID takes one only from the cluster that its list describes.
// - A node whose place or address another process has serves no clients.
// - A lost node of another data center is told so, and ends. With its neighbours, it would
//   otherwise acknowledge writes that no survivor ever gets.
// - Halves that have declared each other lost both go on, and report it (split-detector.ts).
//
// The guard asks and answers with introductions (protocol/wire/introduction.ts), whose frames have
// no other effect.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { type KvorumError, messageOf } from '../../../base/errors.ts';
import type { Host, Sender, Timer } from '../../../base/host/host.ts';
import { type Address, uuidFromBytes } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { NO_DISK_STATE } from '../../../dynamo/protocol/disk-state.ts';
import {
  decodeIntroduction,
  encodeIntroduction,
  type Introduction,
  type Standing,
} from '../../../dynamo/protocol/wire/introduction.ts';
import { decodeSplitProbe } from '../../../dynamo/protocol/wire/split-probe.ts';
import {
  type FrameHeader,
  readHeader,
  readMessage,
  writeHeader,
} from '../../../dynamo/protocol/wire/wire.ts';
import type { RollbackDetector } from '../../../dynamo/replication/replica/recovery/rollback-detector.ts';
import type { ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { type ConditionText, formatCondition } from '../conditions/condition.ts';
import type { OwnCondition } from '../conditions/reported-conditions.ts';
import type { ClusterIdentity } from './cluster-identity.ts';
import {
  DECLARED_LOST,
  describeCopy,
  describeLoss,
  describeLostAddress,
  describeMove,
  describeTakenAddress,
  describeTwin,
  describeUnlistedCluster,
  lostNodeError,
  refusedCopyError,
} from './copy-advice.ts';
import type { LastAddress } from './last-address.ts';
import { LeftBehind } from './left-behind.ts';
import { Lineage } from './lineage.ts';
import { isListedCluster } from './listed-cluster.ts';
import type { MoveVerdict } from './move-verdict.ts';
import { OwnAddress } from './own-address.ts';
import { OwnMove } from './own-move.ts';
import { RefusedNodes } from './refused-nodes.ts';
import { SplitDetector } from './split-detector.ts';

/** Interval between rounds of introductions, and minimum time between notices to one address. */
const ROUND_MS = 250;
/** An ordinary move takes less time, and is not worth a warning in the log. */
const USUAL_MOVE_MS = 5_000;
/** A starting node waits as long for a quorum. */
const MEETING_MS = 5_000;
/** Silence after which another process with this node's identity counts as gone. */
const TWIN_MS = 2_000;

export interface AddressGuardDependencies extends Pick<Host, 'clock' | 'log'> {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly lastAddress: LastAddress;
  readonly rollback: RollbackDetector;
  readonly send: (to: Address, frame: Buffer) => void;
  /** Called at most once, if the directory is a copy or lost. The node must be closed. */
  readonly onRefused: ((error: KvorumError) => void) | undefined;
}

type IntroductionParts = Pick<Introduction, 'standing'> & Partial<Introduction>;

export class AddressGuard {
  readonly splits: SplitDetector;
  readonly #dependencies: AddressGuardDependencies;
  readonly #refused: RefusedNodes;
  readonly #lineage: Lineage;
  readonly #leftBehind: LeftBehind;
  readonly #ownAddress = new OwnAddress();
  /** The address from which the latest accepted frame of each member came. */
  readonly #acceptedAddresses: Address[] = [];
  readonly #noticeMs = new Map<number, number>();
  /** Undefined if this node has kept its address, or has been admitted. */
  #move: OwnMove | undefined;
  #verdict: MoveVerdict = { kind: 'wait', why: 'no member has answered' };
  #twin: { readonly address: Address; readonly atMs: number } | undefined;
  #loggedSuspension: string | undefined;
  #timer: Timer | undefined;
  /** The write of a refusal or of an admission, while it is under way. A refusal stays. */
  #ending: Promise<void> | undefined;
  #isClosed = false;
  /** Whether a member has told this node that it is declared lost. */
  #isLost = false;
  /** When this node has last followed the members that have moved. */
  #followedMs = Number.NEGATIVE_INFINITY;
  readonly #admitted = Promise.withResolvers<void>();
  /** The address at which this process listens, which a topology cannot change. */
  readonly #address: Address;
  /** Distinguishes this process from other processes started from the same data directory. */
  readonly #process: number;

  constructor(dependencies: AddressGuardDependencies) {
    const { identity, lastAddress, log, map, rollback } = dependencies;
    this.#dependencies = dependencies;
    this.#refused = new RefusedNodes(map, log);
    this.splits = new SplitDetector({ ...dependencies, sendSuffix: this.#sendSuffix.bind(this) });
    this.#address = lastAddress.current;
    this.#process = rollback.state.run % 2 ** 32;
    const lineage = new Lineage({ identity, lastAddress, map });
    this.#lineage = lineage;
    this.#leftBehind = new LeftBehind({ lastAddress, lineage, map });
    const { contacts, current, directoryCreatedMs, movedFrom: previous, resolveHost } = lastAddress;
    if (previous === undefined) this.#admitted.resolve();
    else {
      const options = { ...contacts, current, directoryCreatedMs, previous, resolveHost };
      this.#move = new OwnMove({ identity, lineage, map, rollback }, options);
    }
  }

  /** The move of this node, until it is admitted. */
  get move(): Pick<OwnMove, 'addCandidates' | 'confirmSeed'> | undefined {
    return this.#move;
  }

  /** Whether this node has started at a new address, even if it is admitted by now. */
  get hasMoved(): boolean {
    return this.#dependencies.lastAddress.movedFrom !== undefined;
  }

  get whenAdmitted(): Promise<void> {
    return this.#admitted.promise;
  }

  /** Whether this node must send no gossip, so that no member takes it for alive. */
  get isMuted(): boolean {
    return this.#move !== undefined || this.#ownAddress.isTaken || this.#isLost;
  }

  get isSuspended(): boolean {
    return this.isMuted || this.#hasTwin;
  }

  /**
   * Whether this node must not announce that it has started: it may be a copy beside its running
   * cluster, or its admission is near. A moved minority starts like any nodes without a quorum.
   */
  get delaysStart(): boolean {
    if (this.#move !== undefined) return this.#move.hasFoundCluster;
    return this.isSuspended || this.#ownAddress.isInDoubt;
  }

  /** Whether this node waits before it follows members that have moved (left-behind.ts). */
  get isAwaitingOriginals(): boolean {
    return this.#leftBehind.isAwaitingOriginals;
  }

  /** Why this node serves no clients, and what to do; undefined if it serves them. */
  get suspension(): ConditionText | undefined {
    const name = this.#name;
    if (this.#isLost) return describeLoss(name);
    if (this.#move !== undefined) {
      const verdict = this.#verdict;
      return describeMove(name, 'why' in verdict ? verdict.why : 'it is being admitted');
    }
    if (this.#ownAddress.isTaken) return describeTakenAddress(name, this.#address);
    return this.#twin && this.#hasTwin ? describeTwin(name, this.#twin.address) : undefined;
  }

  /** The suspension of this node, the nodes that it has refused lately, and a split brain. */
  listConditions(): OwnCondition[] {
    const { suspension } = this;
    const others = [...this.#refused.list(), ...this.splits.listConditions()];
    if (suspension === undefined || this.#isLost) return others;
    return [{ kind: 'copied-disk', name: this.#name, ...suspension }, ...others];
  }

  start(): void {
    if (this.#dependencies.map.present.length > 1) this.#runRound();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#ending;
  }

  recordFailure(address: Address): void {
    this.#move?.recordFailure(address);
    if (address === this.#address) this.#ownAddress.recordFailure();
  }

  /** Sees every frame first, and returns whether it has no further effect. Throws BAD_BYTES. */
  intercept(header: FrameHeader, from: Sender): boolean {
    this.#ownAddress.isReachable = true;
    if (header.suffix === undefined && this.#move === undefined) return false;
    const { map } = this.#dependencies;
    const probe = header.suffix && decodeSplitProbe(header.suffix);
    if (probe !== undefined) {
      if (!this.isSuspended) this.splits.handle(header, probe, from.address);
      return true;
    }
    if (header.clusterTag !== map.clusterTag) return false;
    const introduction = header.suffix && decodeIntroduction(header.suffix);
    if (introduction === undefined) return this.#move !== undefined;
    const isOwn = header.sender === map.selfNumber && introduction.process === this.#process;
    if (!isOwn) this.#handle(header, introduction, from);
    return true;
  }

  /** Whether a frame with a member's number comes from that member. Throws BAD_BYTES. */
  accepts(member: MemberIndex, frame: Buffer, from: Sender): boolean {
    if (this.#acceptedAddresses[member] === from.address) return true;
    const { identity, map } = this.#dependencies;
    if (map.members[member]?.peerAddress !== from.address) {
      const messages = new ByteReader(frame);
      const header = readHeader(messages);
      const hasUuid = header.clusterUuid !== undefined;
      // An answer to this node's gossip comes from the listed address, under another name for it.
      if (hasUuid && identity.bytes === undefined && !isGossipAnswer(messages)) {
        this.#refuseUnlisted(header, from);
        return false;
      }
      // An empty node gets the addresses of the members, and takes the UUID if they fit its list.
      const isEmpty = !hasUuid && identity.bytes !== undefined;
      if (isEmpty || map.isRunning(member)) {
        this.#notify(header, from.address, { standing: 'member' });
        return false;
      }
    }
    this.#acceptedAddresses[member] = from.address;
    return true;
  }

  /** Tells a node of another cluster that it has reached the wrong node. */
  notifyStranger(header: FrameHeader, address: Address): void {
    this.#notify(header, address, { standing: 'stranger' });
  }

  /** Responds to a frame of a member that was declared lost. */
  notifyLostMember(header: FrameHeader, address: Address): void {
    const { map } = this.#dependencies;
    const member = map.memberNumbered(header.sender) as MemberIndex;
    if (map.isFar(member) && this.#standing === 'member') {
      const { peerAddress } = map.members[member] as ClusterMember;
      const members = [{ number: header.sender, peerAddress, isUp: false, seen: NO_DISK_STATE }];
      this.#notify(header, address, { standing: 'survivor', members });
    }
  }

  /** Asks a node of another branch about itself, if that branch may have left this node behind. */
  askBranch(address: Address): void {
    if (!this.isSuspended && !this.#leftBehind.mayReachMajority) this.#ask(address);
  }

  get #name(): string {
    const { map } = this.#dependencies;
    return map.nameOf(map.self);
  }

  get #hasTwin(): boolean {
    if (this.#twin === undefined) return false;
    const { clock, map } = this.#dependencies;
    if (clock.monotonicMs() - this.#twin.atMs > TWIN_MS) return false;
    return !map.present.some((member) => member !== map.self && map.isRunning(member));
  }

  get #standing(): Standing {
    if (this.#move === undefined) return this.isSuspended ? 'copy' : 'member';
    return this.#verdict.kind === 'hold' || this.#verdict.kind === 'refuse' ? 'copy' : 'moving';
  }

  #runRound(): void {
    const move = this.#move;
    if (move !== undefined) {
      this.#judge(move);
      for (const address of move.candidates) this.#ask(address);
    } else if (this.#ownAddress.check()) this.#ask(this.#address);
    this.#logSuspension();
    const isOver = move === undefined ? this.#ownAddress.isReachable : this.#isRefused;
    if (!isOver) this.#timer = this.#dependencies.clock.after(ROUND_MS, () => this.#runRound());
  }

  get #isRefused(): boolean {
    return this.#verdict.kind === 'refuse';
  }

  #logSuspension(): void {
    const { clock, log, map } = this.#dependencies;
    const { suspension } = this;
    const why = suspension && formatCondition(suspension);
    if (why === this.#loggedSuspension || this.#isRefused) return;
    if (this.#standing === 'moving' && clock.monotonicMs() - map.startMs < USUAL_MOVE_MS) return;
    this.#loggedSuspension = why;
    if (why !== undefined) log.warn('suspended', { why });
  }

  /** Whether this node has just followed a moved majority, and may not have reached all of it. */
  get isMeetingMembers(): boolean {
    return this.#dependencies.clock.monotonicMs() - this.#followedMs < MEETING_MS;
  }

  #judge(move: OwnMove): void {
    if (this.#ending !== undefined || this.#isClosed) return;
    const verdict = move.judge();
    this.#verdict = verdict;
    if (verdict.kind === 'refuse') this.#ending = this.#refuse(verdict.why);
    else if (verdict.kind === 'join' || verdict.kind === 'branch') {
      this.#runAdmission(this.#admit(move, verdict.kind));
    }
  }

  async #refuse(why: string): Promise<void> {
    const { lastAddress, log, onRefused } = this.#dependencies;
    await lastAddress.recordRefusal(why);
    log.error('data directory is a copy', { why });
    onRefused?.(refusedCopyError(this.#name, why));
  }

  async #admit(move: OwnMove, how: 'join' | 'branch'): Promise<void> {
    const { identity, log } = this.#dependencies;
    const uuid = how === 'branch' ? identity.generateBranch() : move.uuid;
    if (!(await this.#recordAdmission(uuid))) return;
    move.finish();
    this.#move = undefined;
    this.#ownAddress.isReachable = true;
    log.info('admitted at a new address', { peer: this.#address, uuid: identity.uuid });
    this.#admitted.resolve();
  }

  async #follow(uuid: Buffer, peer: Address): Promise<void> {
    const { clock, identity, log } = this.#dependencies;
    if (!(await this.#recordAdmission(uuid))) return;
    this.#followedMs = clock.monotonicMs();
    log.info('following the members that have moved', { peer, uuid: identity.uuid });
  }

  #runAdmission(admission: Promise<void>): void {
    this.#ending = admission.finally(() => {
      this.#ending = undefined;
    });
  }

  /** Resolves with whether this node has the UUID. */
  async #recordAdmission(uuid: Buffer | undefined): Promise<boolean> {
    const { lastAddress, log } = this.#dependencies;
    try {
      await lastAddress.recordAdmission(uuid && uuidFromBytes(uuid));
      return true;
    } catch (error) {
      log.warn('address not recorded', { why: messageOf(error) });
      return false;
    }
  }

  #handle(header: FrameHeader, introduction: Introduction, from: Sender): void {
    const { identity } = this.#dependencies;
    if (introduction.standing === 'stranger') {
      this.#reportLostAddress(from.address);
      return;
    }
    if (introduction.standing === 'survivor') {
      this.#considerLoss(header, introduction);
      return;
    }
    const isBranch = this.#lineage.isBranch(header.clusterUuid);
    if (identity.conflictsWith(header.clusterUuid) && !isBranch) return;
    this.#lineage.record(header, introduction);
    if (this.#move !== undefined) this.#move.recordIntroduction(header, introduction, from);
    else if (identity.bytes === undefined) {
      // A node without a UUID knows nothing of its cluster yet, so it cannot admit anybody.
      if (introduction.standing === 'member') this.#considerCluster(header, introduction, from);
      return;
    } else if (!isBranch || introduction.standing === 'copy')
      this.#observe(header, introduction, from);
    else this.#considerBranch(header, introduction, from);
    if (introduction.isQuestion && from.address !== this.#address) {
      this.#answer(header, introduction, from);
    }
    // A refusal waits for the next round, which tells the others of it.
    if (this.#move?.judge().kind === 'join') this.#judge(this.#move);
  }

  /**
   * Only a present member of this cluster can end this node. A clone has another UUID, and of two
   * halves that have given each other up, the operator chooses which one goes on.
   */
  #considerLoss({ clusterUuid, sender }: FrameHeader, { members: [lost] }: Introduction): void {
    const { identity, map } = this.#dependencies;
    const member = map.memberNumbered(sender);
    if (member === undefined || !map.isPresent(member) || lost?.number !== map.selfNumber) return;
    // A node with an empty disk has no UUID, so its address must tell whether it is meant.
    const isMeant =
      identity.bytes === undefined ? lost.peerAddress === this.#address : identity.has(clusterUuid);
    if (!isMeant || this.#isLost || this.#ending !== undefined || this.#isClosed) return;
    this.#isLost = true;
    this.#ending = this.#endAsLost(map.nameOf(member));
  }

  async #endAsLost(informant: string): Promise<void> {
    const { lastAddress, log, onRefused } = this.#dependencies;
    await lastAddress.recordLoss();
    log.error('suspended', { member: informant, why: DECLARED_LOST });
    onRefused?.(lostNodeError(this.#name));
  }

  #answer({ sender }: FrameHeader, { members }: Introduction, { address }: Sender): void {
    const { lastAddress, map, rollback } = this.#dependencies;
    const seen = members.find(({ number }) => number === map.selfNumber)?.seen ?? NO_DISK_STATE;
    const asker = map.memberNumbered(sender);
    const name = asker !== undefined && map.isPresent(asker) ? map.nameOf(asker) : undefined;
    const listed = lastAddress.contacts.listed.find((member) => member.name === name);
    const isInPlace = name !== undefined && (listed?.peerAddress ?? address) === address;
    // A directory contains every state before its history, but that proves nothing.
    const isContinued = seen.run >= rollback.historyStart.run && rollback.contains(seen);
    this.#send(address, {
      standing: this.#standing,
      hasDiverged: !rollback.contains({ run: seen.run, sequence: 0 }),
      expectsReceiver: isInPlace && isContinued,
    });
  }

  /** Handles an introduction from another branch to this node while it is a member. */
  #considerBranch(header: FrameHeader, introduction: Introduction, { address }: Sender): void {
    const sender = this.#dependencies.map.memberNumbered(header.sender);
    const isAnswer = introduction.standing === 'member' && !introduction.isQuestion;
    if (!isAnswer || sender === undefined || this.#ending !== undefined || this.#isClosed) return;
    const uuid = Buffer.from(header.clusterUuid as Buffer);
    if (!this.#leftBehind.shouldFollow({ sender, address, uuid, introduction })) return;
    this.#runAdmission(this.#follow(uuid, address));
  }

  /** Handles an introduction to this node while it is a member. */
  #observe(header: FrameHeader, introduction: Introduction, from: Sender): void {
    const { clock, map } = this.#dependencies;
    const { isQuestion, members, standing } = introduction;
    const isOwnName = header.sender === map.selfNumber;
    if (standing === 'copy' || (isOwnName && isQuestion)) {
      this.#reportCopy(header.sender, from.address === this.#address ? from.machine : from.address);
    } else if (isOwnName && standing === 'member') {
      this.#twin = { address: from.address, atMs: clock.monotonicMs() };
      this.#logSuspension();
    } else if (standing === 'member' && !isQuestion) {
      const own = members.find(({ number }) => number === map.selfNumber);
      if (!own?.isUp || own.peerAddress === this.#address) return;
      this.#ask(own.peerAddress);
      if (this.#hasTwin) this.#send(from.address, { standing: 'copy' });
    }
  }

  /** Handles the notice with which a member has refused this node, which has no UUID. */
  #considerCluster(header: FrameHeader, { isQuestion, members }: Introduction, from: Sender): void {
    const { identity, map } = this.#dependencies;
    const member = map.memberNumbered(header.sender);
    if (isQuestion || member === undefined || header.clusterUuid === undefined) return;
    if (isListedCluster(map, members)) identity.observeHeader(member, header);
    else this.#refuseUnlisted(header, from);
  }

  #refuseUnlisted(header: FrameHeader, { address }: Sender): void {
    const text = describeUnlistedCluster(this.#name, address);
    this.#refused.record({ kind: 'other-cluster', name: address, address, ...text });
    this.notifyStranger(header, address);
  }

  #reportLostAddress(address: Address): void {
    const { map } = this.#dependencies;
    const member = map.memberAt(address);
    if (member === undefined) return;
    const name = map.nameOf(member);
    const text = describeLostAddress(name, address);
    this.#refused.record({ kind: 'other-cluster', name, address, ...text });
  }

  #reportCopy(number: number, address: string): void {
    const { map } = this.#dependencies;
    const member = map.memberNumbered(number);
    if (member === undefined) return;
    const name = map.nameOf(member);
    const text = describeCopy(name, address);
    this.#refused.record({ kind: 'copied-disk', name, address, ...text });
  }

  /** Responds to a refused frame. */
  #notify(header: FrameHeader, address: Address, notice: IntroductionParts): void {
    const { clock, map } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    const key = map.memberNumbered(header.sender) ?? -1;
    const isDue = nowMs - (this.#noticeMs.get(key) ?? Number.NEGATIVE_INFINITY) >= ROUND_MS;
    if (!isDue) return;
    this.#noticeMs.set(key, nowMs);
    this.#send(address, notice);
  }

  #ask(address: Address): void {
    this.#send(address, { standing: this.#standing, isQuestion: true });
  }

  #send(to: Address, parts: IntroductionParts): void {
    const { lastAddress, map, rollback } = this.#dependencies;
    const members = map.members.map(({ peerAddress }, member) => ({
      number: map.nodeNumber(member),
      peerAddress,
      isUp: map.isRunning(member) || map.isUnknown(member),
      seen: rollback.stateOf(member),
    }));
    const suffix = encodeIntroduction({
      isQuestion: false,
      process: this.#process,
      hasDiverged: false,
      expectsReceiver: false,
      parent: lastAddress.parent,
      members: parts.standing === 'stranger' ? [] : members,
      ...parts,
    });
    this.#sendSuffix(to, suffix);
  }

  #sendSuffix(to: Address, suffix: Buffer): void {
    const { identity, map, send } = this.#dependencies;
    const w = new ByteWriter();
    const sender = {
      clusterTag: map.clusterTag,
      sender: map.selfNumber,
      release: map.releases.own,
      holdsUpgrade: map.releases.holdsUpgrade,
    };
    writeHeader(w, { ...sender, epoch: 0, clusterUuid: identity.bytes, suffix });
    send(to, w.view());
  }
}

function isGossipAnswer(messages: ByteReader): boolean {
  const message = messages.left > 0 ? readMessage(messages) : undefined;
  return message?.kind === 'gossip' && message.gossip.kind === 'answer';
}
