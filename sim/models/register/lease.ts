// A replica's two parts in a lease (register/lease-rules.ts): as its holder, and as a grantor.
//
//   holder    asks ──► both have granted ──► its copy was equal with both ──► answers alone
//   grantor   grants ──► sends its puts to the holder first, and commits nothing without it
//
// Leases have clocks of their own here, so a lease can outlast any number of the model's ticks.

import { subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { ChangeSource } from '../../../src/dynamo/replication/register/change-source.ts';
import { type Cluster, send, type Task, waitForMarks, waitUntil } from './cluster.ts';
import { expiryOf, type Leases, type ModelNode } from './node.ts';

const MEMBERS = [0, 1, 2];
const COMPARISONS_MAX = 3;

/** The object itself serves as the identifier of the lease. */
interface Lease {
  readonly holder: ModelNode;
  /** The holder's clocks at the last request that both grantors have granted. */
  asked: LeaseClocks | undefined;
  isComplete: boolean;
}

interface Grant {
  readonly lease: Lease;
  untilMs: number;
  isRevoking: boolean;
  isWithholding: boolean;
}

export interface LeaseClocks {
  monotonicMs: number;
  wallMs: number;
}

export class ModelLeases implements Leases {
  readonly clocks: LeaseClocks = { monotonicMs: 0, wallMs: 0 };
  localReadCount = 0;
  readonly #cluster: Cluster;
  readonly #node: ModelNode;
  #lease: Lease | undefined;
  #lastGrant: Grant | undefined;

  constructor(cluster: Cluster, node: ModelNode) {
    this.#cluster = cluster;
    this.#node = node;
  }

  get holder(): ModelNode | undefined {
    return this.#grant?.lease.holder;
  }

  get isWithholding(): boolean {
    return this.#grant?.isWithholding === true;
  }

  /** The time until the grant ends on this node's clock. */
  get honoredMs(): number {
    return Math.max(0, (this.#lastGrant?.untilMs ?? 0) - this.clocks.monotonicMs);
  }

  get #grant(): Grant | undefined {
    return this.honoredMs > 0 ? this.#lastGrant : undefined;
  }

  get #rules() {
    return this.#cluster.rules;
  }

  mayAnswerAlone(): boolean {
    const { copy, lastPut, mayVouch, nowMs } = this.#node;
    const asked = this.#lease?.asked;
    if (!mayVouch || asked === undefined) return false;
    return this.#rules.mayAnswerAlone({
      isLeased: this.#rules.isLeaseRunning(asked, this.clocks),
      isComplete: this.#lease!.isComplete,
      isTentative: lastPut?.state === 'tentative',
      isDurable: true,
      isNearExpiry: this.#rules.isNearExpiry(expiryOf(copy), nowMs),
    });
  }

  /** Acquires a lease, or renews it. The holder may do so even after its lease has expired. */
  *request(): Task {
    const node = this.#node;
    const isRenewal = this.#lease !== undefined;
    if (isRenewal && this.#lease?.asked === undefined) return;
    if (this.#grant !== undefined && this.#rules.grantsOneLease) return;
    const lease = (this.#lease ??= { holder: node, asked: undefined, isComplete: false });
    const asked = { ...this.clocks };
    const replies: boolean[] = [];
    for (const grantor of this.#cluster.peersOf(node))
      this.#cluster.run(this.#ask(grantor, { isRenewal, lease }, replies));
    yield* waitUntil(node, 'has the replies of its grantors', () => {
      return replies.includes(false) || replies.length >= this.#rules.grantsNeeded;
    });
    if (this.#lease !== lease) return;
    if (replies.includes(false)) return this.release();
    lease.asked = this.#rules.countsLeaseFromRequest ? asked : { ...this.clocks };
    if (!isRenewal) yield* this.#catchUp(lease);
  }

  *#ask(grantor: ModelNode, request: { isRenewal: boolean; lease: Lease }, replies: boolean[]) {
    const what = request.isRenewal ? 'a renewal' : 'a lease';
    yield* send([this.#node, grantor], `a request for ${what}`);
    const isGranted = leasesOf(grantor).#decide(request.lease, request.isRenewal);
    if (isGranted && !request.isRenewal) yield* waitForMarks(grantor);
    yield* send([grantor, this.#node], `the ${isGranted ? 'grant' : 'refusal'} of ${what}`);
    replies.push(isGranted);
  }

  #decide(lease: Lease, isRenewal: boolean): boolean {
    const untilMs = this.clocks.monotonicMs + this.#rules.honoredMs;
    if (isRenewal) {
      const grant = this.#rules.renewsOnlyRunningGrants ? this.#grant : this.#lastGrant;
      if (grant?.lease !== lease || grant.isRevoking) return false;
      grant.untilMs = untilMs;
      return true;
    }
    const isTaken = this.#grant !== undefined || this.#lease !== undefined;
    if (isTaken && this.#rules.grantsOneLease) return false;
    this.#lastGrant = { lease, untilMs, isRevoking: false, isWithholding: false };
    return true;
  }

  /** Compares the copy with that of each grantor, one after the other, as the digests would. */
  *#catchUp(lease: Lease): Task {
    const node = this.#node;
    const unequal = this.#cluster.peersOf(node).slice(0, this.#rules.comparisonsNeeded);
    for (let count = 0; count < COMPARISONS_MAX && unequal.length > 0; count++) {
      const { copy } = node;
      const grantor = unequal[0]!;
      yield* send([node, grantor], 'a digest');
      const isEqual = subsumes(copy, grantor.copy) && subsumes(grantor.copy, copy);
      yield* send([grantor, node], 'the result of a comparison');
      if (isEqual) unequal.shift();
    }
    lease.isComplete = unequal.length === 0;
  }

  release(): void {
    const lease = this.#lease;
    if (lease === undefined) return;
    this.#lease = undefined;
    for (const grantor of this.#cluster.peersOf(this.#node))
      this.#cluster.run(this.#endGrant([this.#node, grantor], lease, 'a release'));
  }

  *#endGrant([holder, grantor]: [ModelNode, ModelNode], lease: Lease, what: string): Task {
    yield* send([holder, grantor], what);
    const grant = leasesOf(grantor).#grant;
    if (grant?.lease === lease || !this.#rules.endsOnlyNamedGrant)
      leasesOf(grantor).#lastGrant = undefined;
  }

  revoke(): void {
    const grant = this.#grant;
    if (grant === undefined || grant.isRevoking) return;
    grant.isRevoking = true;
    if (this.#rules.awaitsRevocation) this.#cluster.run(this.#sendRevocation(grant.lease));
    else this.#lastGrant = undefined;
  }

  *#sendRevocation(lease: Lease): Task {
    yield* send([this.#node, lease.holder], 'a revocation');
    lease.holder.leases.release();
    yield* this.#endGrant([lease.holder, this.#node], lease, 'the confirmation of a revocation');
  }

  noteChange(source: ChangeSource): void {
    if (this.#rules.keepsLease(source, MEMBERS)) return;
    if (this.#rules.releasesAfterChange) this.release();
    if (this.#grant !== undefined) this.#grant.isWithholding = this.#rules.withholdsCopies;
    this.revoke();
  }

  watchGrant(): () => boolean {
    const grant = this.#grant;
    return () => grant === undefined || this.#grant !== grant;
  }

  /** Forgets the lease and the grant, as a new process does. */
  forget(): void {
    this.#lease = undefined;
    this.#lastGrant = undefined;
  }
}

export function leasesOf(node: ModelNode): ModelLeases {
  return node.leases as ModelLeases;
}
