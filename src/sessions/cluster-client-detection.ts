// Detects cluster clients that do not identify themselves, so that they can be redirected when
// slots have moved. ioredis fetches the slot map on a separate connection, so its request
// connections look like those of a non-cluster client. But all their keys belong to the node that
// they contact, which a non-cluster client cannot keep up for long by chance.
//
// As long as this node still serves requests for slots that have moved, nothing prompts such a
// client to refresh its slot map. So it gets MOVED, at a moment that connection/redirects.ts
// chooses.

import { type NodeId, SLOT_COUNT, type Slot } from '../base/ids.ts';
import type { Store } from '../node/store.ts';

/** Evidence threshold in nats. A non-cluster client reaches it once in 10^15 connections. */
const THRESHOLD_NATS = 35;
/**
 * SCAN and KEYS list keys by slot, so any client that reads the listed keys stays on one node for
 * long. A run of ascending slots is evidence only up to this length.
 */
const ASCENDING_SLOTS_MAX = 7;
/** After this many consecutive commands for this node's slots, the client's map is current. */
const CHECKED_COMMANDS = 1_000;
/** Nodes that do not agree on the owners yet would send a client back and forth. */
const STABLE_MS_MIN = 1_000;

/** The slots for which clients should contact this node. */
export class OwnSlots {
  readonly #store: Store;
  readonly #isOwn = new Uint8Array(SLOT_COUNT);
  #tag = '';
  #nats = 0;
  #self: NodeId | undefined;
  /** When isStable() first saw the current owners. */
  #seenMs: number | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  has(slot: Slot): boolean {
    this.#refresh();
    return this.#isOwn[slot] === 1;
  }

  /** The negative logarithm of the probability that a random key belongs to this node. */
  get nats(): number {
    this.#refresh();
    return this.#nats;
  }

  /** The id of this node. */
  get self(): NodeId {
    this.#self ??= this.#store.cluster.status().self;
    return this.#self;
  }

  /** Whether the other nodes have had time to learn of the current owners. */
  isStable(nowMs: number): boolean {
    this.#refresh();
    this.#seenMs ??= nowMs;
    return nowMs - this.#seenMs >= STABLE_MS_MIN;
  }

  #refresh(): void {
    const tag = this.#store.cluster.ownersTag();
    if (tag === this.#tag) return;
    this.#tag = tag;
    this.#seenMs = undefined;
    const { owners, self } = this.#store.cluster.status();
    this.#isOwn.fill(0);
    for (const { from, to, owner } of owners) {
      if (owner === self) this.#isOwn.fill(1, from, to + 1);
    }
    const count = this.#isOwn.reduce((sum, each) => sum + each, 0);
    this.#nats = count === 0 ? 0 : -Math.log(count / SLOT_COUNT);
  }
}

/** The cluster-client detection state of one connection. */
export class ClusterClientDetector {
  /** The slots that the client has accessed; undefined once the client has been classified. */
  #slots: Set<Slot> | undefined = new Set();
  #nats = 0;
  #previousSlot = 0;
  #ascendingSlots = 0;
  #isClusterClient = false;
  #checksLeft = 0;

  get isUndecided(): boolean {
    return this.#slots !== undefined;
  }

  get isClusterClient(): boolean {
    return this.#isClusterClient;
  }

  /** Whether the client may not know yet that slots have moved. */
  get mayBeOutdated(): boolean {
    return this.#checksLeft > 0;
  }

  /** Records the slot of a key. Call it for each key until the client is classified. */
  record(slot: Slot, own: OwnSlots): void {
    if (this.#slots === undefined || this.#slots.has(slot)) return;
    this.#ascendingSlots = slot >= this.#previousSlot ? this.#ascendingSlots + 1 : 1;
    this.#previousSlot = slot;
    if (this.#ascendingSlots > ASCENDING_SLOTS_MAX && own.has(slot)) return;
    this.#slots.add(slot);
    this.#nats += own.nats;
    this.#isClusterClient = own.has(slot) && this.#nats >= THRESHOLD_NATS;
    // With a single node all slots are local, so nothing can be learned.
    if (this.#isClusterClient || !own.has(slot) || own.nats === 0) this.#slots = undefined;
  }

  /** Restarts the checks. Call it when this node has given up slots. */
  afterMove(): void {
    if (this.#isClusterClient) this.#checksLeft = CHECKED_COMMANDS;
  }

  /**
   * Checks a command after a migration. Returns whether the client must be redirected for `slot`.
   */
  check(slot: Slot, own: OwnSlots, nowMs: number): boolean {
    if (!this.mayBeOutdated) return false;
    const isOwn = own.has(slot);
    this.#checksLeft = isOwn ? this.#checksLeft - 1 : CHECKED_COMMANDS;
    return own.isStable(nowMs) && !isOwn;
  }
}
