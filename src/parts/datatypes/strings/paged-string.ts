// A large string that is edited in place is stored in pages, like a collection. Its tree has a
// fixed shape, so the number of a page follows from an offset:
//
//   root, in the head   a cell for each index page
//   index page          a cell for each of its 64 chunks
//   chunk               a leaf with one cell, whose value has up to 4 KiB of the string
//
// Bytes that no chunk has are zero. The nodes have the format of tree/node.ts, so the code that
// copies, saves and frees collections handles them too.
//
// Each edit has the next _revision_. The key of a cell is the revision of the last edit in or below
// it, as a u48. A head thereby determines the exact version of each page, and a reader can take the
// pages from any replicas, however stale they are or however far ahead.

import { badBytes, NO_BYTES } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { decodeStringHead, encodeStringHead } from '../head.ts';
import {
  bytesOfChild,
  bytesOfEntry,
  Cell,
  FIRST_CELL,
  INNER,
  LEAF,
  storeChild,
  storeEntry,
} from '../tree/node.ts';
import type { PageNumber, Pages } from '../tree/pages.ts';
import type { PatchTarget } from './edited.ts';
import {
  type ByteRange,
  countBytes,
  type Extent,
  resolveRanges,
  type StringValue,
} from './excerpt.ts';

/** Smaller chunks would make an edit little cheaper, and a GET much more expensive. */
export const CHUNK_BYTES = 4096;
/** An index page, and the root of the longest string, then have less than 1 KiB. */
const CHUNKS_PER_INDEX = 64;
const REVISION_BYTES = 6;
/** A shorter string costs little more to rewrite than its pages, and is faster to read whole. */
export const LARGE_STRING_BYTES = 32 * 1024;

const EMPTY_NODE = Buffer.of(INNER);
const ZEROS = Buffer.alloc(CHUNK_BYTES);

/** On a leader, the check nearly always finds the right page, and the batch then runs again. */
const WRONG_REVISION = new KvorumError(
  'CORRUPTION',
  'a page of the string does not belong to its current value',
  'Nothing was written. Start all nodes and run "kvorum repair", or restore or delete the key.',
);

/** Returns a page if it is at hand with this revision. */
export type PageLookup = (page: PageNumber, revision: number) => Buffer | undefined;

export class PagedString {
  static readonly EMPTY = new PagedString(encodeStringHead({ length: 0, root: EMPTY_NODE }));

  readonly length: number;
  readonly root: Buffer;

  /** Throws BAD_BYTES, as do all methods. */
  constructor(head: Buffer) {
    const { length, root } = decodeStringHead(head);
    this.length = length;
    this.root = root;
  }

  /** Returns an excerpt, or without ranges the whole string. Throws like Pages.read(). */
  read(ranges: readonly ByteRange[] | undefined, pages: Pages): StringValue {
    return new StringBuilder(this, ranges).finishFrom(pages);
  }

  /**
   * Extends the string to `length`, writes the pages that the patch changes, and returns the new
   * head. All reads come before the first write.
   */
  edit(length: number, patch: (target: PatchTarget) => void, pages: Pages): Buffer {
    const patches = new ChunkPatches();
    // The pages get their id with the first page, so even a string of zeros has a chunk.
    const isNew = this.root.length === FIRST_CELL;
    if (isNew) patches.set([0], 0);
    patch(patches);
    const chunks = patches.listChunks();
    this.#prefetch(chunks, pages);
    const finder = new ChunkFinder(this.root, (page, wanted) => readExactly(pages, page, wanted));
    const revision = Buffer.allocUnsafe(REVISION_BYTES);
    revision.writeUIntBE(revisionOf(this.root) + 1, 0, REVISION_BYTES);
    const written = new Map<PageNumber, Buffer>();
    let { root } = this;
    for (const chunk of chunks) {
      const before = bytesOfLeaf(finder.find(chunk));
      const after = patches.applyTo(chunk, before);
      if (hasSameBytes(before, after) && !(isNew && chunk === 0)) continue;
      const index = indexPageOf(chunk);
      if (!written.has(index)) root = withChild(root, index, revision);
      written.set(pageOf(chunk), encodeLeaf(revision, after));
      written.set(index, withChild(written.get(index) ?? finder.index, pageOf(chunk), revision));
    }
    for (const [page, node] of written) pages.write(page, node);
    return encodeStringHead({ length, root });
  }

