// Before a batch is logged or replied to, a majority checks the keys that it has read. The request
// leaves after the commands have arrived, so a member of that majority has every write that was
// acknowledged before them. One check thus covers everything that a leader can be missing:
//
// - plain writes that two followers acknowledged without it
// - entries that it has skipped, or that another group logged before the slot moved
// - a later leader, because the followers also report their terms
//
// In a group that spans data centers, any members that meet every majority suffice (Check).
//
// Followers store nothing for this and need no sync, and a check carries only keys and contexts.
// This file sends the requests, check-quorum.ts decides, and check-responder.ts replies.

import { assert } from '../../../base/assert.ts';
import type { Timer } from '../../../base/host/host.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { localFirst } from '../../../dynamo/protocol/cluster-view.ts';
import type { CheckRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import { isMetBy, type QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Responses } from '../../raft/majority.ts';
import type { Driver } from '../log/driver.ts';
import type { Group } from '../log/group.ts';
import { itemsAfter } from '../log/items.ts';
import { type CheckFailure, type CheckProgress, decideCheck } from './check-quorum.ts';

/** If the members that were asked first take longer than this, all others are asked too. */
const HEDGE_MS = 15;

export interface Check {
  /** The items, in parts that each fit into a request. There is at least one part. */
  readonly parts: readonly Buffer[];
  /** Whether the leader's own copies of all keys count. */
  readonly isTrusted: boolean;
  /** What the responses must meet in addition to a majority. */
  readonly need: QuorumRequirement;
  /**
   * If defined, this many trusted members of the leader's data center stand in for a majority. They
   * meet every majority, alone or with the far members that check the keys in another way.
   */
  readonly nearbyCount?: number | undefined;
}

export interface Checked {
  readonly members: readonly MemberIndex[];
  /** Whether each of them is trusted. */
  readonly responses: Responses;
  /** Objects with writes that the leader has not seen, in the format of batch-items.ts. */
  readonly newer: readonly Buffer[];
  /** Whether any member vouches for its copies. A majority need not (raft/majority.ts). */
  readonly hasTrustedMember: boolean;
}

export interface CheckDependencies {
  readonly context: ReplicationContext;
  readonly driver: Driver;
}

/** What the checks of one leadership share. */
interface CheckingLeader extends CheckDependencies {
  readonly group: Group;
  readonly term: number;
  /** The members that completed the last check. They are asked first. */
  preferred: readonly MemberIndex[];
}

export class Checker {
  readonly #leader: CheckingLeader;

  constructor({ context, driver }: CheckDependencies, group: Group, term: number) {
    this.#leader = { context, driver, group, term, preferred: [] };
  }

  /** Never rejects. */
  run(check: Check): Promise<Checked | CheckFailure> {
    return new Promise((resolve) => new RunningCheck(this.#leader, check, resolve).start());
  }
}

class RunningCheck implements Checked, CheckProgress {
  readonly members: MemberIndex[] = [];
  readonly newer: Buffer[] = [];
  hasTrustedMember = false;
  readonly responses = new Map<MemberIndex, boolean>();
  pendingCount = 0;
  readonly #leader: CheckingLeader;
  readonly #check: Check;
  readonly #resolve: (result: Checked | CheckFailure) => void;
  #state: 'asking-preferred' | 'asking-all' | 'over' = 'asking-preferred';
  readonly #unasked: MemberIndex[] = [];
  #timer: Timer | undefined;

  constructor(
    leader: CheckingLeader,
    check: Check,
    resolve: (end: Checked | CheckFailure) => void,
  ) {
    this.#leader = leader;
    this.#check = check;
    this.#resolve = resolve;
  }

  get isNeedMet(): boolean {
    return isMetBy(this.#check.need, this.members, this.#leader.context.view);
  }

  get isEnoughNearby(): boolean {
    const { nearbyCount } = this.#check;
    const { group } = this.#leader;
    if (nearbyCount === undefined) return false;
    const trusted = this.members.filter((member) => this.responses.get(member) === true);
    return trusted.filter((member) => !group.view.isFar?.(member)).length >= nearbyCount;
  }

  get hasAskedAll(): boolean {
    return this.#state !== 'asking-preferred';
  }

  get isDeposed(): boolean {
    return this.#leader.group.raft.seenTerm > this.#leader.term;
  }

  start(): void {
    const { context, group } = this.#leader;
    const isNearby = this.#check.nearbyCount !== undefined;
    const preferred = isNearby ? group.liveOthersNearby() : this.#leader.preferred;
    this.#count(context.view.self, this.#check.isTrusted && group.isTrusted);
    for (const member of group.liveOthers()) {
      if (preferred.includes(member)) void this.#ask(member);
      else this.#unasked.push(member);
    }
    if (this.#unasked.length > 0) this.#timer = context.clock.after(HEDGE_MS, () => this.#askAll());
    this.#decide();
  }

  #count(member: MemberIndex, isTrusted: boolean): void {
    assert(!this.responses.has(member), 'a member responds to a check once');
    this.members.push(member);
    this.responses.set(member, isTrusted);
    this.hasTrustedMember ||= isTrusted;
  }

  #decide(): void {
    const decision = decideCheck(this, this.#leader.group, this.#leader.context.view);
    if (decision === 'ask-all') this.#askAll();
    else if (decision !== 'wait') this.#end(decision);
  }

  #askAll(): void {
    assert(this.#state === 'asking-preferred', 'no member is asked twice');
    this.#state = 'asking-all';
    this.#timer?.cancel();
    for (const member of localFirst(this.#leader.context.view, this.#unasked))
      void this.#ask(member);
    this.#decide();
  }

  #end(decision: 'checked' | CheckFailure): void {
    assert(this.#state !== 'over', 'a check ends once');
    this.#state = 'over';
    this.#timer?.cancel();
    if (!this.isEnoughNearby) this.#leader.preferred = decision === 'checked' ? this.members : [];
    this.#resolve(decision === 'checked' ? this : decision);
  }

  /** Sends all parts to a follower. It counts if each of its replies confirms the term. */
  async #ask(member: MemberIndex): Promise<void> {
    const { context, driver, group, term } = this.#leader;
    const { keyspace, members } = group.id;
    const { parts } = this.#check;
    const newer: Buffer[] = [];
    let isTrusted = true;
    let index = 0;
    let items = parts[index];
    this.pendingCount += 1;
    while (items !== undefined) {
      const request: CheckRequest = { kind: 'log-check', keyspace, members, term, items };
      const budgetMs = context.requestMs + transferMs(items.length);
      const reply = await callPeer(context.peers, member, request, budgetMs);
      if (reply.kind !== 'log-checked') break;
      if (reply.term > term) {
        driver.noteTerm(group, reply.term);
        break;
      }
      isTrusted &&= reply.isTrusted;
      const hasNewer = reply.newer.length > 0;
      if (hasNewer) newer.push(reply.newer);
      const rest = hasNewer ? itemsAfter(request, reply.count) : undefined;
      items = rest ?? parts[++index];
    }
    this.pendingCount -= 1;
    if (this.#state === 'over') return;
    if (items === undefined) {
      this.#count(member, isTrusted);
      this.newer.push(...newer);
    }
    this.#decide();
  }
}
