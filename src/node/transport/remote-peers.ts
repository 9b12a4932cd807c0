// Requests to other nodes over the network, and replies to theirs.
//
// All messages for one node in one turn of the event loop leave in one frame (`Outbox`). A reply is
// matched to its request by an id. A question without a reply is reported as lost: at once if the
// connection breaks, otherwise when its time budget is spent. One sweep every SWEEP_MS checks the
// budgets, which is cheaper than a timer for each question.
//
// A request for several nodes of another data center crosses the slow link once: one of them, the
// delegate, relays it to the others there (docs/replication.md).

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { messageOf } from '../../base/errors.ts';
import type { Address } from '../../base/ids.ts';
import { TurnEnd } from '../../base/turn-end.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import {
  type Clock,
  type Endpoint,
  FRAME_BYTES_MAX,
  type Log,
  type Network,
  type Random,
  type Receiver,
  type Sender,
} from '../../host/host.ts';
import type { Outgoing } from '../../membership/gossip.ts';
import type { GossipMessage } from '../../membership/gossip-message.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  type Capability,
  type CapabilitySet,
  combineSupport,
} from '../../protocol/capabilities.ts';
import type { Answer, PassedQuestion, Peers, Question } from '../../protocol/cluster-view.ts';
import type { Reply, Request } from '../../protocol/messages.ts';
import {
  FRAME_HEADER_BYTES_MAX,
  type FrameHeader,
  isBatchAt,
  type Message,
  type Relay,
  readHeader,
  readMessage,
  SHORT_FRAME_BYTES_MAX,
  type Speaker,
  setTime,
  writeHeader,
  writeMessage,
} from '../../protocol/wire.ts';
import { isStray, notHeld } from '../../replication/batch/batch-responder.ts';
import type { Replica } from '../../replication/replica/replica.ts';
import { type Responder, refusal } from '../../replication/responder.ts';
import type { ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { TopologyFollower } from '../control/topology-follower.ts';
import type { GossipAgent } from '../gossip-agent.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import type { ForeignClusters } from '../identity/foreign-clusters.ts';
import { LateWrites } from './late-writes.ts';
import { isWaitingFor, type OpenQuestion, QuestionTable } from './pending-requests.ts';
import { SilentPeers } from './silent-peers.ts';
import { UnknownMembers } from './unknown-members.ts';

const SWEEP_MS = 20;

/**
 * How long to wait for the replies to a relayed request before asking the members directly: this
 * multiple of the delegate's usual answer time, but at least RELAY_MS_MIN.
 */
const RELAY_PATIENCE = 4;
const RELAY_MS_MIN = 40;
/** The same while the delegate's usual answer time is unknown. */
const RELAY_MS_UNKNOWN = 400;

const OTHER_CLUSTER =
  'it is of another cluster: the same cluster-name, members and copies must be set on all nodes';

const NO_MEMBER = 'it is not in the list of members';
const LOST = 'it was declared lost';
const OLD = 'its release knows only the members from before the change: update it';

export interface RemotePeersParts {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly clock: Clock;
  /** A forwarded write that arrives later than this is refused: its sender has given up on it. */
  readonly requestMs: number;
  readonly random: Random;
  readonly log: Log;
  /** Its time goes with every frame, and follows that of the frames which arrive. */
  readonly replica: Pick<Replica, 'time' | 'observeTime'>;
}

/** What becomes of the messages of other nodes. */
export interface Hearers {
  readonly responder: Pick<Responder, 'answer'>;
  readonly gossip: Pick<GossipAgent, 'hear'>;
  readonly topology: Pick<TopologyFollower, 'hear' | 'take'>;
  readonly foreignClusters: Pick<ForeignClusters, 'hear'>;
}

export interface PeerCounters {
  framesSent: number;
  framesReceived: number;
  framesRefused: number;
  /** Requests that carried the plain reads or writes of a turn. */
  batchesSent: number;
  questionsLost: number;
  /** Questions that were relayed and had to be asked directly after all. */
  relaysRepeated: number;
  gossipBytesSent: number;
  gossipBytesReceived: number;
}

export class RemotePeers implements Peers, Receiver {
  readonly counters: PeerCounters = {
    framesSent: 0,
    framesReceived: 0,
    framesRefused: 0,
    batchesSent: 0,
    questionsLost: 0,
    relaysRepeated: 0,
    gossipBytesSent: 0,
    gossipBytesReceived: 0,
  };
  readonly #parts: RemotePeersParts;
  readonly #message = new ByteWriter(4096);
  /** By member; created with the first message to it. */
  readonly #outboxes: Outbox[] = [];
  readonly #turnEnd: TurnEnd<MemberIndex>;
  readonly #questions: QuestionTable;
  /** By member: the capabilities in its latest frame. A member that was not heard has no entry. */
  readonly #capabilities: CapabilitySet[] = [];
  readonly #deduplicator = new RequestDeduplicator();
  readonly #lateWrites: LateWrites;
  readonly #silentPeers = new SilentPeers();
  readonly #unknownMembers: UnknownMembers;
  readonly #speaker: Speaker;
  /** Undefined until open() is called. No frame arrives before. */
  #hearers: Hearers | undefined;
  #endpoint: Endpoint | undefined;
  #isSweeping = false;

  constructor(parts: RemotePeersParts) {
    this.#parts = parts;
    const { map } = parts;
    const { clusterTag, selfNumber: sender } = map;
    this.#speaker = {
      ...{ clusterTag, sender },
      get epoch() {
        return map.epoch;
      },
      get clusterUuid() {
        return parts.identity.bytes;
      },
    };
    const start = parts.random.u32();
    this.#questions = new QuestionTable(start);
    this.#lateWrites = new LateWrites(parts, start);
    this.#turnEnd = new TurnEnd(parts.clock, (member) => this.#flush(member));
    this.#unknownMembers = new UnknownMembers({
      ...parts,
      send: (to, message) => this.#endpoint?.send(to, this.#frameOf(message)),
      take: (topology) => this.#hearers?.topology.take(topology),
    });
  }

  /**
   * Starts to listen, at `bind` if that differs from the address in the topology. Until then every
   * question is lost. Rejects as Network.open.
   */
  async open(network: Network, hearers: Hearers, bind?: Address): Promise<void> {
    const { map } = this.#parts;
    this.#hearers = hearers;
    const { peerAddress } = map.members[map.self] as ClusterMember;
    this.#endpoint = await network.open(peerAddress, this, bind);
  }

  /** Reports all open questions as lost. */
  async close(): Promise<void> {
    const endpoint = this.#endpoint;
    this.#endpoint = undefined;
    for (const { id, members } of this.#questions.list()) this.#loseAll(id, members);
    await endpoint?.close();
  }

  ask(members: readonly MemberIndex[], question: Question): void {
    const { map, clock } = this.#parts;
    const { id } = this.#questions.open(members, question, clock.monotonicMs());
    this.#message.clear();
    const { request } = question;
    writeMessage(this.#message, { kind: 'request', questionId: id, request });
    const { length } = this.#message;
    const isBatch = BATCHES.has(request.kind);
    for (const member of members) {
      const isThere = this.#endpoint !== undefined && map.isAlive(member);
      if (isThere && member === map.self) this.#askSelf(id, request);
      else if (isThere && length <= this.#messageBytesMax(member)) {
        if (isBatch) this.counters.batchesSent += 1;
        this.#say(member);
        if (question.leavesAtOnce) this.#flush(member);
      } else {
        const answer = isThere ? tooLarge(length) : LOST_UNSENT;
        queueMicrotask(() => this.#settle(id, member, answer));
      }
    }
    this.#sweepSoon();
  }

  /** Frames of this node that come back are for another one, which had its address before. */
  #askSelf(id: number, request: Request): void {
    const { self } = this.#parts.map;
    queueMicrotask(() => {
      this.#hearers?.responder.answer(request, (reply) => this.#settle(id, self, reply));
    });
  }

  clockMs(): number {
    return this.#lateWrites.clockMs();
  }

  supports(member: MemberIndex, capability: Capability): boolean | undefined {
    return member === this.#parts.map.self || this.#capabilities[member]?.has(capability);
  }

  allSupport(capability: Capability): boolean | undefined {
    const { present } = this.#parts.map;
    return combineSupport(present.map((member) => this.supports(member, capability)));
  }

  askThrough(members: readonly MemberIndex[], question: PassedQuestion): void {
    const { map, clock } = this.#parts;
    const alive = members.filter((member) => map.isAlive(member));
    const { detector } = map.gossip;
    const delegate = alive.find((member) => !detector.isSlow(member)) ?? alive[0];
    if (delegate === undefined || alive.length === 1) {
      this.ask(members, question);
      return;
    }
    const nowMs = clock.monotonicMs();
    const usualMs = detector.answerMs(delegate);
    const waitMs = usualMs === undefined ? RELAY_MS_UNKNOWN : RELAY_PATIENCE * usualMs;
    const relay = { delegate, question, untilMs: nowMs + Math.max(RELAY_MS_MIN, waitMs) };
    const { id } = this.#questions.open(members, question, nowMs, relay);
    const others = alive.filter((member) => member !== delegate);
    const targets = others.map((member) => map.nodeNumber(member));
    this.#message.clear();
    const { request } = question;
    writeMessage(this.#message, { kind: 'relay', questionId: id, targets, request });
    const bytesMax = Math.min(...alive.map((member) => this.#messageBytesMax(member)));
    const isSendable = this.#message.length <= bytesMax && this.#endpoint !== undefined;
    if (isSendable) this.#say(delegate);
    if (isSendable && BATCHES.has(request.kind)) this.counters.batchesSent += 1;
    const unasked = isSendable ? members.filter((member) => !alive.includes(member)) : members;
    for (const member of unasked) {
      queueMicrotask(() => this.#settle(id, member, { kind: 'lost', wasSent: false }));
    }
    this.#sweepSoon();
  }

  /** Gossip travels in its own frames on its own connection, so it never waits behind data. */
  gossip({ to, exchange, message }: Outgoing): void {
    const address = this.#parts.map.members[to]?.peerAddress;
    if (address === undefined || this.#endpoint === undefined) return;
    const nowMs = this.#parts.clock.monotonicMs();
    if (message.kind === 'digest') this.#silentPeers.call(this.#endpoint, to, address, nowMs);
    // Every release must be able to read a digest: the member may have restarted with another one.
    const receiver = message.kind === 'digest' ? undefined : this.#capabilities[to];
    const frame = this.#frameOf(
      { kind: 'gossip', questionId: exchange, gossip: message },
      receiver,
    );
    this.counters.gossipBytesSent += frame.length;
    this.#endpoint.send(address, frame, 'gossip');
  }

  /**
   * Asks a node of another cluster for its topology. The frame has no UUID and epoch 0, so that
   * node answers as it would answer a member with an empty directory, and learns nothing from it.
   */
  requestForeignTopology(address: Address): void {
    const w = new ByteWriter();
    writeHeader(w, { ...this.#speaker, epoch: 0, clusterUuid: undefined });
    const request = { kind: 'exchange-topology', epoch: 0 } as const;
    writeMessage(w, { kind: 'request', questionId: 0, request });
    this.#endpoint?.send(address, w.view());
  }

  /** A frame with this message alone, valid until the next message is written. */
  #frameOf(message: Message, receiver?: CapabilitySet): Buffer {
    const w = this.#message;
    w.clear();
    writeHeader(w, this.#speaker, receiver);
    setTime(w, this.#parts.replica.time);
    writeMessage(w, message);
    return w.view();
  }

  /** If a frame turns out to be malformed, the messages before that point have taken effect. */
  onFrame(frame: Buffer, from: Sender): void {
    this.counters.framesReceived += 1;
    try {
      let r = new ByteReader(frame);
      let isCopied = false;
      const header = readHeader(r);
      const member = this.#memberOf(header, from);
      if (member === 'unknown' && this.#unknownMembers.hear(header, r, from)) return;
      if (typeof member === 'string') this.#hearers?.foreignClusters.hear(header, r, from.address);
      if (typeof member !== 'number') return;
      this.#parts.identity.hear(member, header);
      this.#capabilities[member] = header.capabilities;
      if (this.#parts.map.members[member]?.peerAddress !== from.address) {
        this.#parts.map.foundAt(member, { peerAddress: from.address });
      }
      if (header.epoch > this.#parts.map.epoch) this.#hearers?.topology.hear(member, header.epoch);
      this.#parts.replica.observeTime(header.time);
      let isAnswer = false;
      while (r.left > 0) {
        if (!isCopied && !isBatchAt(frame, r.at)) {
          // Keys and values are views of the frame, and may have to wait for the disk.
          r = new ByteReader(Buffer.from(frame), r.at);
          isCopied = true;
        }
        const message = readMessage(r);
        if (!isAnswer && this.#isAnswer(message, member)) {
          this.#hear(member);
          isAnswer = true;
        }
        this.#take(member, header, message);
        if (message.kind === 'gossip') this.counters.gossipBytesReceived += frame.length;
      }
    } catch (error) {
      this.counters.framesRefused += 1;
      this.#parts.log.warn('frame refused', { ...this.#nameOf(from), why: messageOf(error) });
    }
  }

  onLost(peer: Address): void {
    const { map, clock } = this.#parts;
    const member = map.memberAt(peer);
    if (member === undefined) return;
    map.gossip.detector.broke(member, clock.monotonicMs());
    for (const open of this.#questions.list()) {
      if (open.relay?.delegate === member) this.#askDirectly(open);
      if (!open.question.isPatient) this.#settle(open.id, member, { kind: 'lost', wasSent: true });
      else if (isWaitingFor(open, member)) open.slowMs = 0;
    }
  }

  /**
   * The member that sent a frame; `unknown` if it has joined in a later epoch, `foreign` if it
   * has this cluster's id but another UUID, undefined if the frame is refused for another reason.
   */
  #memberOf(
    { sender, clusterTag, clusterUuid, epoch, capabilities }: FrameHeader,
    from: Sender,
  ): MemberIndex | 'unknown' | 'foreign' | undefined {
    const { identity, map, log } = this.#parts;
    const member = map.memberNumbered(sender);
    const isOfCluster = clusterTag === map.clusterTag;
    if (isOfCluster && identity.conflictsWith(clusterUuid)) {
      this.counters.framesRefused += 1;
      return 'foreign';
    }
    // This node may have got the address that another one had.
    if (isOfCluster && member === map.self) return undefined;
    const isLost = member !== undefined && map.isLost(member);
    const isOld = map.epoch > 1 && !capabilities.has('decrees');
    if (isOfCluster && member !== undefined && !isLost && !isOld) return member;
    this.counters.framesRefused += 1;
    if (isOfCluster && isLost) map.heardLost(member);
    if (isOfCluster && !isLost && epoch > map.epoch) return 'unknown';
    const why = isLost ? LOST : isOld ? OLD : isOfCluster ? NO_MEMBER : OTHER_CLUSTER;
    log.warn('frame of a stranger refused', { ...this.#nameOf(from), sender, why });
    return undefined;
  }

  /** Identifies the sender in the log. */
  #nameOf({ address, machine }: Sender) {
    const { map } = this.#parts;
    const index = map.memberAt(address);
    const member = index === undefined ? undefined : map.members[index]?.name;
    return { member, peer: address, machine };
  }

  #take(member: MemberIndex, { sender, epoch, capabilities }: FrameHeader, message: Message): void {
    const { questionId } = message;
    if (message.kind === 'reply') {
      this.#settle(questionId, member, message.reply);
      return;
    }
    if (message.kind === 'gossip') {
      this.#hearGossip(member, questionId, message.gossip);
      return;
    }
    const { map } = this.#parts;
    const { request } = message;
    if (message.kind === 'relay' && !map.isOutdated(member, epoch)) this.#passOn(message, sender);
    const isWrite = 'sentMs' in request;
    const arrival = isWrite ? this.#lateWrites.judge(member, request, capabilities) : undefined;
    const lateMs = arrival?.lateMs ?? 0;
    // Who has passed a request on does not wait for the reply.
    const asker = message.kind === 'relayed' ? map.memberNumbered(message.asker) : member;
    const refused =
      this.#refusal(member, request, epoch) ?? arrival?.refusal ?? this.#tooWeak(asker, request);
    if (isWrite && !this.#deduplicator.isFirst(sender, questionId)) return;
    if (asker === undefined || asker === map.self) return;
    const reply = (answer: Reply) => this.#reply(asker, questionId, answer);
    if (refused === undefined) this.#hearers?.responder.answer(request, reply, lateMs, sender);
    else reply(refused);
  }

  /** Relays a request to members that are nearer to this node than to the requester. */
  #passOn({ questionId, targets, request }: Relay, asker: number): void {
    const { map } = this.#parts;
    this.#message.clear();
    writeMessage(this.#message, { kind: 'relayed', questionId, asker, request });
    for (const target of targets) {
      const member = map.memberNumbered(target);
      if (member === undefined || member === map.self || !map.isAlive(member)) continue;
      if (this.#message.length <= this.#messageBytesMax(member)) this.#say(member);
    }
  }

  /** Asks the members that have not replied to a relayed question, which may never have got it. */
  #askDirectly(open: OpenQuestion): void {
    const { id, relay, members } = open;
    if (relay === undefined) return;
    open.relay = undefined;
    this.counters.relaysRepeated += 1;
    this.#message.clear();
    const { request } = relay.question;
    writeMessage(this.#message, { kind: 'request', questionId: id, request });
    for (const member of members) {
      if (!isWaitingFor(open, member)) continue;
      const isTaken = this.#message.length <= this.#messageBytesMax(member);
      if (isTaken && this.#parts.map.isAlive(member)) this.#say(member);
      // Later: the question may ask a fallback at once, in the memory of this message.
      else queueMicrotask(() => this.#settle(id, member, { kind: 'lost', wasSent: true }));
    }
  }

  /**
   * Whether the message proves that this node's own messages reach the member. The reply to a
   * relayed question does not: the question came through the delegate.
   */
  #isAnswer({ kind, questionId }: Message, member: MemberIndex): boolean {
    return kind === 'reply' && !this.#questions.isRelayed(questionId, member);
  }

  /** Clears a member of suspicion. It takes a reply, since that shows that both directions work. */
  #hear(member: MemberIndex): void {
    const { map, clock } = this.#parts;
    map.gossip.detector.answered(member, clock.monotonicMs());
    this.#silentPeers.answered(member, 'data');
  }

  #hearGossip(member: MemberIndex, exchange: number, message: GossipMessage): void {
    const { map } = this.#parts;
    if (message.kind === 'digest') {
      this.#lateWrites.noteDigest(member, message.sentMs);
      map.time.heard(member, message.sentMs);
      map.fingerprints.heard(member, message.stamps);
    } else this.#silentPeers.answered(member, 'gossip');
    this.#hearers?.gossip.hear(member, exchange, message);
  }

  /**
   * Refuses a copy of a slot that has moved away from this node: nobody would remove it again. From
   * a node with a later topology it is taken, because this node is about to hold the slot.
   *
   * Refuses what a member sends that was away while slots moved, until it knows where they are.
   *
   * Refuses to coordinate for a member that is more than an epoch ahead, and to tell one that is
   * more than an epoch behind what is in a slot that this node gave up. A node with an empty disk
   * may look for slots where they were long ago, and would find no key in them. A batch of reads is
   * refused as a whole then: its keys are read one by one. So are lists and counts of keys.
   *
   * Refuses to be compared with a member that has another topology: each would leave out slots that
   * only the other one takes for shared, and whoever rebuilds them would take them for complete.
   *
   * Refuses the flush of a member with an earlier topology, which may leave out later members.
   */
  #refusal(member: MemberIndex, request: Request, epoch: number): Reply | undefined {
    const { map } = this.#parts;
    if (map.isOutdated(member, epoch) && !TO_ALL.has(request.kind)) return refusal(notHeld());
    if (request.kind === 'compare-digests' && epoch !== map.epoch) return OTHER_TOPOLOGY;
    if (request.kind === 'begin-flush' && epoch < map.epoch) return OTHER_TOPOLOGY;
    if (COORDINATED.has(request.kind) && epoch > map.epoch + 1) return OTHER_TOPOLOGY;
    const isFarBehind = epoch < map.epoch - 1;
    if (isFarBehind && OF_MANY_KEYS.has(request.kind)) return OTHER_TOPOLOGY;
    const isRead = request.kind === 'read-version' || request.kind === 'read-object';
    const isCopy = request.kind === 'store-copy' || request.kind === 'store-together';
    if ((isCopy && epoch <= map.epoch) || (isRead && isFarBehind)) {
      // The responder refuses what belongs to a keyspace that only the sender has.
      const keyspace = map.topology.keyspaces.find(({ number }) => number === request.keyspace);
      if (keyspace && isStray(map, keyspace, request.slot)) return refusal(notHeld());
    }
    return undefined;
  }

  /** Refuses what would get into a linearizable keyspace from a node where it is not one. */
  #tooWeak(asker: MemberIndex | undefined, request: Request): Reply | undefined {
    const { map } = this.#parts;
    if (!EVENTUAL_WRITES.has(request.kind) || !('keyspace' in request)) return undefined;
    if (asker === undefined || !map.fingerprints.isWeakerOn(asker, request.keyspace))
      return undefined;
    const why = `keyspace ${request.keyspace} is linearizable here, and not on the node that asks`;
    const fix = 'Give all nodes the same [[keyspaces]] and restart them.';
    return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix };
  }

  #reply(member: MemberIndex, questionId: number, reply: Reply): void {
    this.#message.clear();
    writeMessage(this.#message, { kind: 'reply', questionId, reply });
    if (this.#message.length <= this.#messageBytesMax(member)) this.#say(member);
    else this.#reply(member, questionId, tooLarge(this.#message.length));
  }

  #messageBytesMax(member: MemberIndex): number {
    return this.supports(member, 'long-frames') ? MESSAGE_BYTES_MAX : SHORT_MESSAGE_BYTES_MAX;
  }

  /** A live member that does not accept a message of this size, if there is one. */
  tooSmallFor(bytes: number): MemberIndex | undefined {
    if (bytes <= SHORT_MESSAGE_BYTES_MAX) return undefined;
    const { map } = this.#parts;
    return [...map.members.keys()].find((member) => {
      return member !== map.self && map.isAlive(member) && bytes > this.#messageBytesMax(member);
    });
  }

  /** Adds `#message` to the frame for `member`. */
  #say(member: MemberIndex): void {
    const outbox = this.#outboxes[member] ?? this.#outboxTo(member);
    if (outbox.isEmpty) this.#turnEnd.add(member);
    outbox.add(this.#message, this.#capabilities[member]);
    if (outbox.isFull) this.#flush(member);
  }

  #outboxTo(member: MemberIndex): Outbox {
    const outbox = new Outbox(this.#speaker);
    this.#outboxes[member] = outbox;
    return outbox;
  }

  #flush(member: MemberIndex): void {
    const outbox = this.#outboxes[member];
    const address = this.#parts.map.members[member]?.peerAddress;
    if (outbox === undefined || outbox.isEmpty || address === undefined) return;
    const frame = outbox.take(this.#parts.replica.time);
    this.counters.framesSent += 1;
    this.#endpoint?.send(address, frame);
  }

  #settle(id: number, member: MemberIndex, answer: Answer): void {
    const question = this.#questions.settle(id, member);
    if (question === undefined) return;
    if (answer.kind === 'lost') this.counters.questionsLost += 1;
    question.onAnswer(member, answer);
  }

  #loseAll(id: number, members: readonly MemberIndex[]): void {
    for (const member of members) this.#settle(id, member, { kind: 'lost', wasSent: true });
  }

  #sweepSoon(): void {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    this.#parts.clock.after(SWEEP_MS, () => {
      this.#isSweeping = false;
      this.#sweep();
      if (this.#questions.size > 0) this.#sweepSoon();
    });
  }

  #sweep(): void {
    const nowMs = this.#parts.clock.monotonicMs();
    for (const open of this.#questions.list()) {
      if (open.slowMs <= nowMs) {
        open.slowMs = Number.POSITIVE_INFINITY;
        open.question.onSlow?.();
      }
      if (open.relay !== undefined && open.relay.untilMs <= nowMs) this.#askDirectly(open);
      if (open.deadlineMs > nowMs) continue;
      this.#blame(open, nowMs);
      this.#loseAll(open.id, open.members);
    }
  }

  /** Reports members that let a question time out to the failure detector. */
  #blame(open: OpenQuestion, nowMs: number): void {
    const { detector } = this.#parts.map.gossip;
    const askedMs = open.deadlineMs - open.question.budgetMs;
    const asked = open.relay === undefined ? open.members : [open.relay.delegate];
    for (const member of asked) {
      if (!isWaitingFor(open, member)) continue;
      detector.failed(member, askedMs, nowMs);
      this.#silentPeers.asked(member, 'data', askedMs);
    }
  }
}

/** Requests that are not about slots. */
const TO_ALL: ReadonlySet<Request['kind']> = new Set([
  ...(['exchange-topology', 'prepare', 'accept', 'read-birth', 'ask-server'] as const),
  'read-clock',
  'reserve-stop',
  'exchange-usage',
]);

const COORDINATED: ReadonlySet<Request['kind']> = new Set([
  ...(['coordinate-get', 'coordinate-write', 'coordinate-together', 'lead-many'] as const),
  'coordinate-many',
]);

/** Reads of many keys, whose slots this node may have given up. */
const OF_MANY_KEYS: ReadonlySet<Request['kind']> = new Set([
  ...(['compare-many', 'read-many', 'list-slots', 'count-keys'] as const),
]);

/** Requests that change what is in a keyspace without the leader of the slot. */
const EVENTUAL_WRITES: ReadonlySet<Request['kind']> = new Set([
  ...(['store-copy', 'store-many', 'store-hint', 'store-together'] as const),
  ...(['store-hints', 'open-purge', 'begin-flush'] as const),
]);

const BATCHES: ReadonlySet<Request['kind']> = new Set([
  ...(['store-many', 'compare-many', 'keep-many', 'confirm-many', 'lead-many'] as const),
  ...(['coordinate-many', 'read-many', 'store-hints'] as const),
]);

const LOST_UNSENT: Answer = { kind: 'lost', wasSent: false };

const OTHER_TOPOLOGY: Reply = {
  kind: 'refused',
  code: 'NOT_ENOUGH_REPLICAS',
  why: 'the two nodes see different topologies',
  fix: 'Send it again.',
};

function tooLarge(bytes: number): Reply {
  const why = `a message of ${bytes} bytes is more than the other node takes`;
  const fix = 'Ask for less at once, or split the value over several keys.';
  return { kind: 'refused', code: 'VALUE_TOO_LARGE', why, fix };
}

/** Duplicates arrive within milliseconds of the original; this many writes take longer. */
const REMEMBERED_MIN = 32_768;

/**
 * Remembers recent question ids, so that a write whose frame the network delivers twice is carried
 * out once. Ids start at a random number each time a node starts, so a restarted node does not
 * repeat old ones.
 */
export class RequestDeduplicator {
  /**
   * Sender and id in one number. When the later set is full, it takes the place of the earlier one:
   * a set from which the first element is taken again and again must search longer and longer.
   */
  #later = new Set<number>();
  #earlier = new Set<number>();

  /** Whether question `id` (32 bits) of `sender` arrives for the first time. */
  isFirst(sender: number, id: number): boolean {
    const name = sender * 2 ** 32 + id;
    if (this.#later.has(name) || this.#earlier.has(name)) return false;
    if (this.#later.size === REMEMBERED_MIN) {
      this.#earlier = this.#later;
      this.#later = new Set();
    }
    this.#later.add(name);
    return true;
  }
}

/** Size at which a frame is sent early. Beyond it, sharing a frame saves nothing. */
const FULL_BYTES = 64 * 1024;
/** The memory of a larger frame is not kept for the next one. */
const KEPT_BYTES = 1024 * 1024;

/** The longest message that add() accepts: a frame that is not full has room for one more. */
export const MESSAGE_BYTES_MAX = FRAME_BYTES_MAX - FULL_BYTES - FRAME_HEADER_BYTES_MAX;
/** The same for a node that accepts short frames only. */
export const SHORT_MESSAGE_BYTES_MAX = SHORT_FRAME_BYTES_MAX - FULL_BYTES - FRAME_HEADER_BYTES_MAX;

/**
 * Collects the messages for one node during a turn of the event loop, in one frame. A large frame
 * is sent before the turn ends, so that it does not delay other messages.
 */
export class Outbox {
  readonly #speaker: Speaker;
  #frame = new ByteWriter(1024);

  constructor(speaker: Speaker) {
    this.#speaker = speaker;
  }

  get isEmpty(): boolean {
    return this.#frame.length === 0;
  }

  get isFull(): boolean {
    return this.#frame.length >= FULL_BYTES;
  }

  /** Copies the content of `message` into the frame. `receiver` is as for writeHeader(). */
  add(message: ByteWriter, receiver?: CapabilitySet): void {
    if (this.#frame.length === 0) writeHeader(this.#frame, this.#speaker, receiver);
    this.#frame.append(message);
  }

  /** Returns the finished frame, valid until the next add(). The outbox must not be empty. */
  take(time: HybridTime): Buffer {
    setTime(this.#frame, time);
    const frame = this.#frame.view();
    if (frame.length > KEPT_BYTES) this.#frame = new ByteWriter(1024);
    else this.#frame.clear();
    return frame;
  }
}
