// The writes of a leader's entries that it has not applied yet. Later batches read through them.

import { appendTo } from '../../../base/lists/short-lists.ts';
import { type Renumbering, renumbered } from '../../../dynamo/causality/renumbering.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { RepeatedValue } from '../../../dynamo/protocol/messages/repeated-values.ts';
import type { BatchRecord } from './batch-record.ts';

/** A write set as it is logged. */
export interface EncodedWrites {
  /** The position of the last write. */
  readonly position: number;
  readonly items: Buffer;
  readonly repeated?: readonly RepeatedValue[] | undefined;
  /** The records of the batch by their names. Some of them may be unwritten. */
  readonly records: ReadonlyMap<string, BatchRecord>;
  /** Set if the records have provisional positions. */
  readonly renumbering: Renumbering | undefined;
}

export interface LoggedObject {
  readonly object: StoredObject;
  /** At least the size of the encoded object. */
  readonly bytes: number;
  /** The position of its entry. */
  readonly position: number;
}

/** Returns the object that the entry has for one of its written records. */
export function loggedObjectOf({ renumbering }: EncodedWrites, record: BatchRecord): StoredObject {
  if (renumbering !== undefined) return renumbered(record.toObject(), renumbering);
  return record.object as StoredObject;
}

export class Overlay {
  /** The oldest entry first. */
  #entries: { readonly position: number; readonly writes: EncodedWrites }[] = [];

  add(position: number, writes: EncodedWrites): void {
    this.#entries = appendTo(this.#entries, { position, writes });
  }

  removeUpTo(applied: number): void {
    const entries = this.#entries;
    while (entries.length > 0 && entries[0]!.position <= applied) entries.shift();
  }

  /** Returns the last write of the key or page, if it is not applied yet. */
  find(name: string): LoggedObject | undefined {
    for (let index = this.#entries.length - 1; index >= 0; index--) {
      const { position, writes } = this.#entries[index]!;
      const record = writes.records.get(name);
      if (record?.written === undefined) continue;
      return { object: loggedObjectOf(writes, record), bytes: record.writtenBytes, position };
    }
    return undefined;
  }
}
