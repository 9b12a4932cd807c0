// Tracks the slots that two nodes both replicate: a hash tree over these slots, and the time at
// which they were last in sync.
//
// The shape of the tree is described in hash-tree.ts. The leaves are the digests of the shared
// slots, and each inner node is the XOR of its children. The engine updates the digest of a slot
// and a change counter on every write. Inner nodes are recomputed only when they are needed and a
// counter has changed. A write therefore costs one counter update, and the cost of a comparison is
// proportional to the changes since the previous comparison.
//
// Sources: Merkle: "A Digital Signature Based on a Conventional Encryption Function" (CRYPTO '87);
// DeCandia et al.: "Dynamo" (SOSP 2007), section 4.7.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { CHANGES_SLOTS } from '../../../parts/storage/engine.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import {
  DIGEST_BYTES,
  digestCountOf,
  FAN_OUT,
  FIRST_LEAF,
  FIRST_NODE_OF_64_SLOTS,
  firstChildOf,
  isLeaf,
  type NodeDigests,
  ROOT_FAN_OUT,
  slotOfLeaf,
  type TreeNode,
} from '../../protocol/hash-tree.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';

const NO_WORDS = new Int32Array(2 * SLOT_COUNT);

export class SharedSlots {
  readonly #keyspace: Keyspace;
  readonly slots: SlotSet;
  /** `slots` as a bitmap, with one byte for each parent of leaves. */
  readonly #bits: Buffer;
  /** Digests of all slots, two words each. The engine owns this array and keeps it up to date. */
  #slotWords: Int32Array = NO_WORDS;
  /**
   * Digests of the inner nodes. The digest of node n is at indexes 2n and 2n + 1. The root has no
   * digest.
   */
  readonly #words = new Int32Array(2 * FIRST_LEAF);
  /** The engine's change counters at the time when `#words` was computed. */
  readonly #changes = new Float64Array(SLOT_COUNT / CHANGES_SLOTS);

  constructor(keyspace: Keyspace, slots: SlotSet) {
    this.#keyspace = keyspace;
    this.slots = slots;
    this.#bits = slots.toBits();
  }

