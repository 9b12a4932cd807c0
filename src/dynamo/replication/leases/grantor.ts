// Decides the requests of other primaries for the lease of a group (register/lease-rules.ts).
//
// A node has one grant for a group at a time, and a second request of the same member is refused
// too. So a late request cannot replace a grant that is in use.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { GrantRequest, LeaseReply } from '../../protocol/messages/lease-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import { deservesLease } from '../register/lease-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { Grant, type StoreTimes } from '../replica/leases/grant.ts';
import type { GroupLease } from '../replica/leases/group-lease.ts';
import { WriteDelays } from './write-delays.ts';

/** After a leaseholder has delayed a write for long, the group gets no lease for this time. */
const LATE_LEASEHOLDER_PAUSE_MS = 2_000;
/**
 * A node does not ask for this time after a member has reported as many reads. So with clients on
 * all nodes, only one node keeps asking.
 */
const RIVAL_PAUSE_MS = 750;

export class Grantor {
  readonly #context: ReplicationContext;
  /** How each member has delayed this node's writes, as the leaseholder of any lease. */
  readonly #delays: WriteDelays[] = [];

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  decide(group: GroupLease, request: GrantRequest, sender: MemberIndex): MaybePromise<LeaseReply> {
    const { clock, replica, view } = this.#context;
    const { id, isRenewal, reads } = request;
    const { grant, held } = group;
    const nowMs = clock.monotonicMs();
    const own = { reads: group.reads.measure(nowMs), puts: group.puts.measure(nowMs) };
    if (!deservesLease(reads, own, isRenewal)) {
      const wouldBeRefused = !deservesLease(own.reads, { reads, puts: 0 }, false);
      if (wouldBeRefused) group.asksFromMs = nowMs + RIVAL_PAUSE_MS;
      return decided(false);
    }
    if (this.#delays[sender]?.isPenalized(nowMs)) return decided(false);
    if (isRenewal)
      return decided(grant?.leaseholder === sender && grant.id === id && grant.tryRenew());
    const isFree = grant === undefined && held === undefined;
    if (!isFree || nowMs < group.grantsFromMs || view.isSlow(sender)) return decided(false);
    this.#begin(group, sender, id);
    // The leaseholder may lack entries that were committed before. Its comparison finds their
    // objects.
    const options = { sender, includesDropped: true, mayMissIntents: false };
    const applying = replica.marks.whenAllApplied(group.id.keyspace, options);
    if (applying === undefined) return decided(true);
    return applying.then(
      () => decided(true),
      () => decided(false),
    );
  }

  #begin(group: GroupLease, leaseholder: MemberIndex, id: number): void {
    const { clock, peers, replica, requestMs } = this.#context;
    const { events } = replica.leases.counters;
    const delays = (this.#delays[leaseholder] ??= new WriteDelays());
    const onStored = (times: StoreTimes) => {
      if (delays.record(times)) events.late += 1;
    };
    const requestEnd = async () => {
      events.revoked += 1;
      const request = { kind: 'revoke-lease', group: group.id } as const;
      const response = await callPeer(peers, leaseholder, request, requestMs, {
        isRevocation: true,
      });
      // A leaseholder that does not respond may only be paused or cut off, so its lease must
      // expire.
      if (response.kind === 'lease-ended') grant.end();
    };
    const onEnd = () => {
      if (grant.isLeaseholderLate) {
        const { waitedMs } = grant;
        const nowMs = clock.monotonicMs();
        events.late += 1;
        delays.record({ sinceMs: nowMs - waitedMs, leaseholderMs: waitedMs, otherMs: 0 });
        group.grantsFromMs = nowMs + LATE_LEASEHOLDER_PAUSE_MS;
      }
      group.grant = undefined;
      replica.leases.update(group);
    };
    const grant: Grant = new Grant(clock, { leaseholder, id, requestEnd, onEnd, onStored });
    peers.prepareRevocation(leaseholder);
    group.grant = grant;
    replica.leases.update(group);
  }
}

function decided(isGranted: boolean): LeaseReply {
  return { kind: 'lease-decided', isGranted };
}
