// Sends requests to other nodes over the network, and replies to their requests.
//
// All messages for one node in one event-loop tick are sent in one frame (`Outbox`). A reply is
// matched to its request by an id. A request without a reply is reported as lost: immediately if
// the connection breaks, otherwise when its time budget is spent. One sweep every SWEEP_INTERVAL_MS
// checks the budgets, which is cheaper than a timer for each request.
//
// Messages for another data center wait in the queues of far/, which also relays requests.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import type {
  Clock,
  Endpoint,
  Log,
  Network,
  Random,
  Receiver,
  Sender,
} from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import type { LinkFault } from '../../../base/link-fault.ts';
import { prepareLastInTick, WorkList } from '../../../base/tick-end-queue.ts';
import type { Outgoing } from '../../../dynamo/membership/gossip.ts';
import { OwnPauses } from '../../../dynamo/membership/own-pauses.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { reserveDiskStates, setDiskStates } from '../../../dynamo/protocol/disk-state.ts';
import { COPIES_MAX } from '../../../dynamo/protocol/keyspace.ts';
import type { Reply, Request } from '../../../dynamo/protocol/messages/messages.ts';
import type {
  OutgoingRequest,
  PeerResponse,
  Peers,
  Priority,
  RelayableCall,
} from '../../../dynamo/protocol/peers.ts';
import { EnvelopeReader, isEnvelope } from '../../../dynamo/protocol/wire/envelope.ts';
import {
  type FrameHeader,
  isBatchAt,
  type Message,
  type Relay,
  readHeader,
  readMessage,
  reserveClusterTime,
  type SenderIdentity,
  setClusterTime,
  setTime,
  writeHeader,
  writeMessage,
} from '../../../dynamo/protocol/wire/wire.ts';
import type { RollbackDetector } from '../../../dynamo/replication/replica/recovery/rollback-detector.ts';
import type { Replica } from '../../../dynamo/replication/replica/replica.ts';
import type { ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { TopologyLearner } from '../control/decisions/topology-learner.ts';
import type { GossipAgent } from '../gossip-agent.ts';
import type { AddressGuard } from '../identity/address-guard.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import type { ForeignClusters } from '../identity/foreign-clusters.ts';
import { FarLinks, findOldestWriteTo } from './far/far-links.ts';
import { bypassesQueue, priorityOf } from './far/priorities.ts';
import { Relays } from './far/relays.ts';
import { FrameSenders } from './frame-senders.ts';
import { LateWrites } from './late-writes.ts';
import { LATE_REQUEST_MS, LinkProbes } from './link-probes.ts';
import { observeFrames } from './observed-endpoint.ts';
import { MESSAGE_BYTES_MAX, Outbox, refuseTooLarge } from './outbox.ts';
import { isWaitingFor, type PendingRequest, PendingRequests } from './pending-requests.ts';
import { RequestDeduplicator } from './request-deduplicator.ts';
import type { Responder } from './responder.ts';
import { SilentPeers } from './silent-peers.ts';
import { checkLinearizable, checkTopology, isForOtherKeyspace } from './topology-checks.ts';
import { UnknownMembers } from './unknown-members.ts';

const SWEEP_INTERVAL_MS = 20;
/** A longer gap between two sweeps is a stall of this process, which may have unread responses. */
const OWN_STALL_MS = 200;
/** A member for which a request with `endsOnSilence` waits is probed at this interval. */
const PROBE_MS = 100;
/** The response to the first probe is due after this time and a round trip. */
const UNANSWERED_MS = PROBE_MS + 2 * SWEEP_INTERVAL_MS;
/**
 * Only a request with such a time limit gives its member up early. A shorter limit may end during
 * the election, with an unknown outcome. A longer limit belongs to a large value or a slow command.
 */
const USUAL_BUDGET_MS = { min: 2_000, max: 4_000 };
/** How long a node that gossip reports as down may still respond, because it may be stopping. */
const FAREWELL_MS = 500;

/** A frame of this size from another data center suggests that its sender has a backlog. */
const BULK_BYTES = 16 * 1024;
/** The fragments of a frame are kept for at least this long after the latest has arrived. */
const FRAGMENTS_KEPT_MS = 60_000;

export interface RemotePeersDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly clock: Clock;
  /**
   * A forwarded write that arrives later than this is rejected, because its sender has given up on
   * it.
   */
  readonly requestMs: number;
  readonly random: Random;
  readonly log: Log;
  /** The replica's hybrid time is sent with every frame, and advanced by the frames that arrive. */
  readonly replica: Pick<Replica, 'guard' | 'time' | 'hybridClock'>;
  readonly rollback: Pick<RollbackDetector, 'observe' | 'stateOf' | 'statesFor'>;
}

