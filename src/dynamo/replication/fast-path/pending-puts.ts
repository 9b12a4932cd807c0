// Makes it safe to retry fast-path requests while puts of their keys wait for other replicas. It
// knows no clients and queues nothing: the local copy has already ordered these puts.
//
// A put leaves its batch if a replica outranks it or is unreachable. It may then be
// repeated with a new dot, which would replace the later puts of its key. So only the last pending
// put of the key continues as an individual write, and the earlier puts share its outcome. Until
// that is known, batches accept no request for the key. A put also shares the outcome of a later
// put that has overtaken it. Without these rules, each put of a hot key would need its own round
// trip.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { compareDots, type Dot } from '../../causality/dot.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { WriteOutcome } from '../../protocol/request.ts';
import { type BatchedPuts, nameOfKeyAt, type PendingPut } from '../replica/tentative-puts.ts';

/** The part of PutBatch that PendingPuts uses. */
export interface PendingBatch {
  readonly firstDot: Dot;
  readonly firstSequence: number;
  mayShareKeysWith(other: this): boolean;
  resumeLast(names: ReadonlySet<string>, slots: ReadonlySet<Slot>): Iterable<string>;
  whenFinished(): Promise<void>;
  findTentative(name: string): PendingPut | undefined;
}

/** A put that has finished while earlier puts are still pending. */
interface OvertakingPut {
  readonly dot: Dot;
  readonly outcome: Promise<WriteOutcome>;
}

interface ResumedPut extends OvertakingPut {
  readonly isTentative: boolean;
}

export class PendingPuts implements BatchedPuts {
  /** The pending batches, in the order in which they were started. */
  readonly #batches = new Set<PendingBatch>();
  /** Maps a key to its put that has left its batch. */
  readonly #resumed = new Map<string, ResumedPut>();
  /** The last overtaking put of each key, in order of completion. */
  readonly #overtaking = new Map<string, OvertakingPut>();

  /** For each slot, the sequence number of its latest put in any keyspace. */
  readonly #lastSequences = new Float64Array(SLOT_COUNT);
  /** The counters of the latest puts between which this node has coordinated no other write. */
  readonly #consecutive = { from: 0, to: 0 };

  /** Dot of the oldest pending put. */
  #firstDot: Dot | undefined;

  /** Registers a batch. Must be called when the batch gets its first put. */
  add(batch: PendingBatch): void {
    this.#batches.add(batch);
    this.#firstDot ??= batch.firstDot;
  }

