// Acquires the leases of the groups whose reads this node gets, and renews them as long as reads
// arrive. One timer renews all leases, so their requests share one frame for each peer. Without a
// lease there is no timer.

import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer, type PeerResponse } from '../../protocol/peers.ts';
import { LEASE_MS, PATIENCE_MS } from '../register/lease-rules.ts';
import type { Comparison } from '../repair/comparison.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { GroupLease } from '../replica/leases/group-lease.ts';
import { HeldLease } from '../replica/leases/held-lease.ts';
import { catchUp } from './catch-up.ts';

export interface LeaseholderDependencies {
  readonly comparison: Comparison;
  isReady(group: GroupLease): boolean;
}

const RENEWAL_MS = LEASE_MS / 2;
/** A lease is released if it serves fewer reads in a second, or none for this long. */
const USE = { readsMin: 15, idleMsMax: 250 };
/** The least pause before the next request. A random part separates nodes that ask together. */
const RETRY_MS = 250;

/** The state of the renewals of a lease. */
interface Tenure {
  readonly lease: HeldLease;
  /** The monotonic time of the request that has not been answered, if there is any. */
  askedMs: number | undefined;
  /** The monotonic time of the last renewal that has followed a read. */
  usedMs: number;
}

export class Leaseholder {
  readonly #context: ReplicationContext;
  readonly #dependencies: LeaseholderDependencies;
  readonly #tenures = new Map<GroupLease, Tenure>();
  #timer: Timer | undefined;

  constructor(context: ReplicationContext, dependencies: LeaseholderDependencies) {
    this.#context = context;
    this.#dependencies = dependencies;
  }

  acquire(group: GroupLease): void {
    const { clock, random, replica } = this.#context;
    if (!this.#dependencies.isReady(group)) {
      this.#pause(group);
      return;
    }
    const lease = new HeldLease(clock, random.u32(), () => this.#release(group, lease));
    const nowMs = clock.monotonicMs();
    const tenure = { lease, askedMs: nowMs, usedMs: nowMs };
    group.held = lease;
    replica.leases.update(group);
    this.#tenures.set(group, tenure);
    this.#timer ??= clock.after(RENEWAL_MS, this.#renewAll);
    void this.#requestAfterSync(group, tenure);
  }

  /** A node whose disk is slow would delay the grantors' writes again with each new lease. */
  async #requestAfterSync(group: GroupLease, tenure: Tenure): Promise<void> {
    const { clock, engine, replica, view } = this.#context;
    const { lease } = tenure;
    const keyspace = view.keyspace(group.id.keyspace);
    const kept = replica.whenDurable(keyspace, { sequence: engine.lastSequence() });
    if (kept instanceof Promise) {
      const lateMs = clock.monotonicMs() + PATIENCE_MS;
      await kept.catch(() => lease.end());
      if (clock.monotonicMs() >= lateMs) lease.end();
    }
    if (!lease.hasEnded) await this.#request(group, tenure);
  }

  async #request(group: GroupLease, tenure: Tenure): Promise<void> {
    const { clock, peers, replica, requestMs } = this.#context;
    const { lease } = tenure;
    const asked = { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs() };
    const isRenewal = lease.granted !== undefined;
    const request = {
      kind: 'request-lease',
      group: group.id,
      id: lease.id,
      epoch: group.epoch,
      isRenewal,
      reads: Math.ceil(group.reads.measure(asked.monotonicMs)),
    } as const;
    const grantors = this.#grantorsOf(group);
    tenure.askedMs = asked.monotonicMs;
    const ask = async (member: MemberIndex) => {
      if (!isGranted(await callPeer(peers, member, request, requestMs))) lease.end();
    };
    await Promise.all(grantors.map(ask));
    // After a gap, a duplicate of the first request could have begun another grant with this id.
    if (isRenewal && !lease.isRunning) lease.end();
    if (lease.hasEnded) return;
    tenure.askedMs = undefined;
    lease.granted = asked;
    if (isRenewal) return;
    replica.leases.counters.events.acquired += 1;
    await catchUp(this.#context, this.#dependencies.comparison, { group, lease, grantors });
  }

  readonly #renewAll = (): void => {
    const { clock } = this.#context;
    const nowMs = clock.monotonicMs();
    this.#timer = clock.after(RENEWAL_MS, this.#renewAll);
    for (const [group, tenure] of this.#tenures) {
      const { askedMs, lease } = tenure;
      if (group.reads.count > 0) tenure.usedMs = nowMs;
      const isUsed =
        nowMs - tenure.usedMs < USE.idleMsMax && group.reads.measure(nowMs) >= USE.readsMin;
      const isOverdue = askedMs !== undefined && nowMs - askedMs >= LEASE_MS;
      if (!isUsed || isOverdue || !this.#dependencies.isReady(group)) lease.end();
      else if (askedMs === undefined) void this.#request(group, tenure);
    }
  };

  /** Lets the grantors' writes go on at once. If the message is lost, their grants expire. */
  #release(group: GroupLease, { id }: HeldLease): void {
    const { peers, replica, requestMs } = this.#context;
    group.held = undefined;
    replica.leases.update(group);
    this.#pause(group);
    this.#tenures.delete(group);
    if (this.#tenures.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    const request = { kind: 'release-lease', group: group.id, id } as const;
    peers.sendRequest(this.#grantorsOf(group), { request, budgetMs: requestMs, onResponse() {} });
  }

  #pause(group: GroupLease): void {
    const { clock, random } = this.#context;
    group.asksFromMs = clock.monotonicMs() + RETRY_MS + (random.u32() % (2 * RETRY_MS));
  }

  #grantorsOf({ id }: GroupLease): MemberIndex[] {
    return id.members.filter((member) => member !== this.#context.view.self);
  }
}

function isGranted(response: PeerResponse): boolean {
  return response.kind === 'lease-decided' && response.isGranted;
}
