// Sends a write to the replicas, and keeps it available while primaries are down. A fallback stores
// the copy of an unreachable primary, and counts toward W in its place (a sloppy quorum). It also
// stores a hint that names the primary, and delivers the copy when the primary is back (hinted
// handoff, repair/hint-delivery.ts):
//
//   n1, coordinator ── store-copy ─────────► n2   stored
//                   ── store-copy ─────────► n3   down
//                   ── store-hint for n3 ──► n4   stored ··· later ···► n3
//
// If there is no fallback, or the keyspace has strict quorums, the coordinator stores the hint
// itself, which does not count. If no primary can be reached, the coordinator is itself a fallback:
// it counts in place of one primary and stores hints for all of them.
//
// Reads go to primaries only. As long as the remaining primaries can provide W copies, the write
// therefore waits for them, even if a fallback responded sooner.
//
// While this node has granted a read lease, the leaseholder gets the write before any other node
// does (leaseholder-first.ts).
//
// A subclass supplies the request and reads the replicas' reports: ReplicatedWrite for one object,
// and PutBatch for the puts of the fast path.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.6.

import type { Timer } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, byDataCenter, listNeighbours } from '../../protocol/cluster-view.ts';
import { availableFallbacks, fallbackDataCenter } from '../../protocol/fallbacks.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { CopiesRequest } from '../../protocol/messages/messages.ts';
import type { PeerResponse, Priority, RelayableCall, RequestSender } from '../../protocol/peers.ts';
import { isMetBy, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { DeadlineSweep, PendingWrite } from './deadline-sweep.ts';
import { GrowingReceipt } from './growing-receipt.ts';
import { LeaseholderFirst } from './leaseholder-first.ts';
import { takeFallback } from './located-key.ts';
import { WriteQuorum } from './write-quorum.ts';

export interface SloppyQuorumOptions {
  readonly keyspace: Keyspace;
  /** The slot whose fallbacks are used. For a batch, it is any one of the batch's slots. */
  readonly slot: Slot;
  /** The primaries, including both old and new primaries during a slot migration. */
  readonly replicas: readonly MemberIndex[];
  /** The primary that this node counts as. It is another member only if this node is a fallback. */
  readonly own: MemberIndex;
  readonly need: QuorumRequirement;
  /** Enforces the deadline for the local disk. Peers enforces it for the other members. */
  readonly ownDisk: DeadlineSweep;
}

/** Unless it `crossesLinks`, it gets only members of this data center. */
type CopySender = RequestSender & { readonly crossesLinks?: boolean };

/** How long a write that has reached W only with fallback copies keeps waiting for primaries. */
const PRIMARIES_WAIT_MS = 250;

/** One object is both the request and the receiver of its responses, which saves allocations. */
export abstract class SloppyQuorumWrite<Report> implements RelayableCall, PendingWrite {
  abstract readonly request: CopiesRequest;
  abstract readonly budgetMs: number;
  abstract readonly deadlineMs: number;
  readonly receipt: GrowingReceipt;
  protected readonly context: ReplicationContext;
  protected readonly quorum: WriteQuorum;
  readonly #options: SloppyQuorumOptions;
  /** The fallbacks contacted so far. Allocated on first use, because few writes need fallbacks. */
  #contactedFallbacks: MemberIndex[] | undefined;
  /** The timer that ends the wait for primaries. */
  #primariesTimer: Timer | undefined;
  /** Whether the write has its W copies, and waits for no further primary. */
  #isStored = false;
  /** Defined while the write waits for the leaseholder. */
  #leaseholderFirst: LeaseholderFirst | undefined;
  /** The last such wait, once it is over. */
  #endedWait: LeaseholderFirst | undefined;

  constructor(context: ReplicationContext, options: SloppyQuorumOptions) {
    const { view } = context;
    this.context = context;
    this.#options = options;
    this.quorum = new WriteQuorum(options.need, options.replicas, view, options.own === view.self);
    this.receipt = new GrowingReceipt(this.quorum, options.keyspace.durability, view);
  }

  /** A write that the near replicas can decide waits behind the writes that need the link. */
  get priority(): Priority {
    const { view } = this.context;
    const { replicas, need } = this.#options;
    const near = replicas.filter((member) => areLocal(view, [member]) && view.isAlive(member));
    return this.#leaseholderFirst === undefined && isMetBy(need, near, view)
      ? 'deferred'
      : 'urgent';
  }

  /** The client gets its outcome on time, while the write goes on to another data center. */
  onOverdue(): void {
    this.giveUp();
  }

  /** Called when the local disk has not responded by the deadline. */
  abstract giveUp(): void;
  /** Whether no client waits for this write any more. */
  protected abstract isDecided(): boolean;
  protected abstract listKeys(): readonly KeyAt[];
  /**
   * Reads the report of a primary that stored the write. Returns whether its copy counts towards
   * the quorum. readFallbackReport() does the same for a fallback.
   */
  protected abstract readPrimaryReport(primary: MemberIndex, report: Report): boolean;
  protected abstract readFallbackReport(fallback: MemberIndex, report: Report): boolean;
  /** Must call sendToFallbackFor(), or record the failure of the primary. */
  protected abstract onAbsent(primary: MemberIndex, response: PeerResponse): void;
  /** Called when W copies are durable, and again for each response until the write is decided. */
  protected abstract onReached(): void;
  protected abstract onImpossible(): void;
  /** Called once, when no response is outstanding. */
  protected abstract onComplete(): void;

  /** Sends the request to other primaries, through `via` if it can reach them all. */
  protected sendToPrimaries(members: readonly MemberIndex[], via: CopySender): void {
    const grant = this.#findLease()?.grant;
    if (grant === undefined) {
      this.#send(members, via);
      return;
    }
    const resume = (hasEnded: boolean) => {
      this.#leaseholderFirst = undefined;
      this.#endedWait = wait;
      // After a change of the topology, the write may have to wait for a further grant.
      if (hasEnded && wait.later.length > 0) this.sendToPrimaries(wait.later, via);
      else if (wait.later.length > 0) this.#send(wait.later, via);
      for (const [member, response] of wait.failures) this.onResponse(member, response);
    };
    const wait = new LeaseholderFirst(grant, this.context.clock, { members, resume });
    this.#leaseholderFirst = wait;
    if (wait.first.length > 0) this.#send(wait.first, via);
  }

  #findLease() {
    const { leases } = this.context.replica;
    const { keyspace, slot } = this.#options;
    return leases.active.length === 0
      ? undefined
      : leases.findActiveAt({ keyspace: keyspace.number, slot });
  }

  #send(members: readonly MemberIndex[], via: CopySender): void {
    if (members.length === 0) this.#options.ownDisk.add(this);
    else if (via.crossesLinks || areLocal(this.context.view, members))
      via.sendRequest(members, this);
    else sendAcrossDataCenters(this.context, members, this);
  }

  /** Counts a primary's copy, or turns to a fallback if the primary has not stored it. */
  onResponse(primary: MemberIndex, response: PeerResponse): void {
    const isStored = confirmsCopy(response, this.request);
    if (this.#leaseholderFirst?.holdsBack(primary, response, isStored)) return;
    if (isStored) this.#endedWait?.noteStoredBy(primary);
    if (!isStored) {
      // The local copy may stay ahead of both other primaries.
      this.#findLease()?.held?.end();
      this.quorum.recordAbsent(primary);
      this.onAbsent(primary, response);
    } else if (this.readPrimaryReport(primary, response as Report)) this.quorum.addAck(primary);
    else this.quorum.addFailure(primary);
    this.#conclude();
  }

  /** Sends the write to the next fallback for `primary`, or stores hints if there is none. */
  protected sendToFallbackFor(primary: MemberIndex): void {
    const { clock, peers, requestMs, view } = this.context;
    const { keyspace, own, slot } = this.#options;
    const where = fallbackDataCenter(view, keyspace, primary);
    const fallbacks = availableFallbacks(view, keyspace, slot, where);
    const contacted = (this.#contactedFallbacks ??= []);
    const fallback = this.sparesLinkTo(primary) ? undefined : takeFallback(fallbacks, contacted);
    const target = view.nodeNumber(primary);
    // Once the outcome is known, no client is waiting, so the fallback gets a full timeout.
    const budgetMs = this.isDecided() ? requestMs : this.deadlineMs - clock.monotonicMs();
    if (fallback === undefined || budgetMs <= 0) {
      // A fallback coordinator has stored hints for all primaries together with the object.
      if (own === view.self) this.#storeHints(primary);
      this.quorum.addFailure(primary);
      return;
    }
    const onResponse = (_: MemberIndex, response: PeerResponse) => {
      if (!confirmsCopy(response, this.request)) this.sendToFallbackFor(primary);
      else if (this.readFallbackReport(fallback, response as Report))
        this.quorum.addFallback(primary, fallback);
      else this.quorum.addFailure(primary);
      this.#conclude();
    };
    peers.sendRequest([fallback], {
      request: withHint(this.request, target),
      budgetMs,
      priority: areLocal(view, [fallback]) ? undefined : this.priority,
      onOverdue: () => this.onOverdue(),
      onResponse,
    });
  }

  /**
   * Whether a hint on this node replaces the fallback of a primary in another data center. If that
   * primary is alive, the link is probably full, and each fallback would cross it again. If one of
   * its neighbours is alive, that replica takes over the hint (repair/link-hints.ts).
   */
  protected sparesLinkTo(primary: MemberIndex): boolean {
    const { view } = this.context;
    if (areLocal(view, [primary])) return false;
    const hasNeighbour = listNeighbours(view, primary, this.#options.replicas).length > 0;
    if (!view.isAlive(primary) && !hasNeighbour) return false;
    return this.isDecided() || this.priority === 'deferred';
  }

  /** The age of a hint for another data center is part of the lag, so it dates from the write. */
  #storeHints(primary: MemberIndex): void {
    const { clock, replica, requestMs, view } = this.context;
    const startMs = this.deadlineMs - Math.max(this.budgetMs, requestMs);
    const ageMs = areLocal(view, [primary]) ? 0 : clock.monotonicMs() - startMs;
    replica.hinted.addHints(view.nodeNumber(primary), this.listKeys(), ageMs);
  }

  protected awaitLocalCopy(durable: Promise<unknown>): void {
    durable.then(
      () => this.countLocalCopy(true),
      () => this.countLocalCopy(false),
    );
  }

  protected countLocalCopy(isDurable: boolean): void {
    const { self } = this.context.view;
    const { own, ownDisk } = this.#options;
    ownDisk.delete(this);
    if (!isDurable) this.quorum.addFailure(own);
    else if (own === self) this.quorum.addAck(self);
    else this.quorum.addFallback(own, self);
    this.#conclude();
  }

  #conclude(): void {
    if (!this.isDecided()) this.#maybeDecide();
    if (this.isDecided()) this.#leaseholderFirst?.noteDecided();
    if (!this.quorum.isComplete()) return;
    this.receipt.settle();
    this.onComplete();
  }

  #maybeDecide(): void {
    const { quorum } = this;
    const state = quorum.state();
    if (state === 'reached') {
      if (!this.#isStored && quorum.canSucceedWithoutFallbacks()) this.#awaitPrimaries();
      else this.#succeed();
    } else if (state === 'impossible') this.onImpossible();
    else if (quorum.waitsOnlyFor(this.#options.own)) this.#options.ownDisk.add(this);
  }

  #awaitPrimaries(): void {
    const { clock } = this.context;
    // Leave half of the remaining time for a second attempt (see Coordinator).
    const halfMs = Math.max(0, this.deadlineMs - clock.monotonicMs()) / 2;
    const waitMs = Math.min(PRIMARIES_WAIT_MS, halfMs);
    this.#primariesTimer ??= clock.after(waitMs, () => this.#succeed());
  }

  #succeed(): void {
    this.#isStored = true;
    this.#primariesTimer?.cancel();
    if (!this.isDecided()) this.onReached();
  }
}

function confirmsCopy({ kind }: PeerResponse, request: CopiesRequest): boolean {
  return kind === (request.kind === 'store-copy' ? 'stored' : 'stored-many');
}

function withHint(request: CopiesRequest, target: number) {
  if (request.kind === 'store-copy') return { ...request, kind: 'store-hint', target } as const;
  return { ...request, kind: 'store-hints', target } as const;
}

/**
 * Sends a request directly to local members, and through one delegate to the members of each other
 * data center.
 */
export function sendAcrossDataCenters(
  { peers, view }: ReplicationContext,
  members: readonly MemberIndex[],
  call: RelayableCall,
): void {
  const [near = [], ...far] = byDataCenter(view, members);
  if (near.length > 0) peers.sendRequest(near, call);
  for (const there of far) peers.requestThrough(there, call);
}
