// Detects cluster clients that do not identify themselves, so that they can be redirected when
// slots have moved. ioredis fetches the slot map on a separate connection, so its request
// connections look like those of a non-cluster client. But all their keys belong to the node that
// they contact, which a non-cluster client cannot keep up for long by chance.
//
// The keys of a listing are not left to chance: SCAN and KEYS go slot by slot, so a whole result
// page may belong to one node. Therefore the latest keys must also be scattered over most of the
// node's slots, and not in their order. A client with the whole list could order it in any way, so
// after its own listing only its new data counts.
//
// As long as this node still serves requests for slots that have moved, nothing prompts such a
// client to refresh its slot map. So it gets MOVED, at a moment that connection/redirects.ts
// chooses.

import { type NodeId, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { Store } from '../../cluster/node/store.ts';

/** Evidence threshold in nats. A non-cluster client reaches it once in 10^15 connections. */
const THRESHOLD_NATS = 35;
/** The slots of a node are divided into this many equal parts, in their order. */
const PARTS = 16;
/** Keys are scattered if this many of the latest slots are in at least SCATTERED_PARTS parts. */
const LATEST_SLOTS = 32;
const SCATTERED_PARTS = 12;
/** After this many consecutive commands for this node's slots, the client's map is current. */
const CHECKED_COMMANDS = 1_000;
/**
 * How long the slot owners must be unchanged to count as stable. Nodes that still disagree on the
 * owners would redirect a client back and forth.
 */
const STABLE_MS_MIN = 1_000;

/** The slots for which clients should contact this node. */
export class OwnSlots {
  readonly #store: Store;
  /** The part of each slot, from 1; 0 for the slots of other nodes. */
  readonly #parts = new Uint8Array(SLOT_COUNT);
  #tag = '';
  #nats = 0;
  #self: NodeId | undefined;
  /** When isStable() first saw the current owners. */
  #seenMs: number | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  has(slot: Slot): boolean {
    return this.findPart(slot) !== undefined;
  }

  /** Returns which part of this node's slots has the slot; undefined if another node has it. */
  findPart(slot: Slot): number | undefined {
    this.#refresh();
    return this.#parts[slot] || undefined;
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
    const own = owners.filter(({ owner }) => owner === self);
    const slots = SlotSet.ofSpans(own.map(({ from, to }) => ({ fromSlot: from, toSlot: to })));
    const count = slots.size;
    this.#parts.fill(0);
    for (const [index, slot] of [...slots].entries()) {
      this.#parts[slot] = 1 + Math.floor((index * PARTS) / count);
    }
    this.#nats = count === 0 ? 0 : -Math.log(count / SLOT_COUNT);
  }
}

/**
 * Whether the accessed parts look random. They must rise and fall at least twice each, because an
 * ordered listing that begins in the middle of the slots wraps around once.
 */
function areScattered(parts: readonly number[]): boolean {
  const steps = parts.slice(1).map((part, index) => part - (parts[index] as number));
  const rises = steps.filter((step) => step > 0).length;
  const falls = steps.filter((step) => step < 0).length;
  return Math.min(rises, falls) > 1 && new Set(parts).size >= SCATTERED_PARTS;
}

/** The cluster-client detection state of one connection. */
export class ClusterClientDetector {
  /** The slots that the client has accessed; undefined once the client has been classified. */
  #slots: Set<Slot> | undefined = new Set();
  #nats = 0;
  readonly #latestParts: number[] = [];
  #hasListedKeys = false;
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

  noteListing(): void {
    this.#hasListedKeys = true;
  }

  /** Records the slot of a key. Call it for each key until the client is classified. */
  record(slot: Slot, own: OwnSlots, addsData: boolean): void {
    if (this.#slots === undefined || this.#slots.has(slot)) return;
    const part = own.findPart(slot);
    // With a single node all slots are local, so nothing can be learned.
    if (part === undefined || own.nats === 0) {
      this.#slots = undefined;
      return;
    }
    if (this.#hasListedKeys && !addsData) return;
    this.#slots.add(slot);
    this.#nats += own.nats;
    this.#latestParts.push(part);
    if (this.#latestParts.length > LATEST_SLOTS) this.#latestParts.shift();
    if (this.#nats < THRESHOLD_NATS || !areScattered(this.#latestParts)) return;
    this.#isClusterClient = true;
    this.#slots = undefined;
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
