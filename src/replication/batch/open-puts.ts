// The plain puts of this node that still wait for other replicas. A client may send several puts of
// one key without waiting, and the last one must stand. So if a put leaves its batch, because a
// replica knew of other writes or is lost, only the last open put of that key becomes a write of
// its own, which may be repeated. It replaces the earlier ones, and they share its outcome. Until
// that is known, the batches take no request for the key. A put also shares the outcome of a later
// one that has overtaken it.

import { SLOT_COUNT } from '../../base/ids.ts';
import { compareDots, type Dot } from '../../causality/dot.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import type { WriteOutcome } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';

/** What this file needs of a PutBatch. */
export interface OpenBatch {
  readonly firstDot: Dot;
  readonly firstSequence: number;
  mayShareKeysWith(other: this): boolean;
  resumeLast(names: ReadonlySet<string>): Iterable<string>;
  whenOver(): Promise<void>;
}

/** A put that has its outcome while earlier ones are open. */
interface Overtaking {
  readonly dot: Dot;
  readonly outcome: Promise<WriteOutcome>;
}

export class OpenPuts {
  /** In the order in which they were begun. */
  readonly #batches = new Set<OpenBatch>();
  /** The outcomes of the puts that have left their batches, by key. */
  readonly #resumed = new Map<string, Promise<WriteOutcome>>();
  /** The last one of each key, in the order in which they ended. */
  readonly #overtaking = new Map<string, Overtaking>();

  /** By slot, the sequence of its latest put in any keyspace. */
  readonly #lastSequences = new Float64Array(SLOT_COUNT);

  /** Dot of the first of all open puts. */
  #firstDot: Dot | undefined;

  /** To be called with the first put of the batch. */
  add(batch: OpenBatch): void {
    this.#batches.add(batch);
    this.#firstDot ??= batch.firstDot;
  }

  delete(batch: OpenBatch): void {
    this.#batches.delete(batch);
    this.#firstDot = undefined;
    for (const { firstDot } of this.#batches) this.#firstDot ??= firstDot;
    for (const [name, { dot }] of this.#overtaking) {
      if (this.#isOpenBefore(dot)) break;
      this.#overtaking.delete(name);
    }
  }

  /** Whether an earlier batch is open that may have puts of the same keys. */
  hasOpenBefore(batch: OpenBatch): boolean {
    for (const earlier of this.#batches) {
      if (earlier === batch) break;
      if (earlier.mayShareKeysWith(batch)) return true;
    }
    return false;
  }

  /** To be called for a put that has its outcome, if earlier ones of its key may be open. */
  noteEnded(name: string, put: Overtaking): void {
    if (!this.#isOpenBefore(put.dot) || this.laterThan(name, put.dot) !== undefined) return;
    this.#overtaking.delete(name);
    this.#overtaking.set(name, put);
  }

  /** The outcome of a put of the key that came after the one with this dot, and has ended. */
  laterThan(name: string, dot: Dot): Promise<WriteOutcome> | undefined {
    const put = this.#overtaking.get(name);
    return put !== undefined && compareDots(put.dot, dot) > 0 ? put.outcome : undefined;
  }

  #isOpenBefore(dot: Dot): boolean {
    return this.#firstDot !== undefined && compareDots(this.#firstDot, dot) < 0;
  }

  /**
   * Whether the copy may have had an open put that lost to an older write with a later time. The
   * put will be repeated, and its client must not see the older value after it.
   */
  mayHaveLost({ dotActor, actors, counters, entryCount }: PlainObject): boolean {
    const first = this.#firstDot;
    if (first === undefined || dotActor === first.actor) return false;
    for (let i = 0; i < entryCount; i++) {
      if (actors[i] === first.actor) return (counters[i] as number) >= first.counter;
    }
    return false;
  }

  noteWritten({ slot }: KeySpan, sequence: number): void {
    this.#lastSequences[slot] = sequence;
  }

  /** False if the key certainly has no open put. */
  mayBeOpen(key: KeySpan): boolean {
    const last = this.#lastSequences[key.slot] as number;
    if (last === 0) return false;
    const [first] = this.#batches;
    return (first !== undefined && first.firstSequence <= last) || this.isResumed(key);
  }

  isResumed(key: KeySpan): boolean {
    return this.#resumed.size > 0 && this.#resumed.has(nameOf(key));
  }

  outcomeOf(name: string): Promise<WriteOutcome> | undefined {
    return this.#resumed.get(name);
  }

  /** Makes the last open put of each of these keys a write of its own, unless it is one. */
  resume(names: Iterable<string>): void {
    const wanted = new Set(names);
    for (const name of this.#resumed.keys()) wanted.delete(name);
    for (const batch of [...this.#batches].reverse()) {
      if (wanted.size === 0) return;
      for (const name of batch.resumeLast(wanted)) wanted.delete(name);
    }
  }

  /** To be called for each put that becomes a write of its own, with its outcome. */
  noteResumed(name: string, dot: Dot, outcome: Promise<WriteOutcome>): void {
    this.#resumed.set(name, outcome);
    const end = () => {
      this.#resumed.delete(name);
      this.noteEnded(name, { dot, outcome });
    };
    outcome.then(end, end);
  }

  /**
   * Resolves when the puts with sequences up to `sequence` have an outcome. A read that saw them
   * and is repeated before could miss them.
   */
  async whenFinal(sequence: number, name: string): Promise<void> {
    const seen = [...this.#batches].filter((batch) => batch.firstSequence <= sequence);
    await Promise.all(seen.map((batch) => batch.whenOver()));
    await this.#resumed.get(name)?.catch(() => {});
  }
}

export function nameOf(key: KeySpan): string {
  return `${key.keyspace}:${key.view().toString('latin1')}`;
}
