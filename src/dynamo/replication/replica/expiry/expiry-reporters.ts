// Decides which replicas report the expiries of a slot, and how many of their reports make an event
// (services/pubsub/reported-expiries.ts).
//
// One replica cannot know that a key has expired, because it may have missed the write that
// extended the key's life. But a majority has such a write. So all replicas report, and the reports
// of half of them prove the expiry. No replica has a duty that it must hand over, and no expiry
// depends on a replica that is slow or stops.
//
// In an active-active keyspace, only a majority of its own data center has such a write. So a node
// relies on the near replicas alone, and a key that has expired only far away causes no event.

import type { MemberIndex, SlotAt } from '../../../protocol/addressing.ts';
import { type ClusterView, findKeyspaceOf } from '../../../protocol/cluster-view.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import type { RebuildState } from '../recovery/rebuild-state.ts';

export class ExpiryReporters {
  readonly #view: ClusterView;
  readonly #rebuild: Pick<RebuildState, 'isRebuilding'>;

  constructor(view: ClusterView, rebuild: Pick<RebuildState, 'isRebuilding'>) {
    this.#view = view;
    this.#rebuild = rebuild;
  }

  /** Whether this node reports. A replica that may lack writes does so only if all replicas may. */
  includesSelf(at: SlotAt): boolean {
    const view = this.#view;
    const keyspace = findKeyspaceOf(view, at);
    if (keyspace === undefined) return false;
    if (!view.replicas(keyspace, at.slot).includes(view.self)) return false;
    return this.#isFit(view.self, at) || this.#listFitPrimaries(keyspace, at).length === 0;
  }

  /** Whether the other replicas would send too few reports without this node. */
  needsSelf(at: SlotAt): boolean {
    const view = this.#view;
    const keyspace = findKeyspaceOf(view, at);
    if (keyspace === undefined || !this.includesSelf(at)) return false;
    const { fit, quorum } = this.#findWitnesses(keyspace, at);
    return fit.filter((each) => each !== view.self).length < quorum;
  }

  /** Whether this node counts the reports of the node with this number. */
  countsReportOf(at: SlotAt, reporter: number): boolean {
    const view = this.#view;
    const keyspace = findKeyspaceOf(view, at);
    if (keyspace === undefined || this.#listNearWitnesses(keyspace, at).length === 0) return true;
    const member = view.memberNumbered(reporter);
    return member !== undefined && this.#isNear(member);
  }

  /** Returns how many reports make an event. Fewer suffice if fewer replicas can report. */
  countNeededReports(at: SlotAt): number {
    const keyspace = findKeyspaceOf(this.#view, at);
    if (keyspace === undefined) return 1;
    const { fit, quorum } = this.#findWitnesses(keyspace, at);
    return Math.max(1, Math.min(quorum, fit.length));
  }

  /** Returns the primaries whose reports this node can expect, and how many prove an expiry. */
  #findWitnesses(keyspace: Keyspace, at: SlotAt) {
    const near = this.#listNearWitnesses(keyspace, at);
    if (near.length === 0) {
      return { fit: this.#listFitPrimaries(keyspace, at), quorum: quorumOf(keyspace.n) };
    }
    return { fit: near.filter((member) => this.#isFit(member, at)), quorum: quorumOf(near.length) };
  }

  /** Returns the primaries in this data center, if the keyspace is active-active. */
  #listNearWitnesses(keyspace: Keyspace, at: SlotAt): MemberIndex[] {
    if (!keyspace.isActiveActive) return [];
    return this.#view.primaries(keyspace, at.slot).filter((member) => this.#isNear(member));
  }

  #isNear(member: MemberIndex): boolean {
    const view = this.#view;
    return view.dataCenterOf(member) === view.dataCenterOf(view.self);
  }

  #listFitPrimaries(keyspace: Keyspace, at: SlotAt): MemberIndex[] {
    return this.#view.primaries(keyspace, at.slot).filter((member) => this.#isFit(member, at));
  }

  /** Whether the member runs, has the data of the slot, and can store its writes. */
  #isFit(member: MemberIndex, at: SlotAt): boolean {
    const view = this.#view;
    if (view.rejectsWrites(member)) return false;
    if (member === view.self) return !this.#rebuild.isRebuilding(at);
    // A member also announces a rebuild while it fetches slots of which it is no primary yet.
    return view.isAlive(member) && (view.isMigrating || !view.isRebuilding(member));
  }
}

/** Returns the smallest number of replicas that includes a member of every majority. */
function quorumOf(replicaCount: number): number {
  return Math.ceil(replicaCount / 2);
}
