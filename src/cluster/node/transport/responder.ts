// Handles requests from other nodes. An error is turned into a `refused` reply with its reason, so
// the sender always gets a reply.

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { countLocalKeys } from '../../../dynamo/local-data/local-keys.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type {
  ConsensusReply,
  ConsensusRequest,
} from '../../../dynamo/protocol/messages/consensus-messages.ts';
import {
  type FeedRequest,
  isFeedRequest,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import type {
  PickKeyRequest,
  ScanKeysRequest,
} from '../../../dynamo/protocol/messages/listing-messages.ts';
import type { VoteRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type {
  CountRequest,
  FinishWritesRequest,
  Reply,
  Request,
  ReservationRequest,
  TopologyRequest,
} from '../../../dynamo/protocol/messages/messages.ts';
import { refuseAfterFailure } from '../../../dynamo/protocol/messages/refusals.ts';
import { isSnapshotRequest } from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { UsageRequest } from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Replication } from '../../../dynamo/replication/replication.ts';
import type { ReplicatedLog } from '../../../log/leader/replicated-log.ts';
import type { FlushMember } from '../../keyspace/flush/flush-keyspace.ts';
import { whenCountable } from '../../keyspace/listing/key-counts.ts';
import { pickLocalKey } from '../../keyspace/listing/random-key.ts';
import { scanReplica } from '../../keyspace/listing/replica-scan.ts';
import type { SavedCursors } from '../../keyspace/listing/saved-cursors.ts';
import { restoreMany } from '../../keyspace/restore/restore-batches.ts';
import { listCopies } from '../../keyspace/slot-reads/local-copies.ts';
import type { SnapshotMember } from '../../keyspace/snapshot/snapshot-member.ts';

/** The components of this node that serve requests from other nodes. */
export interface Services {
  readonly replication: Replication;
  readonly log: ReplicatedLog;
  readonly flushes: FlushMember;
  readonly snapshots: SnapshotMember;
  readonly cursors: SavedCursors;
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

  constructor(context: ReplicationContext, services: Services) {
    this.#context = context;
    this.#services = services;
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
      return this.#respond(request, lateMs, senderNode);
    } catch (error) {
      return refuseAfterFailure(error, this.#context.log);
    }
  }

  #respond(request: Request, lateMs: number, senderNode: number): MaybePromise<Reply> {
    const { admission, view } = this.#context;
    const { flushes, log, replication, topologies, voter } = this.#services;
    switch (request.kind) {
      case 'restore-many':
        return restoreMany(this.#context, replication.fastPath.forwarded, request);
      case 'scan-keys':
        return this.#scanKeys(request, view.memberNumbered(senderNode));
      case 'count-keys':
        return this.#countKeys(request, view.memberNumbered(senderNode));
      case 'pick-key':
        return admission.run('scan', 0, () => this.#pickKey(request));
      case 'save-cursor':
      case 'read-cursor':
        return this.#services.cursors.respond(request);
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
      default:
        if (isFeedRequest(request)) return this.#services.feed.respond(request, senderNode);
        if (isSnapshotRequest(request)) return this.#services.snapshots.respond(request);
        return replication.respond(request, lateMs, senderNode);
    }
  }

  #voteForLeader(
    request: VoteRequest,
    lateMs: number,
    candidate: MemberIndex,
  ): MaybePromise<Reply> {
    const reported = this.#context.intents.reportTo(candidate, request.keyspace);
    return thenOrNow(reported, () => this.#services.log.respond(request, candidate, lateMs));
  }

  async #vote(request: ConsensusRequest): Promise<Reply> {
    const { contacts, view } = this.#context;
    await contacts.whenHeard(Array.from({ length: view.memberCount }, (_, member) => member));
    return await this.#services.voter.handleRequest(request);
  }

  /** Waits for entries that may be acknowledged but are not in the copies yet (key-marks.ts). */
  #scanKeys(request: ScanKeysRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { admission, replica } = this.#context;
    const list = () => admission.run('scan', 0, () => scanReplica(this.#context, request));
    return replica.marks.whenListable(request, { sender })?.then(list) ?? list();
  }

  async #countKeys(request: CountRequest, sender: MemberIndex | undefined): Promise<Reply> {
    const { keyspace } = request;
    const slots = SlotSet.ofBits(request.slots);
    await whenCountable(this.#context, { keyspace, sender, slots });
    return await this.#context.admission.run('scan', 0, () => {
      return { kind: 'count', count: countLocalKeys(this.#context, keyspace, slots) } as const;
    });
  }

  async #pickKey({ keyspace, slots }: PickKeyRequest): Promise<Reply> {
    const key = await pickLocalKey(this.#context, keyspace, SlotSet.ofBits(slots));
    return { kind: 'picked-key', key };
  }
}

function serverReply(response: Buffer): Reply {
  return { kind: 'server-says', response };
}