  /** Brings the inner nodes up to date with the engine. */
  refresh(engine: NodeEngine): void {
    const table = engine.digests(this.#keyspace.number);
    if (table === undefined) return;
    this.#slotWords = table.words;
    for (let top = 1; top <= ROOT_FAN_OUT; top++) {
      const from = firstChildOf(top);
      let hasChanged = false;
      for (let node = from; node < from + FAN_OUT; node++) {
        const changes = table.changes[node - FIRST_NODE_OF_64_SLOTS] as number;
        if (changes === this.#changes[node - FIRST_NODE_OF_64_SLOTS]) continue;
        this.#changes[node - FIRST_NODE_OF_64_SLOTS] = changes;
        const first = firstChildOf(node);
        for (let child = first; child < first + FAN_OUT; child++) this.#sumSlots(child);
        this.#recompute(node);
        hasChanged = true;
      }
      if (hasChanged) this.#recompute(top);
    }
  }

  /**
   * Returns the digests of a node's children, or of the node itself if it is a leaf. Inner nodes
   * reflect the latest refresh(); leaves may be newer.
   */
  digestsOf(node: TreeNode): NodeDigests {
    const digests = Buffer.allocUnsafe(digestCountOf(node) * DIGEST_BYTES);
    const first = isLeaf(node) ? node : firstChildOf(node);
    for (let at = 0; at < digests.length; at += DIGEST_BYTES) {
      const each = first + at / DIGEST_BYTES;
      digests.writeInt32BE(this.#word(each, 0), at);
      digests.writeInt32BE(this.#word(each, 1), at + 4);
    }
    return { node, digests };
  }

  /** Computes the digest of a node whose children are leaves. */
  #sumSlots(node: TreeNode): void {
    const first = slotOfLeaf(firstChildOf(node));
    const words = this.#slotWords;
    let high = 0;
    let low = 0;
    for (let bits = this.#bits[first >> 3] as number, at = 2 * first; bits !== 0; bits >>= 1) {
      const mask = -(bits & 1);
      high ^= (words[at++] as number) & mask;
      low ^= (words[at++] as number) & mask;
    }
    this.#words[2 * node] = high;
    this.#words[2 * node + 1] = low;
  }

  #recompute(node: TreeNode): void {
    const first = firstChildOf(node);
    let high = 0;
    let low = 0;
    for (let child = first; child < first + FAN_OUT; child++) {
      high ^= this.#word(child, 0);
      low ^= this.#word(child, 1);
    }
    this.#words[2 * node] = high;
    this.#words[2 * node + 1] = low;
  }

  /** The high (0) or low (1) half of the digest of a node; 0 for slots that are not shared. */
  #word(node: TreeNode, half: 0 | 1): number {
    if (!isLeaf(node)) return this.#words[2 * node + half] as number;
    const slot = slotOfLeaf(node);
    return this.slots.has(slot) ? (this.#slotWords[2 * slot + half] as number) : 0;
  }
}

/** The slots that this node shares with each other member, by keyspace. */
export class SlotSharing {
  readonly #view: ClusterView;
  readonly #shared = new Map<string, { readonly epoch: number; readonly tree: SharedSlots }>();

  constructor(view: ClusterView) {
    this.#view = view;
  }

  with(member: MemberIndex, keyspace: Keyspace): SharedSlots {
    const view = this.#view;
    const name = nameOf(keyspace, member);
    const known = this.#shared.get(name);
    if (known !== undefined && known.epoch === view.epoch) return known.tree;
    const slots = view.heldBy(keyspace, view.self).intersection(view.heldBy(keyspace, member));
    const tree = known?.tree.slots.equals(slots) ? known.tree : new SharedSlots(keyspace, slots);
    this.#shared.set(name, { epoch: view.epoch, tree });
    return tree;
  }
}

/** Slots that were compared with a member: all that both nodes replicate in this range. */
export interface ComparedSlots {
  readonly member: MemberIndex;
  readonly keyspace: Keyspace;
  readonly fromSlot: Slot;
  /** Last slot of the range (inclusive). */
  readonly toSlot: Slot;
}

/** A range of slots with the same sync time, both ends inclusive. */
export interface SyncedSlots {
  readonly fromSlot: Slot;
  readonly toSlot: Slot;
  /**
   * When the range was last in sync with all other primaries, in ms since 1970; 0 if it never was.
   */
  readonly inSyncMs: number;
}

/** Sync times of the slots of one keyspace with one member, in ms since 1970; 0 for never. */
interface KeyspaceSyncTimes {
  /** Sync time of every shared slot that has no entry in `exceptions`. */
  commonMs: number;
  readonly exceptions: Map<Slot, number>;
}

/**
 * Records, for each slot of this node and each other primary, when the two copies were last known
 * to be in sync. Every write before that time is in both copies. The times are kept in memory and
 * are lost on restart. After a comparison of all slots nearly all times are equal, so they are
 * stored as one time and a few exceptions.
 */
export class SyncTimes {
  readonly #view: ClusterView;
  readonly #sharing: SlotSharing;
  readonly #times = new Map<string, KeyspaceSyncTimes>();

  constructor(view: ClusterView, sharing: SlotSharing) {
    this.#view = view;
    this.#sharing = sharing;
  }

  /**
   * Clears all sync times. Call this after a topology change, because the times are not valid for
   * newly shared slots.
   */
  forget(): void {
    this.#times.clear();
  }

  /** Records that the compared slots were in sync at `atMs`, except for those in `except`. */
  note(compared: ComparedSlots, except: ReadonlySet<Slot>, atMs: number): void {
    const { keyspace, member, fromSlot, toSlot } = compared;
    const { exceptions, ...times } = this.#timesOf(keyspace, member);
    if (fromSlot === 0 && toSlot === SLOT_COUNT - 1) {
      const kept = [...except].map(
        (slot) => [slot, exceptions.get(slot) ?? times.commonMs] as const,
      );
      this.#times.set(nameOf(keyspace, member), { commonMs: atMs, exceptions: new Map(kept) });
      return;
    }
    for (const slot of this.#sharing.with(member, keyspace).slots.within(compared)) {
      if (!except.has(slot)) exceptions.set(slot, atMs);
    }
  }

  /** The oldest sync time of all slots shared with `member`; 0 if a slot was never in sync. */
  oldestMs(keyspaces: readonly Keyspace[], member: MemberIndex): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const keyspace of keyspaces) {
      const { slots } = this.#sharing.with(member, keyspace);
      const { commonMs, exceptions } = this.#timesOf(keyspace, member);
      if (exceptions.size < slots.size) oldest = Math.min(oldest, commonMs);
      for (const ms of exceptions.values()) oldest = Math.min(oldest, ms);
    }
    return oldest === Number.POSITIVE_INFINITY ? 0 : oldest;
  }

  /**
   * Returns the sync times, as ranges, of all slots that this node shares with at least one other
   * node.
   */
  slotsOf(keyspace: Keyspace): SyncedSlots[] {
    const runs: { fromSlot: Slot; toSlot: Slot; inSyncMs: number }[] = [];
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      const inSyncMs = this.#inSyncMs(keyspace, slot);
      if (inSyncMs === undefined) continue;
      const last = runs.at(-1);
      if (last?.toSlot === slot - 1 && last.inSyncMs === inSyncMs) last.toSlot = slot;
      else runs.push({ fromSlot: slot, toSlot: slot, inSyncMs });
    }
    return runs;
  }

  #inSyncMs(keyspace: Keyspace, slot: Slot): number | undefined {
    const { self } = this.#view;
    const replicas = this.#view.replicas(keyspace, slot);
    if (replicas.length < 2 || !replicas.includes(self)) return undefined;
    const others = replicas.map((member) => {
      const { commonMs, exceptions } = this.#timesOf(keyspace, member);
      return member === self ? Number.POSITIVE_INFINITY : (exceptions.get(slot) ?? commonMs);
    });
    return Math.min(...others);
  }

  #timesOf(keyspace: Keyspace, member: MemberIndex): KeyspaceSyncTimes {
    const name = nameOf(keyspace, member);
    return this.#times.getOrInsertComputed(name, () => ({ commonMs: 0, exceptions: new Map() }));
  }
}

function nameOf({ number }: Keyspace, member: MemberIndex): string {
  return `${number} ${member}`;
}
