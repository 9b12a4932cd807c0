// Finds cluster clients that do not say that they are one, so that they hear when slots have moved.
// ioredis asks for the slots on a connection of its own, and those with its requests look like
// those of a plain client. But all their keys belong to the node that they ask, which a plain
// client does not manage for long.
//
// While this node still answers for slots that have moved, nothing tells such a client to look for
// the others. So it gets MOVED once, for a command that came alone: within a pipeline some clients
// pass the error on.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { Store } from '../../../node/store.ts';

/** When the keys of a plain client are so seldom all here: once in 10^15 connections. */
const SURE_NATS = 35;
/** Commands that are looked at after a move. If this node is right for all, the client knows. */
const CHECKS = 50;

/** The slots for which clients should ask this node. */
export class OwnSlots {
  readonly #store: Store;
  readonly #isOwn = new Uint8Array(SLOT_COUNT);
  #tag = '';
  #nats = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  has(slot: Slot): boolean {
    this.#follow();
    return this.#isOwn[slot] === 1;
  }

  /** How unlikely it is that a key belongs here: the negative logarithm of the chance. */
  get nats(): number {
    this.#follow();
    return this.#nats;
  }

  #follow(): void {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tag) return;
    this.#tag = tag;
    const { owners, self } = this.#store.cluster.status();
    this.#isOwn.fill(0);
    for (const { from, to, owner } of owners) {
      if (owner === self) this.#isOwn.fill(1, from, to + 1);
    }
    const count = this.#isOwn.reduce((sum, each) => sum + each, 0);
    this.#nats = count === 0 ? 0 : -Math.log(count / SLOT_COUNT);
  }
}

/** What is known of the client of one connection. */
export class SlotHabit {
  /** The slots that it has asked for; undefined when it is decided what it is. */
  #slots: Set<Slot> | undefined = new Set();
  #nats = 0;
  #isClusterClient = false;
  #checksLeft = 0;

  get isUndecided(): boolean {
    return this.#slots !== undefined;
  }

  /** Whether the client may not know yet that slots have moved. */
  get mayBeOutdated(): boolean {
    return this.#checksLeft > 0;
  }

  /** Call it with the slot of each key until it is decided. */
  note(slot: Slot, own: OwnSlots): void {
    if (this.#slots === undefined || this.#slots.has(slot)) return;
    this.#slots.add(slot);
    this.#nats += own.nats;
    this.#isClusterClient = own.has(slot) && this.#nats >= SURE_NATS;
    // With one node everything belongs to it, and nothing can be learned.
    if (this.#isClusterClient || !own.has(slot) || own.nats === 0) this.#slots = undefined;
  }

  /** Call it when this node has given up slots. */
  afterMove(): void {
    if (this.#isClusterClient) this.#checksLeft = CHECKS;
  }

  /** Looks at a command after a move: whether the client has to hear that `slot` is elsewhere. */
  check(slot: Slot, own: OwnSlots): boolean {
    this.#checksLeft -= 1;
    return !own.has(slot);
  }
}
