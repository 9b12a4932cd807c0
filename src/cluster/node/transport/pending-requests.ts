// The pending requests of this node to its peers, by id. Ids are consecutive and requests last
// milliseconds, so the id modulo the table size directly gives the index of a request. A Map costs
// twice as much here, because of the garbage that it leaves when entries are added and removed all
// the time. Requests without a deadline may last for days, and are kept apart from the table.

import { assert } from '../../../base/assert.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { COPIES_MAX } from '../../../dynamo/protocol/keyspace.ts';
import type { OutgoingRequest, Priority } from '../../../dynamo/protocol/peers.ts';

const SLOTS_MIN = 64;

export interface PendingRequest {
  readonly id: number;
  readonly call: OutgoingRequest;
  readonly members: readonly MemberIndex[];
  /** Bit i is set while members[i] has not responded. Never 0 for a request in the table. */
  waiting: number;
  readonly sentMs: number;
  deadlineMs: number;
  /** The time at which to call onSlow; Infinity if it has been called or is not wanted. */
  slowMs: number;
  /** Set if the request was sent to a delegate, which relays it to the other members. */
  relay: Relaying | undefined;
  /** Set if the request goes to another data center. */
  transit: Transit | undefined;
}

/** See far/relays.ts. */
export interface Relaying {
  readonly delegate: MemberIndex;
  readonly isRepeated: boolean;
  /** The time at which the replies are late; Infinity until the relay has crossed the link. */
  dueMs: number;
  /** The members that have been sent the request directly. */
  readonly repeatedTo: MemberIndex[];
}

/** See far/far-links.ts. */
export interface Transit {
  readonly priority: Priority;
  /** The epoch of the topology by which the request was routed. */
  readonly epoch: number;
  /** The numbers of its messages that are queued or in flight. */
  readonly uncrossed: Set<number>;
  /** Whether a member of another data center has replied. */
  isAnswered: boolean;
  /** Whether its budget is spent, so that no client waits any more. */
  isOverdue: boolean;
}

export function isWaitingFor({ members, waiting }: PendingRequest, member: MemberIndex): boolean {
  return (waiting & (1 << members.indexOf(member))) !== 0;
}

export class PendingRequests {
  /**
   * The table's entries. The length is a power of two, and at most half of the entries are in use.
   */
  #slots = new Array<PendingRequest | undefined>(SLOTS_MIN).fill(undefined);
  readonly #unlimited = new Map<number, PendingRequest>();
  #size = 0;
  #lastId: number;

  /** Request ids have 32 bits and continue after `lastId`. */
  constructor(lastId: number) {
    this.#lastId = lastId;
  }

  /** The number of requests that have a deadline. */
  get size(): number {
    return this.#size;
  }

  /**
   * Adds a request to between 1 and COPIES_MAX distinct members. The array must not change
   * afterwards.
   */
  open(members: readonly MemberIndex[], call: OutgoingRequest, nowMs: number): PendingRequest {
    const count = members.length;
    assert(
      count > 0 && count <= COPIES_MAX,
      "the number of recipients must fit the request's bit mask",
    );
    if (this.#size * 2 >= this.#slots.length) this.#grow();
    const id = this.nextId();
    const open: PendingRequest = {
      id,
      call,
      members,
      waiting: 2 ** count - 1,
      sentMs: nowMs,
      deadlineMs: nowMs + call.budgetMs,
      slowMs: nowMs + (call.slowAfterMs ?? Number.POSITIVE_INFINITY),
      relay: undefined,
      transit: undefined,
    };
    if (call.budgetMs === Number.POSITIVE_INFINITY) this.#unlimited.set(id, open);
    else {
      this.#slots[this.#slotOf(id)] = open;
      this.#size += 1;
    }
    return open;
  }

  /**
   * Marks `member` as done, with or without a response. Returns undefined if it was not awaited.
   */
  settle(id: number, member: MemberIndex): OutgoingRequest | undefined {
    const slotted = this.#slots[this.#slotOf(id)];
    const open = slotted?.id === id ? slotted : this.#unlimited.get(id);
    if (open === undefined || !isWaitingFor(open, member)) return undefined;
    open.waiting &= ~(1 << open.members.indexOf(member));
    if (open.waiting === 0 && open !== slotted) this.#unlimited.delete(id);
    else if (open.waiting === 0) {
      this.#slots[this.#slotOf(id)] = undefined;
      this.#size -= 1;
    }
    return open.call;
  }

  find(id: number): PendingRequest | undefined {
    const slotted = this.#slots[this.#slotOf(id)];
    return slotted?.id === id ? slotted : this.#unlimited.get(id);
  }

  /** Whether `member` received request `id` through a delegate, and not from this node. */
  isRelayed(id: number, member: MemberIndex): boolean {
    const open = this.#slots[this.#slotOf(id)];
    return open?.id === id && open.relay !== undefined && open.relay.delegate !== member;
  }

  /** Returns a copy of the pending requests, so that the table may change during iteration. */
  list(): PendingRequest[] {
    return [...this.listWithDeadline(), ...this.#unlimited.values()];
  }

  listWithDeadline(): PendingRequest[] {
    return this.#slots.filter((open) => open !== undefined);
  }

  /** Returns an id that no pending request has. */
  nextId(): number {
    let id = this.#lastId;
    do id = (id + 1) >>> 0;
    while (this.#slots[this.#slotOf(id)] !== undefined || this.#unlimited.has(id));
    this.#lastId = id;
    return id;
  }

  #slotOf(id: number): number {
    return id & (this.#slots.length - 1);
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Array<PendingRequest | undefined>(old.length * 2).fill(undefined);
    for (const open of old) if (open !== undefined) this.#slots[this.#slotOf(open.id)] = open;
  }
}
