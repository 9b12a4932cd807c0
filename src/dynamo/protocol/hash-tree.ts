// A Merkle tree lets two replicas find the keys in which they differ, without listing all keys. A
// leaf is a hash, or digest, of the keys of one slot (key-digest.ts). An inner node has a digest of
// everything below it. The replicas begin at the root, and descend only where their digests differ.
// repair/comparison.ts sends their messages. The nodes of the tree are numbered level by level:
//
//   0 ───► 1 … 32 ───────► 33 … 288 ─────► 289 … 2,336 ──► 2,337 … 18,720
//   root   of 512 slots    of 64 slots     of 8 slots      of 1 slot
//
// The two replicas take turns in descending one level. If only slot 100 differs:
//
//   A ── digests of the root's children ──► B   node 1 differs
//     ◄─ digests of the children of 1 ─────     node 34 differs
//     ── digests of the children of 34 ───►     node 301 differs
//     ◄─ digests of the children of 301 ───     leaf 2,437 differs, which is slot 100
//
// A node of the tree is compared by the digests of its children, 8 bytes each, and a leaf by its
// own digest. Two equal trees therefore cost the 256 bytes of the root, and each slot that differs
// costs about 64 bytes per level. The keys of a slot are further divided into buckets by their
// hash.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.7.

import type { Slot } from '../../base/ids.ts';

/** Number of a node of the tree; the root is 0. */
export type TreeNode = number;

/** The digests by which a node of the tree is compared. */
export interface NodeDigests {
  readonly node: TreeNode;
  readonly digests: Buffer;
}

export const ROOT: TreeNode = 0;
export const ROOT_FAN_OUT = 32;
export const FAN_OUT = 8;
/**
 * The first tree node that covers 64 slots. The engine tracks whether any slot of such a group has
 * changed.
 */
export const FIRST_NODE_OF_64_SLOTS = 33;
export const FIRST_LEAF = 2_337;
export const NODE_COUNT = 18_721;
export const DIGEST_BYTES = 8;

export const BUCKET_COUNT = 32;
/** Number of hash values in one bucket. */
export const BUCKET_HASHES = 2 ** 32 / BUCKET_COUNT;
export const BUCKETS_BYTES = BUCKET_COUNT * DIGEST_BYTES;

/** Size of the fingerprint of one key's digest, which is compared once two buckets differ. */
export const FINGERPRINT_BYTES = 3;

/** Yields the indexes at which two lists of digests differ: the children to descend into. */
export function* findDifferingIndexes(ours: Buffer, theirs: Buffer): Generator<number> {
  for (let at = 0; at < ours.length; at += DIGEST_BYTES) {
    const isSame = ours.compare(theirs, at, at + DIGEST_BYTES, at, at + DIGEST_BYTES) === 0;
    if (!isSame) yield at / DIGEST_BYTES;
  }
}

/** Returns the first child of `node`, which must not be a leaf. */
export function firstChildOf(node: TreeNode): TreeNode {
  return node === ROOT ? 1 : ROOT_FAN_OUT + 1 + FAN_OUT * (node - 1);
}

export function isLeaf(node: TreeNode): boolean {
  return node >= FIRST_LEAF;
}

export function leafOf(slot: Slot): TreeNode {
  return FIRST_LEAF + slot;
}

export function slotOfLeaf(node: TreeNode): Slot {
  return (node - FIRST_LEAF) as Slot;
}

/** Number of digests by which the node is compared. */
export function digestCountOf(node: TreeNode): number {
  if (node === ROOT) return ROOT_FAN_OUT;
  return isLeaf(node) ? 1 : FAN_OUT;
}

// The tree exchange. The requester sends its digests of some tree nodes, and the responder returns
// its own digests of the children that differ. The requester then continues with the differences in
// that response, so each round trip descends two levels.
//
// Neither side keeps state between messages, so the data may change meanwhile. A difference that
// exists throughout the exchange is found; a difference caused by a write in flight may be missed.

export interface HashTree {
  digestsOf(node: TreeNode): NodeDigests;
}

/** The differences that the requester derives from a response. */
export interface TreeDiff {
  /** Tree nodes whose digests are to be sent in the next round trip; empty at the end. */
  readonly next: TreeNode[];
  /** The slots that differ, each with its two digests in hexadecimal: `ours theirs`. */
  readonly differing: Map<Slot, string>;
}

/** Number of round trips from the root to the leaves. */
export const ROUND_TRIPS_MAX = 2;

/** Returns the responder's digests of all children that differ from the requester's digests. */
export function respondToDigests(tree: HashTree, treeNodes: readonly NodeDigests[]): NodeDigests[] {
  const response: NodeDigests[] = [];
  for (const { node, digests } of treeNodes) {
    const ours = tree.digestsOf(node).digests;
    for (const index of findDifferingIndexes(ours, digests)) {
      response.push(tree.digestsOf(nodeAt(node, index)));
    }
  }
  return response;
}

/** Returns the differences between the response and the requester's own tree. */
export function treeDiffOf(tree: HashTree, response: readonly NodeDigests[]): TreeDiff {
  const next: TreeNode[] = [];
  const differing = new Map<Slot, string>();
  for (const { node, digests } of response) {
    const ours = tree.digestsOf(node).digests;
    for (const index of findDifferingIndexes(ours, digests)) {
      const each = nodeAt(node, index);
      if (isLeaf(each)) differing.set(slotOfLeaf(each), formatDigestPair(index, ours, digests));
      else next.push(each);
    }
  }
  return { next, differing };
}

/** Returns the tree node whose digest is at `index` in the digests sent for `node`. */
function nodeAt(node: TreeNode, index: number): TreeNode {
  return isLeaf(node) ? node : firstChildOf(node) + index;
}

function formatDigestPair(index: number, ours: Buffer, theirs: Buffer): string {
  const from = index * DIGEST_BYTES;
  const end = (index + 1) * DIGEST_BYTES;
  return `${ours.toString('hex', from, end)} ${theirs.toString('hex', from, end)}`;
}
