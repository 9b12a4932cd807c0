// Notifies clients that asked for it (CLIENT MAINT_NOTIFICATIONS) when they should switch to other
// nodes. They finish their in-flight requests here and continue there without an error. Closing the
// connection instead could lose a request that the client sends at that moment.
//
//   SMIGRATED number [[this node, other node, "0-99,200"], …]    slots that this node has given up
//   SMIGRATED number [[dead node, other node, "0-99,200"], …]    slots that others have taken over
//   MOVING number 0 null                                         connect to the same address again
//
// Clients ignore a notice number that they have already seen from any node. So the number combines
// the time with this node's index in the member list.

import { joinAddress, type NodeId, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { ClusterStatus, MemberStatus, OwnedRange } from '../../../cluster/node/status.ts';
import type { Store } from '../../../cluster/node/store.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import type { Session } from '../../../redis/sessions/session.ts';
import { clientEndpoint } from '../commands/cluster-commands.ts';

/** An upper bound on the number of nodes in a cluster. */
const NODES_MAX = 1_024;
/**
 * When a node returns, several nodes hand it slots at the same time. node-redis fails if a second
 * notice names a node to which it is still connecting, so nodes take turns, based on cluster time.
 */
const TURN_MS = 1_000;
const TURNS = 5;

const ALL_SLOTS = [{ from: 0 as Slot, to: (SLOT_COUNT - 1) as Slot }];

interface Move {
  readonly number: number;
  readonly status: ClusterStatus;
  readonly from: NodeId;
  /** Maps each receiving node to its new slot ranges, as text. */
  readonly slots: ReadonlyMap<NodeId, readonly string[]>;
}

export class SlotNotices {
  readonly #store: Store;
  #tag = '';
  /** The slots for which clients contact this node. */
  #own: readonly OwnedRange[] = [];
  /** This node and its index, as the member list had them last. A removed node is not listed. */
  #member: MemberStatus | undefined;
  #memberIndex = 0;
  #lastMove: Move | undefined;
  /** The time used in the last notice number. Each notice uses a different time. */
  #lastNoticeMs = 0;
  #tagOfAll = '';
  /** The whole ring at the time of the last check for dead nodes. */
  #all: readonly OwnedRange[] = [];

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * Returns the milliseconds until this node's next turn to announce the slots that it has given
   * up.
   */
  untilTurnMs(): number {
    const periodMs = TURNS * TURN_MS;
    const ownMs = (this.#memberIndex % TURNS) * TURN_MS;
    return periodMs - ((this.#store.wallMs() - ownMs) % periodMs);
  }

  /**
   * Returns the milliseconds until this node may announce that it stops. That is midway between two
   * turns, because another node may be handing slots to a node that has just returned.
   */
  untilLeaveMs(): number {
    return (1.5 * TURN_MS - (this.#store.wallMs() % TURN_MS)) % TURN_MS;
  }

  /** Whether this node has given up slots since the last call. */
  detectMovedSlots(): boolean {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tag) return false;
    this.#tag = tag;
    const previous = this.#own;
    const status = this.#status();
    this.#own = status.owners.filter(({ owner }) => owner === status.self);
    return this.#giveUp(status, previous, status.owners);
  }

  /**
   * Returns the nodes that have died since the last call, if this node is responsible for
   * announcing them: it is the first live member, a majority is alive, and the cluster has one data
   * center. A client of several nodes is thus notified once.
   */
  detectDeadNodes(): NodeId[] {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tagOfAll) return [];
    this.#tagOfAll = tag;
    const { members, owners, self } = this.#status();
    const previous = new Set(this.#all.map(({ owner }) => owner));
    this.#all = owners;
    const alive = members.filter(({ isAlive }) => isAlive);
    const isSingleDataCenter = new Set(members.map(({ dataCenter }) => dataCenter)).size === 1;
    if (!isSingleDataCenter || 2 * alive.length <= members.length || alive[0]?.id !== self)
      return [];
    const isDead = ({ id, isAlive, health }: MemberStatus) => {
      return !isAlive && health.state !== 'left' && previous.has(id);
    };
    return members.filter(isDead).map(({ id }) => id);
  }

  /**
   * Prepares a notice that gives up all slots on behalf of a dead node. Returns false if no node
   * has taken any over.
   */
  giveUpSlotsOf(dead: NodeId): boolean {
    const status = this.#status();
    return this.#giveUp(status, ALL_SLOTS, status.owners, dead);
  }

  /**
   * Prepares a notice that gives up every slot that a client may believe to be here. Returns false
   * if there is no other node.
   */
  prepareDepartureNotice(): boolean {
    return this.#giveUp(this.#status(), ALL_SLOTS, this.#store.cluster.ownersWithoutSelf());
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
      for (const givenUp of ranges) {
        const first = Math.max(givenUp.from, range.from);
        const last = Math.min(givenUp.to, range.to);
        if (first > last) continue;
        slots.getOrInsert(owner, []).push(first === last ? `${first}` : `${first}-${last}`);
      }
    }
    if (slots.size === 0) return false;
    this.#lastMove = { number: this.#nextNumber(), status, from, slots };
    return true;
  }

  /**
   * Makes a client learn of moved slots in one way only. After MOVED, node-redis reloads the slot
   * map and closes the connection of a node without slots, which fails the requests in flight.
   */
  notifyOrRedirect(session: Session): void {
    if (session.notices?.how === 'asks-others') this.notifyOfMove(session);
    else session.clientDetector.afterMove();
  }

  /** Sends the latest slot migration notice to a client that switches nodes on such notices. */
  notifyOfMove(session: Session): void {
    if (this.#lastMove === undefined || session.notices?.how !== 'asks-others') return;
    const { from, number, slots, status } = this.#lastMove;
    const addressOf = (id: NodeId): string => {
      const member =
        id === status.self ? this.#member : status.members.find((each) => each.id === id);
      if (member === undefined) return '';
      const { host, port } = clientEndpoint(member, session.localAddress);
      return joinAddress(host, port);
    };
    const moves = [...slots].map(([target, ranges]): Reply => {
      return [addressOf(from), addressOf(target), ranges.join()];
    });
    session.push(['SMIGRATED', number, moves]);
  }

  /**
   * Asks the client to reconnect to the same address. A new connection would lose this connection's
   * state, so a connection with state gets no notice and is closed instead.
   */
  notifyToReconnect(session: Session): void {
    const { database, listening, notices, tracking, watched } = session;
    if (notices?.how !== 'reconnects' || notices.database !== database) return;
    if (listening !== undefined || tracking !== undefined || watched.size > 0) return;
    session.push(['MOVING', this.#nextNumber(), 0, null]);
  }

  #nextNumber(): number {
    this.#lastNoticeMs = Math.max(this.#lastNoticeMs + 1, this.#store.wallMs());
    return this.#lastNoticeMs * NODES_MAX + (this.#memberIndex % NODES_MAX);
  }

  #status(): ClusterStatus {
    const status = this.#store.cluster.status();
    const index = status.members.findIndex(({ id }) => id === status.self);
    if (index >= 0) {
      this.#member = status.members[index];
      this.#memberIndex = index;
    }
    return status;
  }
}
