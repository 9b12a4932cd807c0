// A request for several members of another data center crosses the link once: one of them, the
// delegate, relays it to the others, and each replies directly. A node keeps its delegate for as
// long as that responds, so its relays of one priority arrive in order.
//
// A late reply may only mean that the link is slow, so a relay is repeated only on evidence:
//
//   evidence                                                the request is sent
//   the delegate is down, or its connection has broken      through another delegate
//   it is silent, while a neighbor answers ping after ping  through another delegate
//   it has answered something later, but nobody replies     through a delegate, once more
//   a member has answered something later, but not this     directly to that member

import { ByteWriter } from '../../../../base/bytes.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { PeerResponse } from '../../../../dynamo/protocol/peers.ts';
import type { RelayableRequest } from '../../../../dynamo/protocol/wire/relayable.ts';
import { type Message, writeMessage } from '../../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { MESSAGE_BYTES_MAX, refuseTooLarge } from '../outbox.ts';
import { isWaitingFor, type PendingRequest, type Relaying } from '../pending-requests.ts';
import type { FarLinks } from './far-links.ts';

/** Unless a client waits, a delegate may be silent for twice this time more, as in a pause. */
const PATIENCE_MS = 1_500;

/** A reply may wait for a disk, so it is late only after this share of a client's timeout. */
const REPLY_SHARE = 1 / 4;

export interface RelaysDependencies {
  readonly map: ClusterMap;
  readonly links: FarLinks;
  readonly counters: { relaysRepeated: number };
  readonly listPending: () => PendingRequest[];
  /** Ends the wait for the member in a later task. By default, the member counts as lost. */
  readonly giveUp: (open: PendingRequest, member: MemberIndex, response?: PeerResponse) => void;
}

/** A silent delegate, since the first answer of a neighbor. */
interface Doubt {
  readonly silentSinceMs: number;
  readonly witnessedMs: number;
}

export class Relays {
  readonly #dependencies: RelaysDependencies;
  /** By member, the number of the last demotion. The member with the lowest is the delegate. */
  readonly #demotions: number[] = [];
  #demotionCount = 0;
  readonly #message = new ByteWriter();
  readonly #doubts = new Map<MemberIndex, Doubt>();

  constructor(dependencies: RelaysDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Sends a request to the live members among those that it waits for, and gives up the others.
   * `avoided` is the delegate only if there is no other member.
   */
  send(open: PendingRequest, avoided?: MemberIndex): void {
    const { giveUp, links, map } = this.#dependencies;
    const waiting = open.members.filter((member) => isWaitingFor(open, member));
    const alive = waiting.filter((member) => map.isAlive(member));
    for (const member of waiting.filter((each) => !alive.includes(each))) {
      this.#demote(member);
      giveUp(open, member);
    }
    const isRepeated = open.relay !== undefined;
    open.transit?.uncrossed.clear();
    open.relay = undefined;
    if (alive.length <= 1) {
      for (const member of alive) if (member !== avoided) this.#sendDirectly(open, member);
      if (avoided !== undefined && alive.includes(avoided)) giveUp(open, avoided);
      return;
    }
    const delegate = this.#chooseDelegate(alive);
    const targets = alive.filter((each) => each !== delegate).map((each) => map.nodeNumber(each));
    const request = open.call.request as RelayableRequest;
    const bytes = this.#encode({ kind: 'relay', requestId: open.id, targets, request });
    if (bytes.length > MESSAGE_BYTES_MAX) {
      for (const member of alive) giveUp(open, member, refuseTooLarge(bytes.length));
      return;
    }
    const relay = { delegate, isRepeated, dueMs: Number.POSITIVE_INFINITY, repeatedTo: [] };
    open.relay = relay;
    links.sendRequest(open, {
      member: delegate,
      bytes,
      onCrossed: (nowMs) => this.#awaitReplies(open, relay, nowMs),
      onDropped: () => {
        open.relay = undefined;
        for (const member of alive) giveUp(open, member);
      },
    });
  }

  /** Repeats the relays that may have been lost with a delegate, in their order. */
  bypass(delegate: MemberIndex): void {
    const { counters, links, listPending } = this.#dependencies;
    const relayed = listPending().filter(({ relay }) => relay?.delegate === delegate);
    if (relayed.length === 0) return;
    this.#demote(delegate);
    this.#doubts.delete(delegate);
    links.connectionTo(delegate).withdraw(new Set(relayed.map(({ id }) => id)));
    relayed.sort((one, other) => one.sentMs - other.sentMs || (one.id - other.id) | 0);
    counters.relaysRepeated += relayed.length;
    for (const open of relayed) this.send(open, delegate);
  }

  /** Looks for evidence of lost relays. */
  sweep(pending: readonly PendingRequest[], nowMs: number): void {
    const { map } = this.#dependencies;
    /** For each delegate, a request that it has not acknowledged; if possible an urgent one. */
    const unacknowledged = new Map<MemberIndex, PendingRequest>();
    for (const open of pending) {
      const { relay } = open;
      if (relay === undefined || open.waiting === 0) continue;
      const { delegate, dueMs } = relay;
      if (dueMs <= nowMs) this.#repeatIfLost(open, relay, nowMs);
      else if (dueMs < Number.POSITIVE_INFINITY) continue;
      else if (!unacknowledged.has(delegate) || isAwaited(open)) unacknowledged.set(delegate, open);
    }
    for (const [delegate, open] of unacknowledged) {
      if (!map.isAlive(delegate) || this.#isSilentAlone(delegate, open, nowMs))
        this.bypass(delegate);
    }
  }

  /** Senders begin with different delegates, which spreads the work of relaying. */
  #chooseDelegate(alive: readonly MemberIndex[]): MemberIndex {
    const { memberCount, self } = this.#dependencies.map;
    const rankOf = (member: MemberIndex) => {
      return (this.#demotions[member] ?? 0) * memberCount + ((member + self) % memberCount);
    };
    return alive.reduce((best, member) => (rankOf(member) < rankOf(best) ? member : best));
  }

  #demote(member: MemberIndex): void {
    this.#demotionCount += 1;
    this.#demotions[member] = this.#demotionCount;
  }

  /** If no client waits, the members get their whole timeout before anything is repeated. */
  #awaitReplies(open: PendingRequest, relay: Relaying, nowMs: number): void {
    const { budgetMs } = open.call;
    relay.dueMs = nowMs + (isAwaited(open) ? REPLY_SHARE * budgetMs : budgetMs);
    if (!isAwaited(open)) open.deadlineMs = Math.max(open.deadlineMs, relay.dueMs + budgetMs);
  }

