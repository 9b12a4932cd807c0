// Passes each request that replication serves for other nodes to the component that answers it.

import { KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { carriedBytesOf } from '../admission/admission.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import { LATE_WRITE_CAUSE, LATE_WRITE_REFUSAL } from '../protocol/late-write.ts';
import { isLeaseRequest } from '../protocol/messages/lease-messages.ts';
import type {
  CompareRequest,
  RemoteWriteOutcome,
  ReplicationRequest,
  Reply,
  Request,
} from '../protocol/messages/messages.ts';
import { refusal } from '../protocol/messages/refusals.ts';
import type { GetOutcome, LocalRequests, WriteOutcome } from '../protocol/request.ts';
import { UNDECIDED_TRANSACTION, UNDECIDED_WRITE } from '../protocol/undecided.ts';
import { createPeerIssuer } from '../protocol/write-guard.ts';
import type { Coordinator } from './coordinator/coordinator.ts';
import { CopyResponder, watermarksIn } from './copy-responder.ts';
import { BatchResponder } from './fast-path/batch-responder.ts';
import { coordinateMany } from './fast-path/forward-responder.ts';
import { compareVersions, handleRemoteReads } from './fast-path/reads/read-responder.ts';
import { storeHints } from './fast-path/store-hints.ts';
import type { Leases } from './leases/leases.ts';
import type { Comparison } from './repair/comparison.ts';
import { HintOffers } from './repair/hint-offers.ts';
import { readObjects } from './repair/link-copies.ts';
import type { LinkTurns } from './repair/link-turns.ts';
import type { ReplicationContext } from './replica/context.ts';
import type { FullDiskNotice } from './replica/full-disk-notice.ts';
import { readStringPages } from './strings/page-responder.ts';
import type { PurgeMember } from './tombstone-gc/purge-member.ts';
import type { TableSender } from './transfer/table-sender.ts';

const TOPOLOGY_CHANGED = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'the topology changed while the request was waiting',
  'Send it again.',
);

export interface ResponderServices {
  readonly coordinator: Coordinator;
  /** Handles fast-path requests forwarded by other nodes. */
  readonly forwarded: LocalRequests;
  readonly leases: Leases;
  readonly comparison: Comparison;
  readonly turns: LinkTurns;
  readonly tables: TableSender;
  readonly purges: PurgeMember;
  readonly fullDisk: FullDiskNotice;
}

export class ReplicationResponder {
  readonly #context: ReplicationContext;
  readonly #services: ResponderServices;
  readonly #copies: CopyResponder;
  readonly #batches: BatchResponder;
  readonly #offers: HintOffers;

  constructor(context: ReplicationContext, services: ResponderServices) {
    this.#context = context;
    this.#services = services;
    const copies = new CopyResponder(context, services.coordinator, services.fullDisk);
    this.#copies = copies;
    this.#offers = new HintOffers(context);
    this.#batches = new BatchResponder(context, (request, sender) => copies.store(request, sender));
  }

  /** See Replication.respond(). */
  respond(request: ReplicationRequest, lateMs: number, senderNode: number): MaybePromise<Reply> {
    const applying = this.#whenApplied(request, senderNode);
    if (applying === undefined) return this.#respond(request, lateMs, senderNode);
    return applying.then(() => this.#respond(request, lateMs, senderNode));
  }

  /**
   * Makes a read wait for the entries that may be acknowledged but are not in the copies yet
   * (key-marks.ts). Restores and rebuilds begin with the digests. Batches test each of their keys.
   */
  #whenApplied(request: ReplicationRequest, senderNode: number): Promise<void> | undefined {
    const { replica, view } = this.#context;
    switch (request.kind) {
      case 'read-version':
      case 'read-object':
      case 'read-tentative':
        return replica.marks.whenApplied(request, { sender: view.memberNumbered(senderNode) });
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

  #respond(request: ReplicationRequest, lateMs: number, senderNode: number): MaybePromise<Reply> {
    const { admission, stalls, view } = this.#context;
    const { comparison, coordinator, purges } = this.#services;
    switch (request.kind) {
      case 'store-copy':
        return this.#copies.store(request, view.memberNumbered(senderNode));
      case 'store-many':
        return this.#batches.storeMany(request, view.memberNumbered(senderNode));
      case 'compare-many':
        return compareVersions(this.#context, request);
      case 'store-hint':
        return this.#copies.storeHint(request);
      case 'read-many':
        return handleRemoteReads(this.#context, request);
      case 'store-hints':
        return stalls.run(request.items.length, () => storeHints(this.#context, request));
      case 'coordinate-many':
        return coordinateMany(this.#services.forwarded, this.#context, request);
      case 'compare-digests':
      case 'compare-range-buckets':
      case 'compare-ranges':
      case 'compare-changes':
      case 'read-sync-points':
        return admission.run('comparison', 0, () => comparison.respond(request));
      case 'read-version':
        return this.#copies.readVersion(request);
      case 'read-object':
      case 'read-tentative':
        return this.#copies.readObject(request);
      case 'read-objects':
        return readObjects(this.#context, request, async (at) => {
          return await this.respond({ ...at, kind: 'read-object' }, lateMs, senderNode);
        });
      case 'offer-hints':
        return this.#offers.respond(request, view.memberNumbered(senderNode) ?? view.self);
      case 'request-turn':
        return this.#services.turns.respond(request);
      case 'read-string-pages':
        return readStringPages(this.#context, request);
      case 'coordinate-get':
      case 'coordinate-ranges':
        return admission.run('read', 0, () => {
          return thenOrNow(coordinator.getForwarded(request), gotReply);
        });
      case 'coordinate-write':
        return admission.run('write', carriedBytesOf(request), () => this.#write(request, lateMs));
      case 'open-purge':
        return purges.open(request);
      case 'raise-watermarks':
        return purges.raise(request);
      case 'take-baseline':
      case 'list-changes':
      case 'digest-keys':
        return comparison.baselines.respond(request);
      case 'read-watermarks':
        return watermarksIn(this.#context, request);
      default:
        if (isLeaseRequest(request)) return this.#services.leases.respond(request, senderNode);
        return this.#services.tables.respond(request, senderNode);
    }
  }

  #write(request: Extract<Request, { kind: 'coordinate-write' }>, lateMs: number) {
    const issuer = createPeerIssuer(this.#context.clock.monotonicMs() - lateMs, request.cutoff);
    const write = { ...request, issuer };
    const writing = this.#services.coordinator.writeForwarded(write, lateMs);
    return thenOrNow(writing, wroteReply);
  }
}

function gotReply(outcome: GetOutcome | undefined): Reply {
  return outcome === undefined ? notPrimaryReply() : { kind: 'got', outcome };
}

function wroteReply(outcome: WriteOutcome | undefined): Reply {
  const why = outcome?.kind === 'not-applied' ? outcome.why : undefined;
  if (why === UNDECIDED_WRITE) return refusal(UNDECIDED_TRANSACTION);
  if (why === LATE_WRITE_CAUSE) return LATE_WRITE_REFUSAL;
  return outcome === undefined
    ? notPrimaryReply()
    : { kind: 'wrote', outcome: withFixedReceipt(outcome) };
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