  /** Starts to load all pages of a level, so that a command runs again only once for each level. */
  #prefetch(chunks: readonly number[], pages: Pages): void {
    if (chunks.length < 2) return;
    const indexes = new Set(chunks.map(indexPageOf));
    for (const page of childrenOf(this.root).keys()) if (indexes.has(page)) pages.prefetch(page);
    const finder = new ChunkFinder(this.root, prefetchFrom(pages));
    for (const chunk of chunks) finder.find(chunk);
  }
}

/** Copies the chunks of a string into the result of a read, as their pages become available. */
export class StringBuilder {
  copiedBytes = 0;
  readonly #ranges: readonly ByteRange[] | undefined;
  #string: PagedString;
  #extents: readonly Extent[];
  #value: Buffer;
  /** The revision in which each chunk has been copied, in the order of listChunks(). */
  #copied: number[] = [];
  readonly #indexes = new Map<PageNumber, { revision: number; leaves: Map<PageNumber, number> }>();

  /** `target` receives the bytes. It must have their length, and hold zeros. */
  constructor(string: PagedString, ranges: readonly ByteRange[] | undefined, target?: Buffer) {
    this.#ranges = ranges;
    this.#string = string;
    this.#extents = resolveRanges(ranges, string.length);
    this.#value = target ?? Buffer.alloc(countBytes(this.#extents));
  }

