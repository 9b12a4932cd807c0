// An open collection: the trees and the metadata of one head, while one command uses them. Changes
// stay in this object until it is saved. The file of each type gives the trees their meaning.

import {
  type CollectionType,
  decodeHead,
  type Encoding,
  encodeHead,
  type FieldExpiries,
  type Head,
  type HeadFormat,
} from './head.ts';
import { NO_BYTES } from './tree/node.ts';
import { PageChanges } from './tree/page-changes.ts';
import { PAGE_SIZES, type Pages } from './tree/pages.ts';
import { EMPTY_ROOT, Tree } from './tree/tree.ts';

const FIRST_ENCODINGS: Readonly<Record<CollectionType, Encoding>> = {
  hash: 'listpack',
  set: 'intset',
  zset: 'listpack',
  list: 'listpack',
  stream: 'stream',
};

export class Collection {
  readonly format: HeadFormat;
  readonly type: CollectionType;
  encoding: Encoding;
  /** State of the type beside its trees, such as a stream's last id. Replace it to change it. */
  metadata: Buffer;
  /** Set while a hash has expiring fields, which are in two further trees. Replace it too. */
  expiries: FieldExpiries | undefined;
  readonly #pages: PageChanges;
  readonly #trees: Tree[];
  #saved: Head;
  #isTouched = false;

  constructor(head: Head, pages: Pages, sizes = PAGE_SIZES) {
    this.format = head.format;
    this.type = head.type;
    this.encoding = head.encoding;
    this.metadata = head.metadata;
    this.expiries = head.expiries;
    this.#saved = head;
    this.#pages = new PageChanges(pages, sizes, head.nextPage);
    this.#trees = head.roots.map((root) => new Tree(this.#pages, root));
  }

  static create(type: CollectionType, pages: Pages, sizes = PAGE_SIZES): Collection {
    const encoding = FIRST_ENCODINGS[type];
    const head: Head = { format: 2, type, encoding, nextPage: 1, metadata: NO_BYTES, roots: [] };
    return new Collection(head, pages, sizes);
  }

  /** The head must not be modified afterwards. Throws BAD_BYTES. */
  static open(head: Buffer, pages: Pages, sizes = PAGE_SIZES): Collection {
    return new Collection(decodeHead(head), pages, sizes);
  }

  /** The number of elements. They are in the first tree, except for expiring fields. */
  get count(): number {
    const count = this.#trees[0]?.count ?? 0;
    return this.expiries ? count + this.tree(1).count - this.expiries.expiredCount : count;
  }

  get averageElementBytes(): number {
    const { bytes, count } = this.#trees[0]?.root ?? EMPTY_ROOT;
    const expiring = this.expiries ? this.tree(1).root : EMPTY_ROOT;
    return (bytes + expiring.bytes) / Math.max(1, count + expiring.count);
  }

  /** Whether the key must be deleted. As in Redis, only a stream exists without elements. */
  get isEmpty(): boolean {
    return this.count === 0 && this.type !== 'stream';
  }

  /** Whether anything has changed since the collection was created, opened or saved. */
  get isChanged(): boolean {
    const { encoding, expiries, metadata, roots } = this.#saved;
    if (this.expiries !== expiries) return true;
    if (this.#isTouched || this.encoding !== encoding || this.metadata !== metadata) return true;
    return this.#trees.some((tree, index) => tree.root !== (roots[index] ?? EMPTY_ROOT));
  }

  /** Makes the collection count as changed, for a write that WATCH sees although it is a no-op. */
  touch(): void {
    this.#isTouched = true;
  }

  /** Returns one of the trees, which are numbered from 0. A tree that was never used is empty. */
  tree(index: number): Tree {
    while (this.#trees.length <= index) this.#trees.push(new Tree(this.#pages, EMPTY_ROOT));
    return this.#trees[index]!;
  }

  /** Whether a tree has elements. Unlike tree(), this adds no root to the head. */
  hasTree(index: number): boolean {
    return (this.#trees[index]?.count ?? 0) > 0;
  }

  /** Like savePages(), but returns the encoded head. */
  save(): Buffer {
    return encodeHead(this.savePages());
  }

  /** Passes the changed pages to storage, and returns the new head. The object stays usable. */
  savePages(): Head {
    const { format, type, encoding, expiries, metadata } = this;
    const roots = this.#trees.map((tree) => tree.root);
    this.#pages.save();
    this.#isTouched = false;
    const { nextPage } = this.#pages;
    this.#saved = { format, type, encoding, expiries, nextPage, metadata, roots };
    const hasUnusedTrees = type === 'hash' && !expiries && roots.length > 1;
    return hasUnusedTrees ? { ...this.#saved, roots: roots.slice(0, 1) } : this.#saved;
  }
}
