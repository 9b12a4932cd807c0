// Tells clients that want to know it (CLIENT MAINT_NOTIFICATIONS) when they should ask other nodes.
// They finish what is under way here and go on there, without an error. A connection that is closed
// instead may lose a request which the client sends at that moment.
//
//   SMIGRATED number [[this node, other node, "0-99,200"], …]    slots that this node has given up
//   SMIGRATED number [[dead node, other node, "0-99,200"], …]    slots that others have taken over
//   MOVING number 0 null                                         connect to the same address again
//
// Clients ignore a number that they have seen, from whatever node. So it is made of the time and of
// the place of this node in the list of members.

import { joinAddress, type NodeId, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { ClusterStatus, MemberStatus, OwnedRange, Store } from '../../../node/store.ts';
import { clientEndpoint } from '../commands/cluster-commands.ts';
import type { Reply } from '../protocol/reply.ts';
import type { Session } from '../session/session.ts';

/** Larger than the number of nodes in a cluster. */
const NODES = 1_024;
/**
 * When a node comes back, others give it slots at the same time. node-redis errs when a second one
 * names a node to which it is just connecting, so the nodes speak in turns, by their common time.
 */
const TURN_MS = 1_000;
const TURNS = 5;

const ALL_SLOTS = [{ from: 0 as Slot, to: (SLOT_COUNT - 1) as Slot }];

interface Move {
  readonly number: number;
  readonly status: ClusterStatus;
  readonly from: NodeId;
  /** The slots that each node has got, as text. */
  readonly slots: ReadonlyMap<NodeId, readonly string[]>;
}

export class SlotNotices {
  readonly #store: Store;
  #tag = '';
  /** The slots for which clients ask this node. */
  #own: readonly OwnedRange[] = [];
  /** Of this node in the list of members. */
  #place = 0;
  #lastMove: Move | undefined;
  /** The time in the last number: each notice has another one. */
  #toldMs = 0;
  #tagOfAll = '';
  /** The whole ring as it was when this node last looked for dead ones. */
  #all: readonly OwnedRange[] = [];

  constructor(store: Store) {
    this.#store = store;
  }

  /** Milliseconds until this node may tell what it has given up. */
  untilTurnMs(): number {
    const roundMs = TURNS * TURN_MS;
    const ownMs = (this.#place % TURNS) * TURN_MS;
    return roundMs - ((this.#store.wallMs() - ownMs) % roundMs);
  }

  /** Whether this node has given up slots since the last call. */
  follow(): boolean {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tag) return false;
    this.#tag = tag;
    const before = this.#own;
    const status = this.#store.cluster.status();
    this.#place = placeOf(status);
    this.#own = status.owners.filter(({ owner }) => owner === status.self);
    return this.#giveUp(status, before, status.owners);
  }

  /**
   * The nodes that have died since the last call, if it is this one that tells of them: the first
   * live member of a majority that is in one data center. A client of several nodes hears it once.
   */
  followDeaths(): NodeId[] {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tagOfAll) return [];
    this.#tagOfAll = tag;
    const { members, owners, self } = this.#store.cluster.status();
    const before = new Set(this.#all.map(({ owner }) => owner));
    this.#all = owners;
    const alive = members.filter(({ isAlive }) => isAlive);
    const isOnePlace = new Set(members.map(({ dataCenter }) => dataCenter)).size === 1;
    if (!isOnePlace || 2 * alive.length <= members.length || alive[0]?.id !== self) return [];
    const isDead = ({ id, isAlive, health }: MemberStatus) => {
      return !isAlive && health.state !== 'left' && before.has(id);
    };
    return members.filter(isDead).map(({ id }) => id);
  }

  /** Gives up every slot of a dead node in its name; false if nobody has taken one over. */
  bury(dead: NodeId): boolean {
    const status = this.#store.cluster.status();
    return this.#giveUp(status, ALL_SLOTS, status.owners, dead);
  }

  /**
   * Gives up every slot that some client may believe to be here; false if there is no other node.
   */
  leave(): boolean {
    return this.#giveUp(
      this.#store.cluster.status(),
      ALL_SLOTS,
      this.#store.cluster.ownersWithoutSelf(),
    );
  }

  #giveUp(
    status: ClusterStatus,
    ranges: readonly Pick<OwnedRange, 'from' | 'to'>[],
    owners: readonly OwnedRange[],
    from = status.self,
  ): boolean {
    const slots = new Map<NodeId, string[]>();
    for (const { owner, ...range } of owners) {
      if (owner === from) continue;
      for (const given of ranges) {
        const [first, last] = [Math.max(given.from, range.from), Math.min(given.to, range.to)];
        if (first > last) continue;
        const texts = slots.get(owner) ?? [];
        texts.push(first === last ? `${first}` : `${first}-${last}`);
        slots.set(owner, texts);
      }
    }
    if (slots.size === 0) return false;
    this.#lastMove = { number: this.#nextNumber(status), status, from, slots };
    return true;
  }

  /** Says which slots were given up last, to a client that asks others then. */
  tellOfMove(session: Session): void {
    if (this.#lastMove === undefined || session.notices?.how !== 'asks-others') return;
    const { from, number, slots, status } = this.#lastMove;
    const addressOf = (id: NodeId): string => {
      const member = status.members.find((each) => each.id === id);
      if (member === undefined) return '';
      const { host, port } = clientEndpoint(member, status.self, session.localAddress);
      return joinAddress(host, port);
    };
    const moves = [...slots].map(([target, ranges]): Reply => {
      return [addressOf(from), addressOf(target), ranges.join()];
    });
    session.push(['SMIGRATED', number, moves]);
  }

  /**
   * Has the client connect to the same address again. That one may have lost what this connection
   * knows, so a connection that knows something is closed instead.
   */
  tellToReconnect(session: Session): void {
    const { keyspace, listening, notices, tracking, watched } = session;
    if (notices?.how !== 'reconnects' || notices.keyspace !== keyspace) return;
    if (listening !== undefined || tracking !== undefined || watched.size > 0) return;
    session.push(['MOVING', this.#nextNumber(this.#store.cluster.status()), 0, null]);
  }

  #nextNumber(status: ClusterStatus): number {
    this.#toldMs = Math.max(this.#toldMs + 1, this.#store.wallMs());
    return this.#toldMs * NODES + (placeOf(status) % NODES);
  }
}

function placeOf({ members, self }: ClusterStatus): number {
  return members.findIndex(({ id }) => id === self);
}
