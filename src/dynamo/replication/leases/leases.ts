// Exchanges the messages of read leases (register/lease-rules.ts) for both roles of this node.
//
//   n1 ── request-lease ──► n2, n3    after a dozen confirmed reads in quick succession
//   n1 ── compare-digests ─► n2, n3   finds the slots that n1 has completely (catch-up.ts)
//   n1 ── request-lease ──► n2, n3    renews, as long as reads arrive
//   n1 ── release-lease ──► n2, n3    when they stop, or after `revoke-lease`

import { assert } from '../../../base/assert.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { GroupId } from '../../protocol/group-id.ts';
import type {
  GrantRequest,
  LeaseReply,
  LeaseRequest,
} from '../../protocol/messages/lease-messages.ts';
import type { Comparison } from '../repair/comparison.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { GroupLease } from '../replica/leases/group-lease.ts';
import { Grantor } from './grantor.ts';
import { Leaseholder } from './leaseholder.ts';

export interface LeaseDependencies {
  readonly comparison: Comparison;
  /** Whether some members may have flushed the keyspace, and others not yet. */
  isFlushing(keyspace: KeyspaceNumber): boolean;
}

const ENDED: LeaseReply = { kind: 'lease-ended' };
const REFUSED: LeaseReply = { kind: 'lease-decided', isGranted: false };

export class Leases {
  readonly #context: ReplicationContext;
  readonly #dependencies: LeaseDependencies;
  readonly #leaseholder: Leaseholder;
  readonly #grantor: Grantor;
  #isClosed = false;

  constructor(context: ReplicationContext, dependencies: LeaseDependencies) {
    this.#context = context;
    this.#dependencies = dependencies;
    const isReady = (group: GroupLease) => this.#isReady(group);
    this.#leaseholder = new Leaseholder(context, { comparison: dependencies.comparison, isReady });
    this.#grantor = new Grantor(context);
    context.replica.leases.onDemand = (group) => this.#leaseholder.acquire(group);
  }

  /** Releases this node's leases, so that no write waits for a node that stops. */
  close(): void {
    this.#isClosed = true;
    this.#context.replica.leases.reset();
  }

  endLeasesFrom(grantor: MemberIndex): void {
    for (const { held, id } of this.#context.replica.leases.active) {
      if (id.members.includes(grantor)) held?.end();
    }
  }

  respond(request: LeaseRequest, senderNode: number): MaybePromise<LeaseReply> {
    const sender = this.#context.view.memberNumbered(senderNode);
    assert(sender !== undefined, 'frames are accepted from members only');
    if (request.kind === 'request-lease') return this.#decide(request, sender);
    const group = this.#context.replica.leases.findActive(request.group);
    if (request.kind === 'revoke-lease') group?.held?.end();
    else if (group?.grant?.leaseholder === sender && group.grant.id === request.id)
      group.grant.end();
    return ENDED;
  }

  #decide(request: GrantRequest, sender: MemberIndex): MaybePromise<LeaseReply> {
    const { replica, view } = this.#context;
    if (request.epoch !== view.epoch || !this.#isKnown(request.group, sender)) return REFUSED;
    const group = replica.leases.groupOf(request.group.keyspace, request.group.members);
    if (group === undefined || !this.#isReady(group)) return REFUSED;
    return this.#grantor.decide(group, request, sender);
  }

  #isKnown({ members }: GroupId, sender: MemberIndex): boolean {
    const { memberCount } = this.#context.view;
    return members.includes(sender) && members.every((member) => member < memberCount);
  }

  /** Whether this node may hold or grant the lease: all members are well, and nothing moves. */
  #isReady({ epoch, id }: GroupLease): boolean {
    const { rebuild, replica, view } = this.#context;
    const { keyspace, members } = id;
    if (this.#isClosed) return false;
    if (epoch !== view.epoch || view.isChanging || view.isOverruled(keyspace)) return false;
    if (replica.leases.active.some((each) => each.epoch !== epoch)) return false;
    if (rebuild.slotsIn(keyspace).size > 0 || this.#dependencies.isFlushing(keyspace)) return false;
    return members.every((member) => {
      return member === view.self || (view.isAlive(member) && !view.rejectsWrites(member));
    });
  }
}
