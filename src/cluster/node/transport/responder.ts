// Handles requests from other nodes. An error is turned into a `refused` reply with its reason, so
// the sender always gets a reply.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { Log } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import {
  decodeObject,
  encodeObject,
  readVersion,
} from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  LATE_WRITE_CAUSE,
  LATE_WRITE_REFUSAL,
  lateWriteCodeIn,
} from '../../../dynamo/protocol/late-write.ts';
import type {
  ConsensusReply,
  ConsensusRequest,
} from '../../../dynamo/protocol/messages/consensus-messages.ts';
import {
  type FeedRequest,
  isFeedRequest,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { isLeaseRequest } from '../../../dynamo/protocol/messages/lease-messages.ts';
import type {
  PickKeyRequest,
  ScanKeysRequest,
} from '../../../dynamo/protocol/messages/listing-messages.ts';
import type { VoteRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type {
  CompareRequest,
  CountRequest,
  FinishWritesRequest,
  HintRequest,
  RemoteWriteOutcome,
  Reply,
  Request,
  ReservationRequest,
  StoreRequest,
  TopologyRequest,
  VersionReply,
  Watermarks,
  WatermarksRequest,
} from '../../../dynamo/protocol/messages/messages.ts';
import { isTransferRequest } from '../../../dynamo/protocol/messages/transfer-messages.ts';
import type { UsageRequest } from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { GetOutcome, WriteOutcome } from '../../../dynamo/protocol/request.ts';
import { UNDECIDED_TRANSACTION, UNDECIDED_WRITE } from '../../../dynamo/protocol/undecided.ts';
import { peerWith } from '../../../dynamo/protocol/write-guard.ts';
import type { Coordinator } from '../../../dynamo/replication/coordinator/coordinator.ts';
import { BatchResponder } from '../../../dynamo/replication/fast-path/batch-responder.ts';
import {
  coordinateMany,
  type LocalRequests,
} from '../../../dynamo/replication/fast-path/forward-responder.ts';
import {
  compareVersions,
  handleRemoteReads,
  readVersionBytes,
} from '../../../dynamo/replication/fast-path/reads/read-responder.ts';
import { storeHints } from '../../../dynamo/replication/fast-path/store-hints.ts';
import type { Leases } from '../../../dynamo/replication/leases/leases.ts';
import { carriedBytesOf } from '../../../dynamo/replication/load/admission.ts';
import { isFallbackWithPrimaries } from '../../../dynamo/replication/quorum/located-key.ts';
import { combineVerdicts, judgePut } from '../../../dynamo/replication/register/put-rules.ts';
import type { Comparison } from '../../../dynamo/replication/repair/comparison.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { countLocalKeys } from '../../../dynamo/replication/replica/local-keys.ts';
import type { MergeResult } from '../../../dynamo/replication/replica/replica.ts';
import { readStringPages } from '../../../dynamo/replication/strings/page-responder.ts';
import type { PurgeMember } from '../../../dynamo/replication/tombstone-gc/purge-member.ts';
import type { TableSender } from '../../../dynamo/replication/transfer/table-sender.ts';
import type { ReplicatedLog } from '../../../log/leader/replicated-log.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { FlushMember } from '../../keyspace/flush/flush-keyspace.ts';
import { pickLocalKey } from '../../keyspace/listing/random-key.ts';
import { scanReplica } from '../../keyspace/listing/replica-scan.ts';
import type { SavedCursors } from '../../keyspace/listing/saved-cursors.ts';
import { restoreMany } from '../../keyspace/restore/restore-batches.ts';
import { listCopies } from '../../keyspace/slot-reads/local-copies.ts';
import type { SnapshotMember } from '../../keyspace/snapshot/snapshot-member.ts';
import type { FullDiskNotice } from './full-disk-notice.ts';

const TOPOLOGY_CHANGED = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'the topology changed while the request was waiting',
  'Send it again.',
);

/** The components of this node that serve requests from other nodes. */
export interface Services {
  readonly coordinator: Coordinator;
  /** Handles fast-path requests forwarded by other nodes. */
  readonly forwarded: LocalRequests;
  readonly log: ReplicatedLog;
  readonly leases: Leases;
  readonly comparison: Comparison;
  readonly tables: TableSender;
  readonly purges: PurgeMember;
  readonly flushes: FlushMember;
  readonly snapshots: SnapshotMember;
  readonly cursors: SavedCursors;
  readonly fullDisk: FullDiskNotice;
  readonly feed: { respond(request: FeedRequest, senderNode: number): Promise<Reply> };
  readonly voter: ConsensusVoter;
  readonly topologies: Topologies;
  readonly reservations: { respond(request: ReservationRequest): Reply; backlog(): Reply };
  readonly limits: { respond(request: UsageRequest, senderNode: number): Reply };
  readonly servers: { respond(call: Buffer): MaybePromise<Buffer> };
}

/** Votes on topology decisions (consensus/acceptor.ts). */
export interface ConsensusVoter {
  handleRequest(request: ConsensusRequest): Promise<ConsensusReply>;
}

/** This node's topology state (node/control/decisions/topology-learner.ts). */
export interface Topologies {
  respond(request: TopologyRequest | FinishWritesRequest): MaybePromise<Reply>;
}

export class Responder {
  readonly #context: ReplicationContext;
  readonly #services: Services;
  readonly #batches: BatchResponder;

  constructor(context: ReplicationContext, services: Services) {
    this.#context = context;
    this.#services = services;
    this.#batches = new BatchResponder(context, (request, sender) => this.#store(request, sender));
  }

  tick(): void {
    this.#services.fullDisk.check();
  }

  /**
   * Calls `reply` exactly once, synchronously if the request needs neither disk nor peers. Never
   * throws. The buffers of `request` must not change until `reply` is called. `lateMs` is how long
   * the client has already waited. `senderNode` is the number of the requesting node.
   */
  respond(request: Request, reply: (reply: Reply) => void, lateMs = 0, senderNode = 0): void {
    const found = this.#tryRespond(request, lateMs, senderNode);
    if (found instanceof Promise)
      found.then(reply, (error) => reply(refuseAfterFailure(error, this.#context.log)));
    else reply(found);
  }

  #tryRespond(request: Request, lateMs: number, senderNode: number): MaybePromise<Reply> {
    try {
      const applying = this.#whenApplied(request, senderNode);
      if (applying === undefined) return this.#respond(request, lateMs, senderNode);
      return applying.then(() => this.#respond(request, lateMs, senderNode));
    } catch (error) {
      return refuseAfterFailure(error, this.#context.log);
    }
  }

  /**
   * Makes a read wait for the entries that may be acknowledged but are not in the copies yet
   * (key-marks.ts). Restores and rebuilds begin with the digests. Batches test each of their keys.
   */
  #whenApplied(request: Request, senderNode: number): Promise<void> | undefined {
    const { replica, view } = this.#context;
    switch (request.kind) {
      case 'read-version':
      case 'read-object':
      case 'read-tentative':
        return replica.marks.whenApplied(request, { sender: view.memberNumbered(senderNode) });
      case 'scan-keys':
        return replica.marks.whenListable(request, { sender: view.memberNumbered(senderNode) });
      case 'count-keys':
        return replica.marks.whenAllApplied(request.keyspace, {
          sender: view.memberNumbered(senderNode),
        });
      case 'compare-digests':
        return this.#whenComparable(request, view.memberNumbered(senderNode));
      default:
        return undefined;
    }
  }

  /** Waits for the keyspace's marks to be applied. Rejects if the topology changes meanwhile. */
  #whenComparable({ from, keyspace }: CompareRequest, sender: MemberIndex | undefined) {
    const { replica, view } = this.#context;
    const { epoch } = view;
    // A restore or export has this node compared with itself, and needs every acknowledged write.
    const mayMissIntents = from !== view.nodeNumber(view.self);
    const options = { sender, mayMissIntents, includesDropped: true };
    return replica.marks.whenAllApplied(keyspace, options)?.then(() => {
      if (view.epoch !== epoch) throw TOPOLOGY_CHANGED;
    });
  }

  #respond(request: Request, lateMs: number, senderNode: number): MaybePromise<Reply> {
    const { admission, stalls, view } = this.#context;
    const { comparison, coordinator, flushes, log, purges, topologies, voter } = this.#services;
    switch (request.kind) {
      case 'store-copy':
        return this.#store(request, view.memberNumbered(senderNode));
      case 'store-many':
        return this.#batches.storeMany(request, view.memberNumbered(senderNode));
      case 'compare-many':
        return compareVersions(this.#context, request);
      case 'store-hint':
        return this.#storeHint(request);
      case 'read-many':
        return handleRemoteReads(this.#context, request);
      case 'store-hints':
        return stalls.run(request.items.length, () => storeHints(this.#context, request));
      case 'coordinate-many':
        return coordinateMany(this.#services.forwarded, admission, request, this.#context.view);
      case 'restore-many':
        return restoreMany(this.#context, this.#services.forwarded, request);
      case 'compare-digests':
      case 'compare-range-buckets':
      case 'compare-ranges':
      case 'compare-changes':
      case 'read-sync-points':
        return admission.run('comparison', 0, () => comparison.respond(request));
      case 'read-version':
        return this.#readVersion(request);
      case 'read-object':
      case 'read-tentative':
        return this.#readObject(request);
      case 'read-string-pages':
        return readStringPages(this.#context, request);
      case 'coordinate-get':
      case 'coordinate-ranges':
        return admission.run('read', 0, () => {
          return thenOrNow(coordinator.getForwarded(request), gotReply);
        });
      case 'coordinate-write':
        return admission.run('write', carriedBytesOf(request), () => this.#write(request, lateMs));
      case 'scan-keys':
        return admission.run('scan', 0, () => this.#list(request));
      case 'pick-key':
        return admission.run('scan', 0, () => this.#pickKey(request));
      case 'save-cursor':
      case 'read-cursor':
        return this.#services.cursors.respond(request);
      case 'open-purge':
        return purges.open(request);
      case 'raise-watermarks':
        return purges.raise(request);
      case 'take-baseline':
      case 'list-changes':
      case 'digest-keys':
        return comparison.baselines.respond(request);
      case 'begin-flush':
        return flushes.begin(request);
      case 'flush':
        return flushes.flush(request, log).finally(() => log.endFlush(request.keyspace));
      case 'log-vote':
        return this.#voteForLeader(request, lateMs, view.memberNumbered(senderNode) ?? view.self);
      case 'log-append':
      case 'log-check':
      case 'log-execute':
      case 'log-inspect':
      case 'log-nominate':
      case 'log-progress':
      case 'log-renew':
      case 'log-results':
      case 'log-state':
      case 'log-fence':
        return log.respond(request, view.memberNumbered(senderNode) ?? view.self, lateMs);
      case 'prepare':
      case 'accept':
        return this.#vote(request);
      case 'read-birth':
        return voter.handleRequest(request);
      case 'read-watermarks':
        return watermarksIn(this.#context, request);
      case 'copy-slots':
        return admission.run('comparison', 0, () => listCopies(this.#context, request));
      case 'exchange-topology':
      case 'finish-writes':
        return topologies.respond(request);
      case 'exchange-usage':
        return this.#services.limits.respond(request, senderNode);
      case 'reserve-stop':
        return this.#services.reservations.respond(request);
      case 'read-backlog':
        return this.#services.reservations.backlog();
      case 'ask-server':
        return thenOrNow(this.#services.servers.respond(request.call), serverReply);
      case 'read-clock':
        return { kind: 'clock', ms: Math.floor(this.#context.peers.clockMs()) };
      case 'count-keys':
        return admission.run('scan', 0, () => this.#countKeys(request));
      default:
        if (isLeaseRequest(request)) return this.#services.leases.respond(request, senderNode);
        if (isTransferRequest(request)) return this.#services.tables.respond(request, senderNode);
        if (isFeedRequest(request)) return this.#services.feed.respond(request, senderNode);
        return this.#services.snapshots.respond(request);
    }
  }

  #write(request: Extract<Request, { kind: 'coordinate-write' }>, lateMs: number) {
    const write = { ...request, issuer: peerWith(request.cutoff) };
    const writing = this.#services.coordinator.writeForwarded(write, lateMs);
    return thenOrNow(writing, (outcome) => wroteReply(outcome, this.#context.view));
  }

  #voteForLeader(
    request: VoteRequest,
    lateMs: number,
    candidate: MemberIndex,
  ): MaybePromise<Reply> {
    const reported = this.#context.intents.reportTo(candidate, request.keyspace);
    return thenOrNow(reported, () => this.#services.log.respond(request, candidate, lateMs));
  }

  #readVersion(at: KeyAt): MaybePromise<Reply> {
    return thenOrNow(readVersionBytes(this.#context, at), (found) => this.#versionReply(at, found));
  }

  #readObject(at: KeyAt & Pick<Request, 'kind'>): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    const reading = replica.read(view.keyspace(at.keyspace), at);
    const copy = at.kind === 'read-tentative' ? reading : replica.tentative.settle(at, reading);
    return thenOrNow(copy, (found) => {
      return objectReply(found, replica.objectOf(at, undefined));
    });
  }

  async #vote(request: ConsensusRequest): Promise<Reply> {
    const { contacts, view } = this.#context;
    await contacts.whenHeard(Array.from({ length: view.memberCount }, (_, member) => member));
    return await this.#services.voter.handleRequest(request);
  }

  async #list(request: ScanKeysRequest): Promise<Reply> {
    const isIncomplete = this.#context.replica.marks.isAnyDropped(request.keyspace);
    const listing = await scanReplica(this.#context, request);
    return isIncomplete ? { ...listing, isRebuilding: true } : listing;
  }

  async #pickKey({ keyspace, slots }: PickKeyRequest): Promise<Reply> {
    const key = await pickLocalKey(this.#context, keyspace, SlotSet.ofBits(slots));
    return { kind: 'picked-key', key };
  }

  #countKeys({ keyspace, slots }: CountRequest): Reply {
    return { kind: 'count', count: countLocalKeys(this.#context, keyspace, SlotSet.ofBits(slots)) };
  }

  #versionReply(at: KeyAt, found: Buffer | undefined): Reply {
    const { rebuild, replica, view } = this.#context;
    const version = versionOf(found, replica.objectOf(at, undefined));
    const isIncomplete = rebuild.isRebuilding(at) || replica.marks.isDropped(at, version?.context);
    const reply: VersionReply = replica.expiryMarks.has(new KeySpan().of(at))
      ? { kind: 'version', version, hasExpiryMark: true }
      : { kind: 'version', version };
    const isOldCopy = found !== undefined && isFallbackWithPrimaries(view, at);
    if (isIncomplete || isOldCopy) return { ...reply, isRebuilding: true };
    return reply;
  }

  /**
   * The reply must report the logged writes that the coordinator has missed, so marks come first.
   */
  #store(request: StoreRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    // The leader that ends an intent may be waiting for this put, so the verdict covers the intent.
    const version = readVersion(new ByteReader(request.object));
    const passesIntents = replica.givesVerdicts(view.keyspace(request.keyspace), version);
    const intended = passesIntents ? replica.marks.findIntended(request) : undefined;
    const applying = replica.marks.whenApplied(request, { sender, isWrite: true, passesIntents });
    const store = () => this.#storeNow(request, sender);
    const storing = applying?.then(store) ?? store();
    if (intended === undefined) return storing;
    return thenOrNow(storing, (reply) => {
      if (reply.kind !== 'stored') return reply;
      const verdict = judgePut(version, decodeObject(intended));
      return { ...reply, verdict: combineVerdicts(reply.verdict, verdict) };
    });
  }

  #storeNow(request: StoreRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { rebuild, replica, view } = this.#context;
    const keyspace = view.keyspace(request.keyspace);
    // While a slot is filling, its current primaries are responsible for earlier writes.
    const isKnown =
      !rebuild.isRebuilding(request) ||
      view.isFilling(view.keyspace(request.keyspace), request.slot);
    const merge = () => this.#merge(keyspace, request, sender);
    if (isKnown && !replica.marks.isDropped(request)) return merge();
    // The reply reports which writes the coordinator was missing (register/put-rules.ts).
    return this.#services.coordinator.learn(keyspace, request).then(merge);
  }

  #merge(
    keyspace: Keyspace,
    request: StoreRequest,
    source: MemberIndex | undefined,
  ): MaybePromise<Reply> {
    const { replica, stalls } = this.#context;
    const { object } = request;
    const merging = stalls.run(object.length, () => {
      const use = this.#services.fullDisk.admitCopy(object.length);
      return replica.merge(keyspace, request, object, { use, source });
    });
    return this.#replyWhenStored(keyspace, merging);
  }

  #storeHint(request: HintRequest): MaybePromise<Reply> {
    const { replica, stalls, view } = this.#context;
    const keyspace = view.keyspace(request.keyspace);
    const { object, target } = request;
    const merge = () => replica.mergeFor(target, keyspace, request, object);
    return this.#replyWhenStored(keyspace, stalls.run(object.length, merge));
  }

  #replyWhenStored(keyspace: Keyspace, merging: MaybePromise<MergeResult>): MaybePromise<Reply> {
    return thenOrNow(merging, (merged) => {
      const { replica } = this.#context;
      const keep = () => replica.whenKept(keyspace, merged);
      const kept = replica.leases.whenRevoked()?.then(keep) ?? keep();
      const { context, verdict } = merged;
      return thenOrNow(kept, (): Reply => ({ kind: 'stored', context, verdict }));
    });
  }
}

export function watermarksIn(
  { rebuild, watermarks }: ReplicationContext,
  { keyspace, slots }: WatermarksRequest,
): Watermarks {
  const requestedSlots = SlotSet.ofBits(slots);
  const found = watermarks.slotWatermarksIn(keyspace, requestedSlots);
  const rebuilding = [...rebuild.slotsIn(keyspace).intersection(requestedSlots)];
  const whole = watermarks.keyspaceWatermarkOf(keyspace);
  return { kind: 'watermarks', whole, watermarks: found, rebuilding };
}

/** `absent` is the object that represents a missing key: see PurgeWatermarks.objectAt. */
export function objectReply(found: Buffer | undefined, absent: StoredObject): Reply {
  if (found !== undefined || absent === EMPTY_OBJECT) return { kind: 'object', object: found };
  return { kind: 'object', object: encodeObject(absent) };
}

function versionOf(found: Buffer | undefined, absent: StoredObject): ObjectVersion | undefined {
  if (found !== undefined) return readVersion(new ByteReader(found));
  return absent === EMPTY_OBJECT ? undefined : absent;
}

function serverReply(response: Buffer): Reply {
  return { kind: 'server-says', response };
}

function gotReply(outcome: GetOutcome | undefined): Reply {
  return outcome === undefined ? notPrimaryReply() : { kind: 'got', outcome };
}

function wroteReply(outcome: WriteOutcome | undefined, view: ClusterView): Reply {
  const why = outcome?.kind === 'not-applied' ? outcome.why : undefined;
  if (why === UNDECIDED_WRITE) return refusal(UNDECIDED_TRANSACTION);
  if (why === LATE_WRITE_CAUSE) return { ...LATE_WRITE_REFUSAL, code: lateWriteCodeIn(view) };
  return outcome === undefined
    ? notPrimaryReply()
    : { kind: 'wrote', outcome: withFixedReceipt(outcome) };
}

export function refusal(error: KvorumError): Reply {
  return { kind: 'refused', code: error.code, why: error.message, fix: error.fix };
}

/** Returns the reply for a request that has thrown. Unexpected errors are logged as bugs. */
export function refuseAfterFailure(error: unknown, log: Log): Reply {
  if (error instanceof KvorumError) return refusal(error);
  const stack = error instanceof Error ? error.stack : undefined;
  log.error('request of a peer failed', { why: messageOf(error), stack });
  const fix = 'Check the log of the node that reported this error.';
  return { kind: 'refused', code: 'IO_ERROR', why: messageOf(error), fix };
}

function withFixedReceipt(outcome: WriteOutcome): RemoteWriteOutcome {
  if (outcome.kind !== 'ok') return outcome;
  const { nodes, fallbacks, durability, epoch, token } = outcome.receipt;
  return { ...outcome, receipt: { nodes, fallbacks, durability, epoch, token } };
}

function notPrimaryReply(): Reply {
  const why = 'this node has just started, or is not a primary of the key in its topology';
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix: 'Retry the request.' };
}
