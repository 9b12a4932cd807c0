// Stores the terms that this node has promised to slot leaders in linearizable keyspaces. A node
// that has promised a term accepts no more writes from earlier terms, even after a restart. The
// promise is therefore made durable before any other node learns of it.
//
//   keyspace 255, slot;  key: 06 | u8 keyspace   value: varint term
//
// The hybrid time of a write in these keyspaces encodes its term and its number within that term,
// so the write with the greatest time is the latest. Clients may use the time as a fencing token. A
// term starts at the wall clock if that is later than all previous terms. These times therefore
// still show roughly when something was written, but correctness does not depend on the clock.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { fromMillis, type HybridTime } from '../../causality/hybrid-clock.ts';
import { latestOf, type ObjectVersion } from '../../causality/siblings.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { Engine, Entry } from '../../storage/engine.ts';
import type { Put } from '../../storage/engine-key.ts';

const TERM_RECORD_TYPE = 6;

/** Maximum number of writes in one term: the number of hybrid times in 16 seconds. */
export const WRITES_PER_TERM = 2 ** 25;

/** The term that would begin at this time of the wall clock. */
export function termAt(wallMs: number): number {
  return Math.floor(fromMillis(wallMs) / WRITES_PER_TERM);
}

export function timeIn(term: number, write: number): HybridTime {
  return term * WRITES_PER_TERM + write;
}

/** The term of a write with this time. */
export function termIn(time: HybridTime): number {
  return Math.floor(time / WRITES_PER_TERM);
}

/** The term in which the object was written; 0 if it has no sibling. */
export function termOf(object: ObjectVersion): number {
  return termIn(latestOf(object)?.time ?? 0);
}

interface PromisedTerm extends SlotAt {
  term: number;
  /** Sequence number of the write that persisted the promise. */
  sequence: number;
}

export class TermStore {
  readonly #engine: Engine;
  /** The promises, indexed by keyspace and then by slot. */
  readonly #promised: Map<number, PromisedTerm>[] = [];

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** The latest term that this node has promised; 0 if there is none. */
  promised({ keyspace, slot }: SlotAt): number {
    return this.#promised[keyspace]?.get(slot)?.term ?? 0;
  }

  /** All promises in the keyspace. */
  in(keyspace: KeyspaceNumber): Iterable<Readonly<PromisedTerm>> {
    return this.#promised[keyspace]?.values() ?? [];
  }

  /**
   * Promises the term, unless the same or a later term has already been promised. Resolves when the
   * promise is durable. Throws or rejects with the errors of Engine.write.
   */
  promise({ keyspace, slot }: SlotAt, term: number): MaybePromise<void> {
    const slots = (this.#promised[keyspace] ??= new Map());
    let known = slots.get(slot);
    if (known === undefined || known.term < term) {
      const put = putOf({ keyspace, slot, term }, known === undefined);
      const { sequence } = this.#engine.write([put], 0, 'upkeep');
      known = { keyspace, slot, term, sequence };
      slots.set(slot, known);
    }
    const { sequence } = known;
    if (sequence > this.#engine.durableSequence()) return this.#engine.whenDurable(sequence);
  }

  /** Loads a persisted record at startup. Other kinds of records in its keyspace are ignored. */
  load({ slot, key, value, sequence }: Entry): void {
    const r = new ByteReader(key);
    if (r.u8() !== TERM_RECORD_TYPE) return;
    const keyspace = r.u8() as KeyspaceNumber;
    const term = new ByteReader(value).varint();
    (this.#promised[keyspace] ??= new Map()).set(slot, { keyspace, slot, term, sequence });
  }

  /** Returns all records, so that they can be rewritten. */
  records(): Put[] {
    return this.#promised.flatMap((slots) => [...slots.values()].map((each) => putOf(each, true)));
  }
}

function putOf({ keyspace, slot, term }: Omit<PromisedTerm, 'sequence'>, isFirst: boolean): Put {
  const w = new ByteWriter(8);
  w.varint(term);
  const key = Buffer.from([TERM_RECORD_TYPE, keyspace]);
  const growth = isFirst ? 1 : 0;
  return { kind: 'put', keyspace: PURGE_KEYSPACE, slot, key, value: w.view(), growth };
}
