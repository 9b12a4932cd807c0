// Lets the commands of a batch edit a node in place. The first edit of a stored node copies it into
// a dirty node. Later edits change the dirty node, and record the bytes that they replace.
//
//   clean node ─── first edit ──▶ dirty ── close() ──▶ clean node
//                                 ▲   │
//                                 └───┘ edit, undo
//
// Three rules keep this safe:
//
// - A dirty node belongs to one run of a batch. So a repeated run finds the stored nodes unchanged,
//   and nothing changes a node that has been logged.
// - No view of a dirty node leaves its tree (stableBytes), so a later command cannot change a
//   reply.
// - An edit that changes the length returns another buffer over the same memory. The caller must
//   replace the former buffer at once. That buffer is valid again when the edit is undone.

import { assert } from '../../../base/assert.ts';
import { LOOP_BYTES_MAX, NO_BYTES } from '../../../base/bytes.ts';

/** A larger node is about to be split, or has a single element. */
const DIRTY_BYTES_MAX = 2048;
const SLAB_BYTES = 64 * 1024;
/** Bounds the undo records of a long transaction. Its later commands copy the nodes they edit. */
const EDITS_MAX = 4096;
/** A copy of up to this size takes little more memory than a view. */
const COPIED_BYTES_MAX = 256;

/** Identifies the edits of one open collection until it is saved. */
export type EditorId = number;

type BufferClass = new (memory: ArrayBufferLike, offset: number, length: number) => Buffer;

/** Node.js derives its buffers from Uint8Array in the same way. */
class NodeBuffer extends (Uint8Array as unknown as BufferClass) {
  owner: DirtyNodes | undefined;
  /** The editor that has allocated the memory. Nothing needs the dirty node once that is undone. */
  creator: EditorId = 0;
  /** The size of the memory, or 0 while a buffer of another length stands for the node. */
  capacity = 0;
  /** A copy that replies may view. It is dropped when the dirty node changes. */
  frozenCopy: Buffer | undefined;
}
Object.setPrototypeOf(NodeBuffer.prototype, Buffer.prototype);

/** The bytes of a node that an edit replaces. */
export interface NodeRange {
  readonly node: Buffer;
  readonly from: number;
  readonly to: number;
}

interface Edit {
  readonly editor: EditorId;
  readonly before: NodeBuffer;
  readonly after: NodeBuffer;
  readonly from: number;
  readonly to: number;
  /** The offset of the replaced bytes in `DirtyNodes.#replaced`. */
  readonly replacedAt: number;
}

export class DirtyNodes {
  #isOpen = true;
  #lastEditor: EditorId = 0;
  /** The first `#editCount` edits can be undone. An edit that is undone out of turn is cleared. */
  #edits: (Edit | undefined)[] = [];
  #editCount = 0;
  #replaced = NO_BYTES;
  #replacedBytes = 0;

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** The argument with which undoTo() returns to the present state. */
  get editCount(): number {
    return this.#editCount;
  }

  newEditor(): EditorId {
    return ++this.#lastEditor;
  }