  /** Continues with another head of the same pages. Unchanged chunks are not copied again. */
  follow(string: PagedString): void {
    const before = this.#string;
    const isLater =
      revisionOf(string.root) >= revisionOf(before.root) && string.length >= before.length;
    this.#string = string;
    if (isLater && string.length === before.length) return;
    this.#extents = resolveRanges(this.#ranges, string.length);
    // The bytes of an excerpt may move when the string grows.
    const keepsBytes = isLater && this.#ranges === undefined;
    const value = Buffer.alloc(countBytes(this.#extents));
    if (keepsBytes) value.set(this.#value);
    else this.#copied = [];
    this.#value = value;
  }

  /**
   * Copies the chunks that `lookUp` finds, and returns the first pages that are still missing. An
   * index page leads to further pages. A page need only stay valid until the next look-up.
   */
  fill(lookUp: PageLookup, countMax = Number.POSITIVE_INFINITY): PageNumber[] {
    const missing: PageNumber[] = [];
    const find: PageLookup = (page, revision) => {
      const node = lookUp(page, revision);
      if (node === undefined) missing.push(page);
      return node;
    };
    const indexes = childrenOf(this.#string.root);
    const chunks = listChunks(this.#extents);
    const cursor = { extent: 0, offset: 0 };
    let indexPage: PageNumber | undefined;
    let leaves: ReadonlyMap<PageNumber, number> | undefined;
    for (let at = 0; at < chunks.length && missing.length < countMax; at++) {
      const chunk = chunks[at] as number;
      if (indexPageOf(chunk) !== indexPage) {
        indexPage = indexPageOf(chunk);
        leaves = this.#findLeaves(indexPage, indexes.get(indexPage), find);
      }
      const revision = leaves?.get(pageOf(chunk));
      if (revision === undefined || revision === this.#copied[at]) continue;
      const leaf = find(pageOf(chunk), revision);
      if (leaf === undefined) continue;
      this.#copyChunk(chunk, leaf, cursor);
      this.#copied[at] = revision;
    }
    return missing;
  }

  /** Returns an excerpt, or without ranges the whole string. No page may be missing. */
  finish(): StringValue {
    const excerpt = this.#ranges && { length: this.#string.length, extents: this.#extents };
    return { value: deduplicate(this.#value), excerpt };
  }

  /** Like finish(), but first reads the missing pages. Throws like Pages.read(). */
  finishFrom(pages: Pages): StringValue {
    // All pages of a level begin to load, so that a command runs again only once for each level.
    const indexes = new Set(listChunks(this.#extents).map(indexPageOf));
    for (const [page, revision] of childrenOf(this.#string.root)) {
      if (indexes.has(page) && this.#indexes.get(page)?.revision !== revision) pages.prefetch(page);
    }
    this.fill(prefetchFrom(pages));
    this.fill((page, revision) => readExactly(pages, page, revision));
    return this.finish();
  }

  #findLeaves(page: PageNumber, revision: number | undefined, find: PageLookup) {
    if (revision === undefined) return undefined;
    const known = this.#indexes.get(page);
    if (known?.revision === revision) return known.leaves;
    const node = find(page, revision);
    if (node === undefined) return undefined;
    const leaves = childrenOf(node);
    this.#indexes.set(page, { revision, leaves });
    return leaves;
  }

  /** `cursor` is an extent that does not follow the chunk, and its offset in the result. */
  #copyChunk(chunk: number, leaf: Buffer, cursor: { extent: number; offset: number }): void {
    const cell = openLeaf(leaf);
    const start = chunk * CHUNK_BYTES;
    const end = start + Math.min(cell.to - cell.valueFrom, CHUNK_BYTES);
    const shift = cell.valueFrom - start;
    for (; cursor.extent < this.#extents.length; cursor.extent++) {
      const extent = this.#extents[cursor.extent] as Extent;
      const from = Math.max(extent.from, start);
      const to = Math.min(extent.to, end);
      const offset = cursor.offset + from - extent.from;
      if (from < to) this.copiedBytes += leaf.copy(this.#value, offset, from + shift, to + shift);
      if (extent.to > end) return;
      cursor.offset += extent.to - extent.from;
    }
  }
}

let lastLargeResult: WeakRef<Buffer> | undefined;

/** Lets the many replies with one large value share their memory while they wait for clients. */
function deduplicate(value: Buffer): Buffer {
  if (value.length < LARGE_STRING_BYTES) return value;
  const last = lastLargeResult?.deref();
  if (last?.equals(value)) return last;
  lastLargeResult = new WeakRef(value);
  return value;
}

/** Finds the leaves of chunks. For ascending chunks it looks up each index page once. */
class ChunkFinder {
  /** The index page of the last chunk. */
  index: Buffer = EMPTY_NODE;
  #indexPage: PageNumber | undefined;
  #leaves: ReadonlyMap<PageNumber, number> | undefined;
  readonly #indexes: ReadonlyMap<PageNumber, number>;
  readonly #lookUp: PageLookup;

  constructor(root: Buffer, lookUp: PageLookup) {
    this.#indexes = childrenOf(root);
    this.#lookUp = lookUp;
  }

  find(chunk: number): Buffer | undefined {
    const indexPage = indexPageOf(chunk);
    if (indexPage !== this.#indexPage) {
      this.#indexPage = indexPage;
      this.index = this.#findChild(this.#indexes, indexPage) ?? EMPTY_NODE;
      this.#leaves = childrenOf(this.index);
    }
    return this.#findChild(this.#leaves, pageOf(chunk));
  }

  #findChild(children: ReadonlyMap<PageNumber, number> | undefined, page: PageNumber) {
    const revision = children?.get(page);
    return revision === undefined ? undefined : this.#lookUp(page, revision);
  }
}

/** Collects the bytes that an edit writes, by chunk. */
class ChunkPatches implements PatchTarget {
  readonly #byChunk = new Map<number, { offset: number; bytes: Uint8Array }[]>();

  set(source: ArrayLike<number>, from: number): void {
    const all = source instanceof Uint8Array ? source : Uint8Array.from(source);
    for (let done = 0; done < all.length;) {
      const chunk = chunkAt(from + done);
      const offset = (from + done) % CHUNK_BYTES;
      const bytes = all.subarray(done, done + CHUNK_BYTES - offset);
      this.#byChunk.getOrInsert(chunk, []).push({ offset, bytes });
      done += bytes.length;
    }
  }

  listChunks(): number[] {
    return [...this.#byChunk.keys()].sort((a, b) => a - b);
  }

  applyTo(chunk: number, before: Buffer): Buffer {
    const patches = this.#byChunk.get(chunk) ?? [];
    const end = patches.reduce((max, { offset, bytes }) => Math.max(max, offset + bytes.length), 0);
    const after = Buffer.concat([before], Math.max(before.length, end));
    for (const { offset, bytes } of patches) after.set(bytes, offset);
    return after;
  }
}

/** Returns the revision of the last edit in or below a node. */
export function revisionOf(node: Buffer): number {
  let revision = 0;
  for (const cell = new Cell(node); cell.next();) revision = Math.max(revision, revisionAt(cell));
  return revision;
}

/** Maps the pages that a node refers to directly to their revisions. */
export function childrenOf(node: Buffer): Map<PageNumber, number> {
  const children = new Map<PageNumber, number>();
  if (node[0] !== INNER) return children;
  for (const cell = new Cell(node); cell.nextChild();) children.set(cell.page, revisionAt(cell));
  return children;
}

function revisionAt({ keyFrom, node, valueFrom }: Cell): number {
  if (valueFrom - keyFrom !== REVISION_BYTES) throw badBytes('a page of a string has no revision');
  return node.readUIntBE(keyFrom, REVISION_BYTES);
}

/** Returns a look-up that starts to load each page, and finds only the loaded index pages. */
function prefetchFrom(pages: Pages): PageLookup {
  return (page, revision) => {
    const isLoadedIndex = pages.prefetch(page) && isIndexPage(page);
    return isLoadedIndex ? readExactly(pages, page, revision) : undefined;
  };
}

function readExactly(pages: Pages, page: PageNumber, revision: number): Buffer {
  const node = pages.read(page);
  if (revisionOf(node) !== revision) throw WRONG_REVISION;
  return node;
}

/** Returns a copy of an inner node in which the child has this revision. */
function withChild(node: Buffer, page: PageNumber, revision: Buffer): Buffer {
  const child = { separator: revision, page, count: 0 };
  const cell = new Cell(node);
  let isFound = false;
  while (!isFound && cell.nextChild()) isFound = cell.page === page;
  const copy = Buffer.concat([node], node.length + (isFound ? 0 : bytesOfChild(child)));
  storeChild(copy, cell.from, child);
  return copy;
}

function encodeLeaf(revision: Buffer, value: Buffer): Buffer {
  const entry = { key: revision, value };
  const leaf = Buffer.allocUnsafe(FIRST_CELL + bytesOfEntry(entry));
  leaf[0] = LEAF;
  storeEntry(leaf, FIRST_CELL, entry);
  return leaf;
}

function bytesOfLeaf(leaf: Buffer | undefined): Buffer {
  return leaf === undefined ? NO_BYTES : openLeaf(leaf).value();
}

function openLeaf(leaf: Buffer): Cell {
  const cell = new Cell(leaf);
  if (leaf[0] !== LEAF || !cell.next()) throw badBytes('a chunk of a string has no bytes');
  return cell;
}

/** Whether a chunk has at most grown by zeros. */
function hasSameBytes(before: Buffer, after: Buffer): boolean {
  const tail = after.subarray(before.length);
  return (
    before.equals(after.subarray(0, before.length)) && tail.equals(ZEROS.subarray(0, tail.length))
  );
}

function listChunks(extents: readonly Extent[]): number[] {
  const chunks: number[] = [];
  for (const { from, to } of extents) {
    for (let chunk = chunkAt(from); chunk * CHUNK_BYTES < to; chunk++) {
      if (chunk !== chunks.at(-1)) chunks.push(chunk);
    }
  }
  return chunks;
}

function chunkAt(offset: number): number {
  return Math.floor(offset / CHUNK_BYTES);
}

/** The pages are numbered from 1, and each index page is followed by its chunks. */
function indexPageOf(chunk: number): PageNumber {
  return 1 + Math.floor(chunk / CHUNKS_PER_INDEX) * (CHUNKS_PER_INDEX + 1);
}

function pageOf(chunk: number): PageNumber {
  return indexPageOf(chunk) + 1 + (chunk % CHUNKS_PER_INDEX);
}

function isIndexPage(page: PageNumber): boolean {
  return page % (CHUNKS_PER_INDEX + 1) === 1;
}