  #repeatIfLost(open: PendingRequest, relay: Relaying, nowMs: number): void {
    const { counters, links, map } = this.#dependencies;
    for (const member of open.members) {
      if (member === relay.delegate || relay.repeatedTo.includes(member)) continue;
      if (!isWaitingFor(open, member) || !map.isAlive(member)) continue;
      const connection = links.connectionTo(member);
      connection.pingUnlessAnswered(relay.dueMs, nowMs);
      if (connection.answeredMs < relay.dueMs) continue;
      counters.relaysRepeated += 1;
      if (!open.transit?.isAnswered && !relay.isRepeated) {
        this.send(open);
        return;
      }
      relay.repeatedTo.push(member);
      this.#sendDirectly(open, member);
      // A delegate that reaches none of its neighbors would delay every request.
      const isAlone = relay.repeatedTo.length === open.members.length - 1;
      if (isAlone && !isWaitingFor(open, relay.delegate)) this.#demote(relay.delegate);
    }
  }

  /**
   * Whether the silence of a delegate is its own. After a stop of the link, a neighbor may merely
   * be the first to answer, so the neighbor must answer again after some time.
   */
  #isSilentAlone(delegate: MemberIndex, open: PendingRequest, nowMs: number): boolean {
    const { links, map } = this.#dependencies;
    const { dueMs, silentSinceMs } = links.connectionTo(delegate);
    const known = this.#doubts.get(delegate);
    const doubt = known?.silentSinceMs === silentSinceMs ? known : undefined;
    const waitMs = dueMs + (isAwaited(open) ? 0 : PATIENCE_MS);
    const sinceMs = (doubt?.witnessedMs ?? silentSinceMs) + waitMs;
    if (nowMs < sinceMs) return false;
    const neighbors = open.members
      .filter((member) => member !== delegate && map.isAlive(member))
      .map((member) => links.connectionTo(member));
    for (const neighbor of neighbors) neighbor.pingUnlessAnswered(sinceMs, nowMs);
    if (!neighbors.some(({ answeredMs }) => answeredMs >= sinceMs)) return false;
    if (doubt === undefined) this.#doubts.set(delegate, { silentSinceMs, witnessedMs: nowMs });
    return doubt !== undefined;
  }

  #sendDirectly(open: PendingRequest, member: MemberIndex): void {
    const { giveUp, links } = this.#dependencies;
    const bytes = this.#encode({ kind: 'request', requestId: open.id, request: open.call.request });
    links.sendRequest(open, { member, bytes, onDropped: () => giveUp(open, member) });
  }

  #encode(message: Message): Buffer {
    this.#message.clear();
    writeMessage(this.#message, message);
    return this.#message.copy();
  }
}

function isAwaited({ transit }: PendingRequest): boolean {
  return transit?.priority === 'urgent' && !transit.isOverdue;
}