  /** Returns the node with `length` bytes in place of the range. The caller must fill them. */
  openGap(range: NodeRange, length: number, editor: EditorId): Buffer {
    assert(this.#isOpen, 'a node is not edited after its batch has been logged');
    const { node, from, to } = range;
    const size = node.length - (to - from) + length;
    if (size > DIRTY_BYTES_MAX) return copyAround(range, Buffer.allocUnsafe(size));
    const isOwn = node instanceof NodeBuffer && node.owner === this;
    assert(!isOwn || node.capacity > 0, 'an edit uses the latest buffer of a node');
    if (isOwn && size <= node.capacity) {
      const needsUndo = node.creator !== editor;
      if (!needsUndo || this.#editCount < EDITS_MAX) {
        const after = size === node.length ? node : resize(node, size);
        if (needsUndo) this.#record(range, after, editor);
        moveTail(node, to, after);
        return after;
      }
    }
    // Most nodes are edited once in a batch, so only a second copy gets room to grow.
    const capacity = isOwn ? 2 * size : Math.max(size, node.length);
    const dirty = allocateInSlab(size, Math.min(capacity, DIRTY_BYTES_MAX));
    dirty.owner = this;
    dirty.creator = editor;
    return copyAround(range, dirty);
  }

  /** Undoes all edits after the first `count`. */
  undoTo(count: number): void {
    while (this.#editCount > count) this.#undo(--this.#editCount);
  }

  /** Undoes the edits of a collection that is not saved. No other editor has touched its nodes. */
  undoEditor(editor: EditorId): void {
    for (let index = this.#editCount - 1; index >= 0; index--) {
      if (this.#edits[index]?.editor === editor) this.#undo(index);
    }
  }

  /** Gives up the ability to undo the edits so far. */
  keepEdits(): void {
    this.#editCount = 0;
    this.#replacedBytes = 0;
  }

  /**
   * Makes all dirty nodes immutable. They still refer to this object, so it releases its memory.
   */
  close(): void {
    this.keepEdits();
    this.#isOpen = false;
    this.#edits.length = 0;
    this.#replaced = NO_BYTES;
  }

  #record({ node, from, to }: NodeRange, after: NodeBuffer, editor: EditorId): void {
    const replacedAt = this.#replacedBytes;
    this.#replacedBytes += to - from;
    if (this.#replacedBytes > this.#replaced.length) {
      const larger = Buffer.allocUnsafe(COPIED_BYTES_MAX + 2 * this.#replacedBytes);
      larger.set(this.#replaced);
      this.#replaced = larger;
    }
    copyBytes(node, from, to, this.#replaced, replacedAt);
    this.#edits[this.#editCount++] = {
      editor,
      before: node as NodeBuffer,
      after,
      from,
      to,
      replacedAt,
    };
  }

  #undo(index: number): void {
    const edit = this.#edits[index];
    if (edit === undefined) return;
    const { before, after, from, to, replacedAt } = edit;
    assert(after.capacity > 0, 'the edits of a node are undone in reverse order');
    moveTail(after, to + after.length - before.length, before);
    copyBytes(this.#replaced, replacedAt, replacedAt + to - from, before, from);
    this.#edits[index] = undefined;
  }
}

/** Whether a later edit may change the bytes of a node. */
export function isDirty(node: Buffer): boolean {
  return node instanceof NodeBuffer && node.owner?.isOpen === true;
}

/** Returns bytes of a node that no later edit changes. */
export function stableBytes(node: Buffer, from = 0, to = node.length): Buffer {
  if (from === to) return NO_BYTES;
  if (!isDirty(node)) return node.subarray(from, to);
  if (to - from > COPIED_BYTES_MAX) {
    return ((node as NodeBuffer).frozenCopy ??= Buffer.from(node)).subarray(from, to);
  }
  const copy = Buffer.allocUnsafe(to - from);
  copyBytes(node, from, to, copy, 0);
  return copy;
}

/** Returns uninitialized memory for a node that is not dirty. */
export function allocateNode(size: number): Buffer {
  return size > DIRTY_BYTES_MAX ? Buffer.allocUnsafe(size) : allocateInSlab(size, size);
}

/** Copies the bytes from `from` to `to` of `source` to the offset `at` of `target`. */
export function copyBytes(source: Buffer, from: number, to: number, target: Buffer, at: number) {
  if (to - from > LOOP_BYTES_MAX) source.copy(target, at, from, to);
  else for (let offset = from; offset < to; offset++) target[at + offset - from] = source[offset]!;
}

/** A hot page keeps its whole slab in memory, so nodes do not share the pool of Node.js. */
let slab: ArrayBufferLike = NO_BYTES.buffer;
let slabUsed = SLAB_BYTES;

function allocateInSlab(size: number, capacity: number): NodeBuffer {
  if (slabUsed + capacity > SLAB_BYTES) {
    slab = Buffer.allocUnsafeSlow(SLAB_BYTES).buffer;
    slabUsed = 0;
  }
  const dirty = new NodeBuffer(slab, slabUsed, size);
  dirty.capacity = capacity;
  slabUsed += capacity;
  return dirty;
}

function resize(dirty: NodeBuffer, size: number): NodeBuffer {
  const resized = new NodeBuffer(dirty.buffer, dirty.byteOffset, size);
  resized.creator = dirty.creator;
  resized.owner = dirty.owner;
  return resized;
}

/**
 * Lets `next` take the place of a dirty node, whose bytes from `from` on move to the end of `next`.
 */
function moveTail(dirty: NodeBuffer, from: number, next: NodeBuffer): void {
  dirty.frozenCopy = undefined;
  if (next === dirty) return;
  const growth = next.length - dirty.length;
  if (from < dirty.length)
    (growth > 0 ? next : dirty).copyWithin(from + growth, from, dirty.length);
  next.capacity = dirty.capacity;
  dirty.capacity = 0;
}

/** Copies the bytes before a range to the start of `target`, and the bytes after it to the end. */
function copyAround({ node, from, to }: NodeRange, target: Buffer): Buffer {
  if (target.length === node.length) {
    target.set(node);
  } else {
    copyBytes(node, 0, from, target, 0);
    copyBytes(node, to, node.length, target, to + target.length - node.length);
  }
  return target;
}
