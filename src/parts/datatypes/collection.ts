// An open collection: the trees and the metadata of one head, while one command uses them. A
// changed collection must be saved or discarded. The file of each type gives the trees their
// meaning.

import { NO_BYTES } from '../../base/bytes.ts';
import { COLLECTION_TRAITS, type CollectionType, forSingleValues } from '../../base/data-types.ts';
import type { ElementEdits } from './element-edits.ts';
import {
  decodeHead,
  type Encoding,
  encodeHead,
  type FieldExpiries,
  type Head,
  type HeadFormat,
} from './head.ts';
import { PageChanges } from './tree/page-changes.ts';
import { PAGE_SIZES, type PageNumber, type PageSizes, type Pages } from './tree/pages.ts';
import { Tree } from './tree/tree.ts';
import { EMPTY_ROOT, type Root, type TreePages } from './tree/tree-editor.ts';

const EMPTY_HEADS: Readonly<Record<CollectionType, Head>> = {
  hash: emptyHead('hash', 'listpack'),
  set: emptyHead('set', 'intset'),
  zset: emptyHead('zset', 'listpack'),
  list: emptyHead('list', 'listpack'),
  stream: emptyHead('stream', 'stream'),
  ...forSingleValues((type) => emptyHead(type, 'raw')),
};

export class Collection implements TreePages {
  readonly sizes: PageSizes;
  encoding: Encoding;
  /** State of the type beside its trees, such as a stream's last id. Replace it to change it. */
  metadata: Buffer;
  /** Set while a hash has expiring fields, which are in two further trees. Replace it too. */
  expiries: FieldExpiries | undefined;
  /** If set, a hash, set or sorted set records here what is done to its elements. */
  edits: ElementEdits | undefined;
  readonly #pages: Pages;
  #changes: PageChanges | undefined;
  /** A tree is opened at its first use. Most commands use one, and need no array. */
  #firstTree: Tree | undefined;
  #laterTrees: (Tree | undefined)[] | undefined;
  #saved: Head;
  #isTouched = false;

  constructor(head: Head, pages: Pages, sizes = PAGE_SIZES) {
    this.sizes = sizes;
    this.encoding = head.encoding;
    this.metadata = head.metadata;
    this.expiries = head.expiries;
    this.#saved = head;
    this.#pages = pages;
  }

  static create(type: CollectionType, pages: Pages, sizes = PAGE_SIZES): Collection {
    return new Collection(EMPTY_HEADS[type], pages, sizes);
  }

  /** The head must not be modified afterwards. Throws BAD_BYTES. */
  static open(head: Buffer, pages: Pages, sizes = PAGE_SIZES): Collection {
    return new Collection(decodeHead(head), pages, sizes);
  }

  get format(): HeadFormat {
    return this.#saved.format;
  }

  get type(): CollectionType {
    return this.#saved.type;
  }

  /** The number of elements. They are in the first tree, except for expiring fields. */
  get count(): number {
    const { count } = this.#sizeOf(0);
    return this.expiries ? count + this.tree(1).count - this.expiries.expiredCount : count;
  }

  get averageElementBytes(): number {
    const { bytes, count } = this.#sizeOf(0);
    const expiring = this.expiries ? this.tree(1) : EMPTY_ROOT;
    return Math.ceil((bytes + expiring.bytes) / Math.max(1, count + expiring.count));
  }

  /** Whether the key must be deleted. As in Redis, only a stream exists without elements. */
  get isEmpty(): boolean {
    return this.count === 0 && !COLLECTION_TRAITS[this.type].mayBeEmpty;
  }

  /** Whether anything has changed since the collection was created, opened or saved. */
  get isChanged(): boolean {
    if (this.#isTouched || this.#changes !== undefined) return true;
    if (this.edits !== undefined && this.edits.elements.length > 0) return true;
    const { encoding, expiries, metadata } = this.#saved;
    return this.encoding !== encoding || this.expiries !== expiries || this.metadata !== metadata;
  }

  get changes(): PageChanges {
    return (this.#changes ??= new PageChanges(this.#pages, this.#saved.nextPage));
  }

  read(page: PageNumber): Buffer {
    return this.#changes?.get(page) ?? this.#pages.read(page);
  }

  prefetch(page: PageNumber): boolean {
    return this.#changes?.get(page) !== undefined || this.#pages.prefetch(page);
  }

  /** Makes the collection count as changed, for a write that WATCH sees although it is a no-op. */
  touch(): void {
    this.#isTouched = true;
  }

  /** Returns one of the trees, which are numbered from 0. A tree that was never used is empty. */
  tree(index: number): Tree {
    const opened = this.#openedTree(index);
    if (opened !== undefined) return opened;
    const { roots } = this.#saved;
    const tree = new Tree(this, roots[index] ?? EMPTY_ROOT);
    if (index === 0) this.#firstTree = tree;
    else (this.#laterTrees ??= new Array(Math.max(roots.length - 1, index)))[index - 1] = tree;
    return tree;
  }

  #openedTree(index: number): Tree | undefined {
    return index === 0 ? this.#firstTree : this.#laterTrees?.[index - 1];
  }

  /** All opened trees have lower indexes than this. */
  get #openedEnd(): number {
    if (this.#laterTrees !== undefined) return 1 + this.#laterTrees.length;
    return this.#firstTree === undefined ? 0 : 1;
  }

  #sizeOf(index: number): Pick<Root, 'bytes' | 'count'> {
    return this.#openedTree(index) ?? this.#saved.roots[index] ?? EMPTY_ROOT;
  }

  /** Whether a tree has elements. Unlike tree(), this adds no root to the head. */
  hasTree(index: number): boolean {
    return this.#sizeOf(index).count > 0;
  }

  /** Like savePages(), but returns the encoded head. */
  save(): Buffer {
    return encodeHead(this.savePages());
  }

  /** Passes the changed pages to storage, and returns the new head. The object stays usable. */
  savePages(): Head {
    const { format, type, encoding, expiries, metadata } = this;
    const saved = this.#saved.roots;
    const treeCount = Math.max(saved.length, this.#openedEnd);
    const hasUnusedTrees = type === 'hash' && !expiries && treeCount > 1;
    const roots = new Array<Root>(hasUnusedTrees ? 1 : treeCount);
    for (let at = 0; at < roots.length; at++) {
      roots[at] = this.#openedTree(at)?.saveRoot() ?? saved[at] ?? EMPTY_ROOT;
    }
    const { nextPage } = this.#changes ?? this.#saved;
    this.#changes?.save();
    this.#changes = undefined;
    this.#isTouched = false;
    this.#saved = { format, type, encoding, expiries, nextPage, metadata, roots };
    return this.#saved;
  }

  /** Undoes the unsaved edits of nodes. A collection that had any is unusable afterwards. */
  discard(): void {
    this.#changes?.discard();
  }
}

function emptyHead(type: CollectionType, encoding: Encoding): Head {
  const metadata = NO_BYTES;
  return { format: 2, type, encoding, expiries: undefined, nextPage: 1, metadata, roots: [] };
}
