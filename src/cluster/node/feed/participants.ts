// The members that take part in one step of the feed, in one topology. A member that fails a
// request takes no further part, and keeps its old position in the cursor.

import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import type {
  FeedReply,
  FeedRequest,
  InKeyspace,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { mayCountRebuilding } from '../../../dynamo/protocol/quorum-requirement.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../../dynamo/protocol/undecided.ts';
import type { Pass } from './cursor.ts';
import { type FeedContext, listReachable } from './feed-context.ts';
import { TOPOLOGY_CHANGING } from './feed-member.ts';

/** A member that drops out of a long pass repeats its keys, so its refusals are retried. */
const RETRY_DELAYS_MS = [20, 100, 400, 1_000];
/** A member whose disk hangs would delay every step, so it is left out for this many timeouts. */
const AVOIDED_TIMEOUTS = 4;

export class Participants {
  readonly context: FeedContext;
  readonly scope: InKeyspace;
  readonly members: Set<MemberIndex>;
  readonly #pass: Pass | undefined;
  #lastRefusal = '';
  #hasMetIntent = false;

  constructor(context: FeedContext, keyspace: KeyspaceNumber, pass: Pass | undefined) {
    this.context = context;
    this.scope = { keyspace, epoch: context.view.epoch };
    this.#pass = pass;
    this.members = new Set(listReachable(context).filter((member) => !this.#isAvoided(member)));
  }

  #isAvoided(member: MemberIndex): boolean {
    const { clock, requestMs, timedOutMs } = this.context;
    const sinceMs = timedOutMs.get(member);
    if (sinceMs === undefined || this.#pass?.positions.has(member)) return false;
    return clock.monotonicMs() - sinceMs < AVOIDED_TIMEOUTS * requestMs;
  }

  /** Returns the member's reply, or undefined if the member has failed. */
  async ask<Kind extends FeedReply['kind']>(
    member: MemberIndex,
    request: FeedRequest,
    expected: Kind,
  ): Promise<Extract<FeedReply, { kind: Kind }> | undefined> {
    const { clock, map, requestMs, send, timedOutMs } = this.context;
    const sentMs = clock.monotonicMs();
    let response = await send(member, request);
    for (const delayMs of this.#pass?.positions.has(member) ? RETRY_DELAYS_MS : []) {
      if (response.kind !== 'refused' || map.epoch !== this.scope.epoch) break;
      await sleep(clock, delayMs);
      response = await send(member, request);
    }
    if (response.kind === expected) return response as Extract<FeedReply, { kind: Kind }>;
    if (response.kind === 'refused')
      this.#lastRefusal = ` (${map.nameOf(member)}: ${response.why})`;
    this.#hasMetIntent ||= reportsUndecided(response);
    if (clock.monotonicMs() - sentMs > requestMs / 2) timedOutMs.set(member, clock.monotonicMs());
    this.members.delete(member);
    return undefined;
  }

  /** Throws NO_ANSWER if the topology has changed. Call it before responses are counted. */
  checkEpoch(): void {
    if (this.context.view.epoch !== this.scope.epoch) throw TOPOLOGY_CHANGING;
  }

  /**
   * Whether the members are a majority of the slot's primaries. Incomplete copies count under the
   * same conditions as in quorum/quorum-reader.ts.
   */
  hasReadQuorum(slot: Slot, isComplete: (member: MemberIndex) => boolean): boolean {
    const { view } = this.context;
    const keyspace = view.keyspace(this.scope.keyspace, slot);
    const primaries = view.primaries(keyspace, slot);
    const responding = primaries.filter((member) => this.members.has(member));
    const complete = responding.filter(isComplete).length;
    if (complete >= majority(primaries.length) || responding.length === primaries.length)
      return true;
    return mayCountRebuilding(responding.length - complete, keyspace);
  }

  noMajority(slot: Slot): KvorumError {
    const why = this.#hasMetIntent
      ? UNDECIDED_TRANSACTION.message
      : `the feed needs a majority of the replicas of slot ${slot}${this.#lastRefusal}`;
    const fix = 'Try again with the same cursor; "kvorum status" shows which nodes are down.';
    return new KvorumError('NO_ANSWER', why, fix);
  }
}