/** The handlers for messages from other nodes. */
export interface MessageHandlers {
  readonly responder: Pick<Responder, 'respond'>;
  readonly gossip: Pick<GossipAgent, 'receive'>;
  readonly topology: Pick<TopologyLearner, 'observeEpoch' | 'adopt'>;
  readonly foreignClusters: Pick<ForeignClusters, 'handleFrame'>;
  readonly addressGuard: AddressGuard;
  readonly leaseholders: readonly { endLeasesFrom(grantor: MemberIndex): void }[];
}

export interface PeerCounters {
  framesSent: number;
  framesReceived: number;
  framesRefused: number;
  /** Number of requests that carried the fast-path reads or writes of one tick. */
  batchesSent: number;
  requestsLost: number;
  /** Number of relayed requests that had to be sent again. */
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
    requestsLost: 0,
    relaysRepeated: 0,
    gossipBytesSent: 0,
    gossipBytesReceived: 0,
  };
  readonly #dependencies: RemotePeersDependencies;
  readonly #message = new ByteWriter(4096);
  /** The outbox of each member, created with the first message to it. */
  readonly #outboxes: Outbox[] = [];
  /** The members whose outboxes have received a message in this tick. */
  readonly #addressed = new WorkList<MemberIndex>();
  readonly #flushAtTickEnd: () => void;
  readonly #pendingRequests: PendingRequests;
  readonly #deduplicator = new RequestDeduplicator();
  readonly #lateWrites: LateWrites;
  readonly #silentPeers = new SilentPeers();
  readonly #linkProbes: LinkProbes;
  readonly #unknownMembers: UnknownMembers;
  readonly #sender: SenderIdentity;
  readonly #senders: FrameSenders;
  readonly #farLinks: FarLinks;
  readonly #relays: Relays;
  readonly #envelopes = new EnvelopeReader();
  #fragmentsDueMs = 0;
  /** The message handlers; undefined until open() is called. No frame arrives before that call. */
  #handlers: MessageHandlers | undefined;
  #endpoint: Endpoint | undefined;
  #isSweeping = false;
  readonly #stalls = new OwnPauses();
  /** The monotonic time of the last probe, by member. */
  readonly #probedMs: number[] = [];

  constructor(dependencies: RemotePeersDependencies) {
    this.#dependencies = dependencies;
    const { map } = dependencies;
    const { clusterTag, selfNumber: sender } = map;
    this.#sender = {
      clusterTag,
      sender,
      release: map.releases.own,
      holdsUpgrade: map.releases.holdsUpgrade,
      get epoch() {
        return map.epoch;
      },
      get clusterUuid() {
        return dependencies.identity.bytes;
      },
    };
    const start = dependencies.random.u32();
    this.#pendingRequests = new PendingRequests(start);
    this.#lateWrites = new LateWrites(dependencies, start);
    // The frames leave after all other work at the end of the tick, which adds messages to them.
    const flush = (member: MemberIndex) => this.#flush(member);
    this.#flushAtTickEnd = prepareLastInTick(dependencies.clock, () =>
      this.#addressed.drain(flush),
    );
    this.#unknownMembers = new UnknownMembers({
      ...dependencies,
      send: (to, message) => this.#endpoint?.send(to, this.#frameOf(message)),
      take: (topology) => this.#handlers?.topology.adopt(topology),
    });
    const onLostMember = (header: FrameHeader, { address }: Sender) => {
      this.#handlers?.addressGuard.notifyLostMember(header, address);
    };
    this.#senders = new FrameSenders({ ...dependencies, onLostMember }, this.counters);
    this.#farLinks = new FarLinks({
      ...dependencies,
      sender: this.#sender,
      takeFrame: (outbox, receiver) => this.#takeFrame(outbox, receiver),
      nextRequestId: () => this.#pendingRequests.nextId(),
      send: (member, frame) => this.#sendFrame(member, frame),
      onSilent: (member, sinceMs) => {
        this.#linkProbes.hasten(member);
        this.#silentPeers.recordSent(member, 'data', sinceMs);
      },
    });
    this.#relays = new Relays({
      map,
      links: this.#farLinks,
      counters: this.counters,
      listPending: () => this.#pendingRequests.list(),
      giveUp: ({ id }, member, response = LOST) => this.#settleSoon(id, member, response),
    });
    this.#linkProbes = new LinkProbes({
      ...dependencies,
      getEndpoint: () => this.#endpoint,
      frameOf: (message) => this.#frameOf(message),
      nextRequestId: () => this.#pendingRequests.nextId(),
      isWorkingOff: (member, sentMs, nowMs) => this.#farLinks.isWorkingOff(member, sentMs, nowMs),
      onStalled: (member) => this.#giveUpRequestsTo(member),
    });
  }

  /**
   * Starts listening, at `bind` if that differs from the address in the topology. Until then every
   * request is lost. Rejects with the errors of Network.open.
   */
  async open(network: Network, handlers: MessageHandlers, bind?: Address): Promise<void> {
    const { map } = this.#dependencies;
    this.#handlers = handlers;
    const { peerAddress } = map.members[map.self] as ClusterMember;
    const endpoint = await network.open(peerAddress, this, bind);
    this.#endpoint = observeFrames(endpoint, (to, bytes) => {
      const member = map.memberAt(to);
      if (member === undefined || !map.isFar(member)) return;
      this.#farLinks.linkOf(member).bytesSent += bytes;
    });
  }

  measureBacklogProgress(): number | undefined {
    return this.#farLinks.measureBacklogProgress(this.#pendingRequests.listWithDeadline());
  }

  /** `oldestWriteMs` is the monotonic time of the oldest write under way, or Infinity. */
  measureLink(dataCenter: string) {
    const { backlogBytes: queuedBytes, bytesSent } = this.#farLinks.linkTo(dataCenter);
    const pending = this.#pendingRequests.listWithDeadline();
    const oldestWriteMs = this.#farLinks.findOldestWriteMs(dataCenter, pending);
    return { oldestWriteMs, queuedBytes, bytesSent };
  }

  /** Returns the monotonic time of the oldest write that is under way to a member, or Infinity. */
  findOldestWriteMs(member: MemberIndex): number {
    return findOldestWriteTo(member, this.#pendingRequests.listWithDeadline());
  }

  /** Reports all pending requests as lost and closes the endpoint. */
  async close(): Promise<void> {
    const endpoint = this.#endpoint;
    this.#endpoint = undefined;
    for (const { id, members } of this.#pendingRequests.list()) this.#reportAllLost(id, members);
    await endpoint?.close();
  }

  /** Call it at every tick of gossip. */
  tick(nowMs: number): void {
    this.#linkProbes.tick(nowMs);
    if (this.#endpoint !== undefined)
      this.#handlers?.addressGuard.splits.tick(nowMs, this.#endpoint);
    if (!this.#isSweeping) this.#farLinks.sweep(nowMs);
    if (nowMs < this.#fragmentsDueMs) return;
    this.#fragmentsDueMs = nowMs + FRAGMENTS_KEPT_MS;
    this.#envelopes.dropAbandoned();
  }

  sendRequest(members: readonly MemberIndex[], call: OutgoingRequest): void {
    if (members.length > COPIES_MAX) {
      // A pending request tracks only so many recipients, and a broadcast may have more.
      this.sendRequest(members.slice(0, COPIES_MAX), call);
      this.sendRequest(members.slice(COPIES_MAX), call);
      return;
    }
    const { map, clock } = this.#dependencies;
    const open = this.#pendingRequests.open(members, call, clock.monotonicMs());
    const { id } = open;
    this.#message.clear();
    const { request } = call;
    writeMessage(this.#message, { kind: 'request', requestId: id, request });
    const { length } = this.#message;
    const isBatch = BATCHES.has(request.kind);
    for (const member of members) {
      const isReachable = this.#endpoint !== undefined && map.isAlive(member);
      if (isReachable && member === map.self) this.#sendToSelf(id, request);
      else if (isReachable && length <= MESSAGE_BYTES_MAX) {
        if (isBatch) this.counters.batchesSent += 1;
        this.#sendMessageOf(open, member);
      } else this.#settleSoon(id, member, isReachable ? refuseTooLarge(length) : LOST_UNSENT);
    }
    if (call.isRevocation)
      this.#sendRevocation(members, { kind: 'request', requestId: id, request });
    call.onOpen?.(this.#reportAllLost.bind(this, id, members));
    this.#sweepSoon();
  }

  /** Sends `#message`, which is the encoded request. */
  #sendMessageOf(open: PendingRequest, member: MemberIndex): void {
    const { id, call } = open;
    if (!this.#dependencies.map.isFar(member) || bypassesQueue(call.request)) {
      this.#enqueue(member);
      if (call.leavesAtOnce) this.#flush(member);
      return;
    }
    const onDropped = () => this.#settleSoon(id, member, LOST);
    this.#farLinks.sendRequest(open, { member, bytes: this.#message.copy(), onDropped });
    if (call.leavesAtOnce) this.#farLinks.flush();
  }

  prepareRevocation(member: MemberIndex): void {
    const address = this.#dependencies.map.members[member]?.peerAddress;
    if (address !== undefined) this.#endpoint?.connect(address, 'revocation');
  }

  #sendRevocation(members: readonly MemberIndex[], message: Message): void {
    for (const member of members) {
      const address = this.#dependencies.map.members[member]?.peerAddress;
      if (address !== undefined)
        this.#endpoint?.send(address, this.#frameOf(message), 'revocation');
    }
  }

  /**
   * Handles a request to this node locally. It cannot use the network, because frames from this
   * node that come back are dropped as meant for a previous owner of its address.
   */
  #sendToSelf(id: number, request: Request): void {
    const { self } = this.#dependencies.map;
    queueMicrotask(() => {
      this.#handlers?.responder.respond(request, (reply) => this.#settle(id, self, reply));
    });
  }

  clockMs(): number {
    return this.#lateWrites.clockMs();
  }

  requestThrough(members: readonly MemberIndex[], call: RelayableCall): void {
    if (members.length > COPIES_MAX) {
      // A migrating slot has its old and its new primaries.
      this.requestThrough(members.slice(0, COPIES_MAX), call);
      this.requestThrough(members.slice(COPIES_MAX), call);
      return;
    }
    const { map, clock } = this.#dependencies;
    const alive = members.filter((member) => map.isAlive(member));
    const isRelayed = alive.length > 1 && alive.every((member) => map.isFar(member));
    if (!isRelayed || this.#endpoint === undefined) {
      this.sendRequest(members, call);
      return;
    }
    const open = this.#pendingRequests.open(members, call, clock.monotonicMs());
    for (const member of members) {
      if (!alive.includes(member)) this.#settleSoon(open.id, member, LOST_UNSENT);
    }
    if (BATCHES.has(call.request.kind)) this.counters.batchesSent += 1;
    this.#relays.send(open);
    this.#sweepSoon();
  }

  /** Gossip travels in its own frames on its own connection, so it never waits behind data. */
  gossip({ to, exchange, message }: Outgoing): void {
    const address = this.#dependencies.map.members[to]?.peerAddress;
    if (address === undefined || this.#endpoint === undefined) return;
    if (this.#handlers?.addressGuard.isMuted) return;
    const nowMs = this.#dependencies.clock.monotonicMs();
    if (message.kind === 'digest')
      this.#silentPeers.beforeGossip(this.#endpoint, to, address, nowMs);
    // Disk states and cluster time are left to the response, which keeps a digest small.
    const receiver = message.kind === 'digest' ? undefined : to;
    const frame = this.#frameOf({ kind: 'gossip', requestId: exchange, gossip: message }, receiver);
    this.counters.gossipBytesSent += frame.length;
    this.#endpoint.send(address, frame, 'gossip');
  }

  /** Sends a frame of identity/address-guard.ts. */
  sendIntroduction(address: Address, frame: Buffer): void {
    this.#endpoint?.send(address, frame, 'gossip');
  }

  /**
   * Requests the topology from a node of another cluster. The frame has no UUID and epoch 0, so
   * that node responds as it would to a member with an empty directory, and learns nothing from it.
   */
  requestForeignTopology(address: Address): void {
    const w = new ByteWriter();
    writeHeader(w, { ...this.#sender, epoch: 0, clusterUuid: undefined });
    const request = { kind: 'exchange-topology', epoch: 0 } as const;
    writeMessage(w, { kind: 'request', requestId: 0, request });
    this.#endpoint?.send(address, w.view());
  }

  /**
   * Returns a frame with only this message, valid until the next message is written. Without a
   * `receiver`, the frame has no disk states and no cluster time.
   */
  #frameOf(message: Message, receiver?: MemberIndex): Buffer {
    const { map, replica, rollback } = this.#dependencies;
    const w = this.#message;
    w.clear();
    writeHeader(w, this.#sender);
    const at = receiver === undefined ? 0 : reserveDiskStates(w);
    const timeAt = receiver === undefined ? 0 : reserveClusterTime(w);
    setTime(w, replica.time);
    writeMessage(w, message);
    const frame = w.view();
    if (receiver !== undefined) setDiskStates(frame, at, rollback.statesFor(receiver));
    if (receiver !== undefined) setClusterTime(frame, timeAt, map.erasableMs());
    return frame;
  }

  /**
   * Handles a received frame. If it turns out to be malformed, its earlier messages have taken
   * effect.
   */
  onFrame(bytes: Buffer, from: Sender): void {
    this.counters.framesReceived += 1;
    try {
      const frame = isEnvelope(bytes) ? this.#envelopes.read(bytes, from.address) : bytes;
      if (frame === undefined || frame.length >= BULK_BYTES) this.#farLinks.recordBulkFrom(from);
      if (frame === undefined) return;
      const r = new ByteReader(frame);
      let isDetached = false;
      const header = readHeader(r);
      const guard = this.#handlers?.addressGuard;
      if (guard === undefined || guard.intercept(header, from)) return;
      const member = this.#senders.memberOf(header, from);
      if (member === 'unknown' && this.#unknownMembers.handleFrame(header, r, from)) return;
      if (typeof member === 'string')
        this.#handlers?.foreignClusters.handleFrame(header, r, from.address);
      if (typeof member !== 'number' || !guard.accepts(member, frame, from)) return;
      this.#dependencies.identity.observeHeader(member, header);
      this.#dependencies.map.releases.record(member, header);
      if (header.diskStates) this.#dependencies.rollback.observe(member, header.diskStates);
      if (this.#dependencies.map.members[member]?.peerAddress !== from.address) {
        this.#dependencies.map.recordAddresses(member, { peerAddress: from.address });
      }
      if (header.epoch > this.#dependencies.map.epoch)
        this.#handlers?.topology.observeEpoch(member, header.epoch);
      this.#dependencies.replica.hybridClock.observe(header.time);
      this.#dependencies.map.time.observe(header.clusterMs ?? 0);
      let hasUnrelayedReply = false;
      while (r.left > 0) {
        if (!isDetached && !isBatchAt(frame, r.at)) {
          // Keys and values are views of the frame, and may have to wait for the disk.
          r.detachViews();
          isDetached = true;
        }
        const message = readMessage(r);
        if (this.#linkProbes.handle(member, message)) continue;
        if (!hasUnrelayedReply && this.#isUnrelayedReply(message, member)) {
          this.#recordReply(member);
          hasUnrelayedReply = true;
        }
        this.#handleMessage(member, header, message);
        if (message.kind === 'gossip') this.counters.gossipBytesReceived += frame.length;
      }
    } catch (error) {
      this.counters.framesRefused += 1;
      this.#dependencies.log.warn('frame refused', {
        ...this.#senders.nameOf(from),
        why: messageOf(error),
      });
    }
  }

  onLost(peer: Address, fault?: LinkFault): void {
    const { map, clock } = this.#dependencies;
    this.#handlers?.addressGuard.recordFailure(peer);
    const member = map.memberAt(peer);
    if (member === undefined) return;
    if (fault !== undefined) map.recordLinkFault(peer, fault);
    // On a stalled link, every TLS handshake may fail while the old gossip connection works.
    if (!map.isStalled(member)) map.gossip.detector.recordDisconnect(member, clock.monotonicMs());
    this.#giveUpRequestsTo(member);
    this.onHangUp(peer);
  }

  /** A revocation may have been lost with the connection, or with the process of the member. */
  onHangUp(peer: Address): void {
    const member = this.#dependencies.map.memberAt(peer);
    if (member === undefined) return;
    for (const holder of this.#handlers?.leaseholders ?? []) holder.endLeasesFrom(member);
  }

  #giveUpRequestsTo(member: MemberIndex): void {
    this.#relays.bypass(member);
    this.#farLinks.reset(member);
    for (const { id } of this.#pendingRequests.list()) this.#settle(id, member, LOST);
  }

  #handleMessage(member: MemberIndex, header: FrameHeader, message: Message): void {
    const { requestId } = message;
    if (message.kind === 'reply') this.#handleReply(member, requestId, message.reply);
    else if (message.kind === 'gossip') this.#handleGossip(member, header, message);
    else this.#handleRequest(member, header, message);
  }

  #handleReply(member: MemberIndex, requestId: number, reply: Reply): void {
    if (this.#dependencies.map.isFar(member)) {
      this.#farLinks.acknowledge(member, requestId);
      const transit = this.#pendingRequests.find(requestId)?.transit;
      if (transit !== undefined) transit.isAnswered = true;
    }
    this.#settle(requestId, member, reply);
  }

  #handleRequest(
    member: MemberIndex,
    { sender, epoch }: FrameHeader,
    message: Extract<Message, { request: unknown }>,
  ): void {
    const { map } = this.#dependencies;
    const { request, requestId } = message;
    if (message.kind === 'relay' && !map.isOutdated(member, epoch)) {
      if (!isForOtherKeyspace(map, request, epoch)) this.#relay(message, sender);
    }
    const isWrite = 'sentMs' in request;
    const arrival = isWrite ? this.#lateWrites.judge(request) : undefined;
    const lateMs = arrival?.lateMs ?? 0;
    // The reply to a relayed request goes to the original requester, not to the delegate.
    const requester = message.kind === 'relayed' ? map.memberNumbered(message.requester) : member;
    const refused =
      checkTopology(map, member, request, epoch) ??
      arrival?.refusal ??
      checkLinearizable(map, requester, request);
    if (isWrite && !this.#deduplicator.isFirst(sender, requestId)) return;
    if (requester === undefined || requester === map.self || map.isLost(requester)) return;
    const isQueued = map.isFar(requester) && !bypassesQueue(request);
    const priority = isQueued ? priorityOf(request) : undefined;
    const reply = (response: Reply) => this.#reply(requester, requestId, response, priority);
    const from = message.kind === 'relayed' ? message.requester : sender;
    if (refused === undefined) this.#handlers?.responder.respond(request, reply, lateMs, from);
    else reply(refused);
  }

  /** Relays a request to members that are nearer to this node than to the requester. */
  #relay({ requestId, targets, request }: Relay, requester: number): void {
    const { map } = this.#dependencies;
    this.#message.clear();
    writeMessage(this.#message, { kind: 'relayed', requestId, requester, request });
    for (const target of targets) {
      const member = map.memberNumbered(target);
      if (member === undefined || member === map.self || !map.isAlive(member)) continue;
      if (this.#message.length <= MESSAGE_BYTES_MAX) this.#enqueue(member);
    }
  }

  /**
   * Whether the message proves that this node's own messages reach the member. The reply to a
   * relayed request does not, because the request went through the delegate.
   */
  #isUnrelayedReply({ kind, requestId }: Message, member: MemberIndex): boolean {
    return kind === 'reply' && !this.#pendingRequests.isRelayed(requestId, member);
  }

  /** Clears a member of suspicion. This requires a reply, which shows that both directions work. */
  #recordReply(member: MemberIndex): void {
    const { map, clock } = this.#dependencies;
    map.gossip.detector.recordResponse(member, clock.monotonicMs());
    this.#silentPeers.recordResponse(member, 'data');
  }

  #handleGossip(
    member: MemberIndex,
    { clusterMs = 0 }: FrameHeader,
    { gossip: message, requestId: exchange }: Extract<Message, { kind: 'gossip' }>,
  ): void {
    const { map } = this.#dependencies;
    const machine = map.machineOf(member);
    const askedMs = message.kind === 'answer' ? map.gossip.startOf(member, exchange) : undefined;
    if (askedMs !== undefined) map.time.recordAnswer(machine, { askedMs, clusterMs });
    if (message.kind !== 'closing' && message.sentMs !== undefined) {
      map.time.recordReading(machine, message.sentMs);
    }
    if (message.kind === 'digest') {
      map.fingerprints.recordDigest(member, message.stamps);
    } else {
      map.time.synchronizeByClocks();
      this.#silentPeers.recordResponse(member, 'gossip');
      map.linkFaults.delete(member);
    }
    this.#handlers?.gossip.receive(member, exchange, message);
  }

  /** With a `priority`, the reply passes the queue for another data center. */
  #reply(member: MemberIndex, requestId: number, reply: Reply, priority?: Priority): void {
    this.#message.clear();
    writeMessage(this.#message, { kind: 'reply', requestId, reply });
    const { length } = this.#message;
    if (length > MESSAGE_BYTES_MAX) this.#reply(member, requestId, refuseTooLarge(length));
    else if (priority === undefined) this.#enqueue(member);
    else this.#farLinks.sendReply(member, this.#message.copy(), priority);
  }

  /** Adds `#message` to the frame for `member`. */
  #enqueue(member: MemberIndex): void {
    const outbox = (this.#outboxes[member] ??= new Outbox(this.#sender, this.#dependencies.map));
    if (this.#addressed.isEmpty) this.#flushAtTickEnd();
    if (outbox.isEmpty) this.#addressed.add(member);
    outbox.add(this.#message);
    if (outbox.isFull) this.#flush(member);
  }

  #flush(member: MemberIndex): void {
    const outbox = this.#outboxes[member];
    if (outbox === undefined || outbox.isEmpty) return;
    this.#sendFrame(member, this.#takeFrame(outbox, member));
  }

  #takeFrame(outbox: Outbox, receiver: MemberIndex): Buffer {
    const { replica, rollback } = this.#dependencies;
    return outbox.take(replica.time, rollback.statesFor(receiver));
  }

  #sendFrame(member: MemberIndex, frame: Buffer): void {
    const address = this.#dependencies.map.members[member]?.peerAddress;
    if (address === undefined) return;
    this.counters.framesSent += 1;
    this.#endpoint?.send(address, frame);
  }

  #settle(id: number, member: MemberIndex, response: PeerResponse): void {
    const call = this.#pendingRequests.settle(id, member);
    if (call === undefined) return;
    if (response.kind === 'lost') this.counters.requestsLost += 1;
    call.onResponse(member, response);
  }

  #settleSoon(id: number, member: MemberIndex, response: PeerResponse): void {
    queueMicrotask(() => this.#settle(id, member, response));
  }

  #reportAllLost(id: number, members: readonly MemberIndex[]): void {
    for (const member of members) this.#settle(id, member, LOST);
  }

  #sweepSoon(): void {
    if (!this.#isSweeping) this.#scheduleSweep();
  }

  #scheduleSweep(): void {
    this.#isSweeping = true;
    const { clock } = this.#dependencies;
    const fromMs = clock.monotonicMs();
    clock.after(SWEEP_INTERVAL_MS, () => {
      this.#isSweeping = false;
      if (clock.monotonicMs() - fromMs > OWN_STALL_MS) this.#stalls.add(clock.monotonicMs());
      this.#sweep();
      if (this.#pendingRequests.size > 0) this.#sweepSoon();
    });
  }

  #sweep(): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    const pending = this.#pendingRequests.listWithDeadline();
    if (this.#farLinks.isUsed) {
      // The relays of a delegate that is down find another before its queue is dropped.
      this.#relays.sweep(pending, nowMs);
      this.#farLinks.sweep(nowMs);
    }
    for (const open of pending) {
      if (open.call.endsOnSilence) this.#watch(open, nowMs);
      if (nowMs - open.sentMs >= LATE_REQUEST_MS) this.#hastenProbes(open, nowMs);
      if (open.slowMs <= nowMs) {
        open.slowMs = Number.POSITIVE_INFINITY;
        open.call.onSlow?.();
      }
      if (this.#farLinks.extendsDeadline(open, nowMs) || open.deadlineMs > nowMs) continue;
      this.#reportTimeouts(open, nowMs);
      this.#reportAllLost(open.id, open.members);
    }
  }

  #hastenProbes(open: PendingRequest, nowMs: number): void {
    // Such a request may wait in a queue. Its link reports a member that acknowledges nothing.
    if (open.transit !== undefined && open.transit.priority !== 'urgent') return;
    for (const member of open.members) {
      if (!isWaitingFor(open, member)) continue;
      const carrier = open.relay?.delegate ?? member;
      const isUnderWay = open.transit !== undefined && open.transit.uncrossed.size > 0;
      if (isUnderWay && this.#farLinks.isWorkingOff(carrier, nowMs, nowMs)) continue;
      this.#linkProbes.hasten(member);
    }
  }

  /** Probes the member of a late request, and ends the request if the member is down or silent. */
  #watch({ call, id, members, sentMs }: PendingRequest, nowMs: number): void {
    const { map } = this.#dependencies;
    const member = members[0] as MemberIndex;
    const isUsual = call.budgetMs >= USUAL_BUDGET_MS.min && call.budgetMs <= USUAL_BUDGET_MS.max;
    const isPatient = !isUsual || !this.#isEasilyReplaced(member);
    const wait = { sentMs, stalls: this.#stalls, isPatient };
    const unansweredMs = map.gossip.detector.recordWait(member, wait, nowMs);
    const dueMs = UNANSWERED_MS + (map.gossip.detector.answerMs(member) ?? 0);
    if (unansweredMs >= dueMs && isUsual) call.onUnanswered?.();
    const isDown = !map.isAlive(member) && nowMs - sentMs >= FAREWELL_MS;
    if (isDown || map.isSilent(member)) this.#reportAllLost(id, members);
    else if (unansweredMs >= PROBE_MS && nowMs - (this.#probedMs[member] ?? 0) >= PROBE_MS) {
      this.#probedMs[member] = nowMs;
      // Every reply counts as a response, so the probe need not be a pending request.
      const requestId = this.#pendingRequests.nextId();
      this.#message.clear();
      writeMessage(this.#message, { kind: 'request', requestId, request: { kind: 'read-clock' } });
      this.#enqueue(member);
    }
  }

  /** Whether the member is nearby, and the other members all respond and can elect a leader. */
  #isEasilyReplaced(member: MemberIndex): boolean {
    const { map } = this.#dependencies;
    if (map.isFar(member)) return false;
    const isAvailable = (each: MemberIndex) => map.isAlive(each) && !map.isSilent(each);
    return (
      map.present.length > 2 && map.present.every((each) => each === member || isAvailable(each))
    );
  }

  /** Reports to the failure detector the members that let a request time out. */
  #reportTimeouts(open: PendingRequest, nowMs: number): void {
    const { detector } = this.#dependencies.map.gossip;
    const { sentMs } = open;
    const recipients = open.relay === undefined ? open.members : [open.relay.delegate];
    for (const member of recipients) {
      if (!isWaitingFor(open, member)) continue;
      detector.recordTimeout(member, sentMs, nowMs);
      this.#silentPeers.recordSent(member, 'data', sentMs);
    }
  }
}

const BATCHES: ReadonlySet<Request['kind']> = new Set([
  'store-many',
  'compare-many',
  'coordinate-many',
  'read-many',
  'store-hints',
]);

const LOST: PeerResponse = { kind: 'lost', wasSent: true };
const LOST_UNSENT: PeerResponse = { kind: 'lost', wasSent: false };
