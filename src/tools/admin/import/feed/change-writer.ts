// Writes the states of keys to the target of a feed: different keys concurrently, and the states of
// one key in their order. Each write replaces its key, so it may be repeated.

import {
  type CollectionPiece,
  type Entry,
  isUnsupportedKey,
  type SourceItem,
  type UnsupportedKey,
} from '../../entries/entry.ts';
import { PieceJoiner } from '../../entries/piece-joiner.ts';
import { StagingArea } from '../../entries/staging-area.ts';
import { prepareCollection } from '../target/collection-writer.ts';
import { EntryWriter, type Outcome } from '../target/entry-writer.ts';
import type { FeedTarget } from './feed-target.ts';

export interface ChangeWriterOptions {
  /** Whether a collection is written although the target cannot store all its details. */
  readonly allowsLoss?: boolean;
  readonly onLeftOut: (reason: string, key: Buffer) => void;
}

export class ChangeWriter {
  readonly #target: FeedTarget;
  readonly #writer: EntryWriter;
  readonly #onLeftOut: (reason: string, key: Buffer) => void;
  /** The keys that have changed since settle(). */
  readonly #unsettled = new Set<string>();
  readonly #deletions: Buffer[] = [];
  /** A staging area frees no pages, so it is replaced whenever no collection needs it. */
  #staging: StagingArea | undefined;
  /** Holds a collection whose last piece has not arrived. */
  #joiner: PieceJoiner | undefined;

  constructor(target: FeedTarget, { allowsLoss = false, onLeftOut }: ChangeWriterOptions) {
    this.#target = target;
    this.#writer = new EntryWriter(target.server, { overwrites: true, allowsLoss });
    this.#onLeftOut = onLeftOut;
  }

  /** Starts a write. `where` is `file:line`. Rejects if this or an earlier write has failed. */
  async write(entry: Entry | UnsupportedKey | CollectionPiece, where: string): Promise<void> {
    const { key } = entry;
    if (!('parts' in entry) || entry.number === 1) {
      await this.#beginKey(key, { isLarge: 'parts' in entry && entry.hasMore });
    }
    const found = 'parts' in entry ? this.#join(entry, where) : entry;
    if (found === undefined) return;
    this.#unsettled.add(key.toString('latin1'));
    if (isUnsupportedKey(found)) return this.#onLeftOut(found.misfit, key);
    const ready =
      'envelope' in found ? prepareCollection(this.#staging as StagingArea, found) : found;
    await this.#writer.write({ ...ready, keyspace: this.#target.keyspace }, (outcome: Outcome) => {
      // The target may have an earlier value, which does not expire.
      if (outcome === 'expired') this.#deletions.push(key);
      else if (outcome === 'kept') this.#onLeftOut('key that the target does not replace', key);
      else if (typeof outcome === 'object') this.#onLeftOut(outcome.leftOut, key);
    });
  }

  async delete(key: Buffer): Promise<void> {
    await this.#beginKey(key, { isLarge: false });
    this.#unsettled.add(key.toString('latin1'));
    this.#deletions.push(key);
  }

  /** Resolves when the target has acknowledged all writes and deletes. */
  async settle(): Promise<void> {
    await this.#writer.settled();
    await this.#target.delete(this.#deletions.splice(0));
    this.#unsettled.clear();
    if (this.#joiner !== undefined) return;
    this.#staging?.close();
    this.#staging = undefined;
  }

  async #beginKey(key: Buffer, { isLarge }: { readonly isLarge: boolean }): Promise<void> {
    // If a page broke off within a collection, the feed sends that key again from its start.
    this.#joiner = undefined;
    if (isLarge || this.#unsettled.has(key.toString('latin1'))) await this.settle();
  }

  #join(piece: CollectionPiece, where: string): SourceItem | undefined {
    this.#staging ??= new StagingArea();
    const joiner = this.#joiner ?? new PieceJoiner(this.#staging);
    this.#joiner = piece.hasMore ? joiner : undefined;
    return joiner.add(piece, where);
  }
}
