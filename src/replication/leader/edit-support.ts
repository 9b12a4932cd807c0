// Tracks which members run a release that supports read-modify-write operations
// (datatypes/edit.ts), and therefore counters.
//
// A node advertises this support in every frame. After a start, or in a large cluster, gossip can
// report a member as alive before any frame has arrived from it. Assuming an old release would turn
// a counter into an ordinary value, which overwrites concurrent increments. Assuming a new release
// would send the member objects that it may be unable to read. The member is therefore probed
// first. Support is assumed only if the member is down or does not respond.

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/cluster-view.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Fraction of the request timeout that a probe may use. */
const PROBE_TIMEOUT_SHARE = 1 / 3;

export class EditSupport {
  readonly #context: ReplicationContext;
  /**
   * Maps a member to its pending probe, or to undefined once the probe has finished. Each member is
   * probed once.
   */
  readonly #probes = new Map<MemberIndex, Promise<unknown> | undefined>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /**
   * Resolves when every live member has sent a frame or has failed to respond to a probe (a request
   * for its version of the key). Returns undefined if there is nothing to wait for. Never rejects.
   */
  whenKnown(at: KeyAt): Promise<unknown> | undefined {
    const { peers, view } = this.#context;
    let pending: Promise<unknown>[] | undefined;
    for (let member = 0; member < view.memberCount; member++) {
      if (peers.supports(member, 'edits') !== undefined || !view.isAlive(member)) continue;
      if (!this.#probes.has(member)) this.#probes.set(member, this.#probe(member, at));
      const probe = this.#probes.get(member);
      if (probe !== undefined) (pending ??= []).push(probe);
    }
    return pending && Promise.all(pending);
  }

  async #probe(member: MemberIndex, at: KeyAt): Promise<void> {
    const { peers, requestMs } = this.#context;
    await callPeer(peers, member, { kind: 'read-version', ...at }, requestMs * PROBE_TIMEOUT_SHARE);
    this.#probes.set(member, undefined);
  }

  /** Whether all members support read-modify-write operations, as far as this node knows. */
  isEverywhere(): boolean {
    const { peers, view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isPresent(member) && peers.supports(member, 'edits') === false) return false;
    }
    return true;
  }

  /**
   * Whether writes may carry origins (causality/origin.ts), which earlier releases cannot read. A
   * member that has sent nothing since this node started counts as supporting origins only if
   * another node has confirmed that.
   */
  mayDerive(): boolean {
    const { peers, replica } = this.#context;
    return peers.allSupport('origins') ?? replica.hasSeenOrigins;
  }

  /** Like isEverywhere(), but checks only the given members that are alive. */
  isSupportedBy(members: readonly MemberIndex[]): boolean {
    const { peers, view } = this.#context;
    return members.every(
      (member) => !view.isAlive(member) || peers.supports(member, 'edits') !== false,
    );
  }
}