  delete(batch: PendingBatch): void {
    this.#batches.delete(batch);
    this.#firstDot = this.#batches.values().next().value?.firstDot;
    if (this.#overtaking.size === 0) return;
    for (const [name, { dot }] of this.#overtaking) {
      if (this.#isPendingBefore(dot)) break;
      this.#overtaking.delete(name);
    }
  }

  /** Whether an earlier batch that may contain puts of the same keys is still pending. */
  hasOpenBefore(batch: PendingBatch): boolean {
    for (const earlier of this.#batches) {
      if (earlier === batch) break;
      if (earlier.mayShareKeysWith(batch)) return true;
    }
    return false;
  }

  /** Records a finished put. Must be called if earlier puts of its key may still be pending. */
  recordFinished(name: string, put: OvertakingPut): void {
    if (!this.#isPendingBefore(put.dot) || this.laterThan(name, put.dot) !== undefined) return;
    this.#overtaking.delete(name);
    this.#overtaking.set(name, put);
  }

  /** Returns the outcome of a finished put of the key that is later than the put with this dot. */
  laterThan(name: string, dot: Dot): Promise<WriteOutcome> | undefined {
    const put = this.#overtaking.get(name);
    return put !== undefined && compareDots(put.dot, dot) > 0 ? put.outcome : undefined;
  }

  #isPendingBefore(dot: Dot): boolean {
    return this.#firstDot !== undefined && compareDots(this.#firstDot, dot) < 0;
  }

  /**
   * Whether this copy, whose sequence number is `sequence`, may have replaced a pending put that
   * can still be repeated. The client of that put must not see the copy between the two writes.
   */
  mayHaveLost(key: KeySpan, copy: PlainObject, sequence: number): boolean {
    const first = this.#firstDot;
    if (first === undefined) return false;
    const { dotActor, dotCounter, actors, counters, entryCount } = copy;
    if (dotActor === first.actor) {
      if (dotCounter < first.counter) return false;
      // A pending put shares the outcome of a later write only if that write was batched too.
      return !this.#isKnownAsBatched(key, dotCounter, sequence) && this.mayBeOpen(key);
    }
    for (let i = 0; i < entryCount; i++) {
      if (actors[i] === first.actor) return (counters[i] as number) >= first.counter;
    }
    return false;
  }

  #isKnownAsBatched({ slot }: KeySpan, counter: number, sequence: number): boolean {
    const { from, to } = this.#consecutive;
    return (from <= counter && counter <= to) || sequence === this.#lastSequences[slot];
  }

  recordWritten({ slot }: KeySpan, { counter }: Dot, sequence: number): void {
    this.#lastSequences[slot] = sequence;
    if (counter !== this.#consecutive.to + 1) this.#consecutive.from = counter;
    this.#consecutive.to = counter;
  }

  /** Returns false if the key certainly has no pending put. */
  mayBeOpen(key: KeySpan): boolean {
    return this.#mayBeBatched(key) || this.isResumed(key);
  }

  #mayBeBatched({ slot }: SlotAt): boolean {
    const last = this.#lastSequences[slot] as number;
    if (last === 0 || this.#batches.size === 0) return false;
    const [first] = this.#batches;
    return (first as PendingBatch).firstSequence <= last;
  }

  mayHaveSlot(at: SlotAt): boolean {
    return this.#resumed.size > 0 || this.#mayBeBatched(at);
  }

  findTentative(at: KeyAt): PendingPut | undefined {
    const name = nameOfKeyAt(at);
    const resumed = this.#resumed.get(name);
    if (resumed?.isTentative) return resumed.outcome;
    if (!this.#mayBeBatched(at)) return undefined;
    for (const batch of [...this.#batches].reverse()) {
      const put = batch.findTentative(name);
      if (put !== undefined) return put;
    }
    return undefined;
  }

  isResumed(key: KeySpan): boolean {
    return this.#resumed.size > 0 && this.#resumed.has(nameOf(key));
  }

  outcomeOf(name: string): Promise<WriteOutcome> | undefined {
    return this.#resumed.get(name)?.outcome;
  }

  /**
   * Continues the last pending put of each given key as an individual write, unless that put has
   * already left its batch.
   */
  resume(keys: readonly { readonly name: string; readonly slot: Slot }[]): void {
    const wanted = new Set(keys.map(({ name }) => name));
    const slots = new Set(keys.map(({ slot }) => slot));
    for (const name of this.#resumed.keys()) wanted.delete(name);
    for (const batch of [...this.#batches].reverse()) {
      if (wanted.size === 0) return;
      for (const name of batch.resumeLast(wanted, slots)) wanted.delete(name);
    }
  }

  /**
   * Records the outcome promise of a put that continues as an individual write. Must be called for
   * each such put.
   */
  recordResumed(name: string, put: ResumedPut): void {
    this.#resumed.set(name, put);
    const end = () => {
      this.#resumed.delete(name);
      this.recordFinished(name, put);
    };
    put.outcome.then(end, end);
  }

  /**
   * Resolves when the key's puts with sequence numbers up to `sequence` have an outcome. A read
   * that saw these puts could miss them if it were retried earlier.
   */
  async whenFinal(sequence: number, key: KeySpan): Promise<void> {
    const name = nameOf(key);
    const last = Math.min(sequence, this.#lastSequences[key.slot] as number);
    const seen = [...this.#batches].filter((batch) => batch.firstSequence <= last);
    await Promise.all(seen.map((batch) => batch.whenFinished()));
    await this.outcomeOf(name)?.catch(() => {});
  }
}

export function nameOf(key: KeySpan): string {
  return nameOfKeyAt({ keyspace: key.keyspace, key: key.view() });
}
