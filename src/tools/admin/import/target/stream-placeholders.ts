// A stream may refer to entries that were trimmed or deleted: as pending entries of a group, and as
// messages of idempotent producers. But XCLAIM and XIDMPRECORD accept only existing entries. So a
// stream that is built with commands gets a temporary placeholder entry for each such id.

import { setImmediate as nextTick } from 'node:timers/promises';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  type PartOf,
} from '../../../../parts/datatypes/collection-part.ts';
import { formatId, MIN_ID, type StreamId } from '../../../../parts/datatypes/streams/stream-id.ts';
import type { Send } from '../../entries/collection-reader.ts';

const PLACEHOLDER_FIELDS = [Buffer.alloc(0), Buffer.alloc(0)];

export class StreamPlaceholders {
  /** The referenced ids that insertInto() has not passed yet, in descending order. */
  readonly #referenced: StreamId[];
  /** The number of placeholders before the first real entry. */
  #leading = 0;
  /** The ids of all other placeholders. */
  readonly #inner: StreamId[] = [];
  #realEntries = 0;
  #state: PartOf<'state'> | undefined;

  static async plan(parts: Iterable<CollectionPart>): Promise<StreamPlaceholders> {
    const ids: StreamId[] = [];
    for (const batch of batchesOf(parts, BATCH_LIMITS)) {
      for (const part of batch) {
        if (part.kind === 'pending' || part.kind === 'message') ids.push(part.id);
      }
      await nextTick();
    }
    ids.sort((a, b) => Number(b - a));
    return new StreamPlaceholders(ids.filter((id, at) => id > MIN_ID && id !== ids[at - 1]));
  }

  private constructor(referenced: StreamId[]) {
    this.#referenced = referenced;
  }

  get count(): number {
    return this.#leading + this.#inner.length;
  }

  /** Yields the parts of the stream, with the placeholders among its entries. Call it once. */
  *insertInto(parts: Iterable<CollectionPart>): Generator<CollectionPart, void> {
    for (const part of parts) {
      if (part.kind === 'entry') {
        yield* this.#insertBefore(part.id);
        if (this.#referenced.at(-1) === part.id) this.#referenced.pop();
        this.#realEntries += 1;
        yield part;
      } else if (part.kind === 'state') {
        yield* this.#insertBefore(part.lastId + 1n);
        this.#state = part;
        // XSETID refuses a counter below the current length.
        const length = BigInt(this.#realEntries + this.count);
        yield length > part.entriesAdded ? { ...part, entriesAdded: length } : part;
      } else yield part;
    }
  }

  /** Removes the placeholders from the stream under `key`, and sets its counters again. */
  async remove(write: Send, key: string): Promise<void> {
    if (this.count === 0) return;
    for (let at = 0; at < this.#inner.length; at += BATCH_LIMITS.count) {
      const ids = this.#inner.slice(at, at + BATCH_LIMITS.count);
      await write('XDEL', key, ...ids.map(formatId));
    }
    // Unlike XDEL, XTRIM does not raise the largest deleted id, which XSETID cannot set back to 0.
    for (let left = this.#leading; left > 0;) {
      left = Math.max(0, left - BATCH_LIMITS.count);
      await write('XTRIM', key, 'MAXLEN', this.#realEntries + left);
    }
    if (this.#state !== undefined) await write(...toStateCommand(key, this.#state));
  }

  *#insertBefore(end: StreamId): Generator<CollectionPart, void> {
    while ((this.#referenced.at(-1) ?? end) < end) {
      const id = this.#referenced.pop() as StreamId;
      if (this.#realEntries === 0) this.#leading += 1;
      else this.#inner.push(id);
      yield { kind: 'entry', id, fields: PLACEHOLDER_FIELDS };
    }
  }
}

export function toStateCommand(key: string, state: PartOf<'state'>): Parameters<Send> {
  const added = ['ENTRIESADDED', String(state.entriesAdded)];
  const deleted = ['MAXDELETEDID', formatId(state.maxDeletedId)];
  return ['XSETID', key, formatId(state.lastId), ...added, ...deleted];
}
