// Tracks which results a read of each key may return. Each key has one writer, which numbers its
// writes. A read may return the last acknowledged write or a later write with unknown outcome. It
// must never return an earlier write, a write that was rejected with "nothing was written", or
// bytes that no client wrote.
//
//   numbers of a key:   1  2  3  4  5  6  7
//                       A  A  A  ?  R  A  ?      A acknowledged, R refused, ? open
//   may be read:                       6  7
//
// By default every tenth write is a delete, after which a read may find no value. Each value is
// derived from its key and write number, so that torn or mixed-up values are detected.

import { Pace } from './pace.ts';

export type WriteOutcome = 'acknowledged' | 'refused' | 'open';

export interface Attempt {
  readonly key: string;
  readonly number: number;
  readonly words: readonly string[];
}

interface KeyHistory {
  begun: number;
  acknowledged: number;
  readonly refused: Set<number>;
}

const DELETE_EVERY = 10;
/** Most values fit into one packet; some need several reads and several pages of the log. */
const MEDIUM = { every: 8, bytes: 4 * 1024 };
const LARGE = { every: 32, bytes: 96 * 1024 };
const SMALL_BYTES = 64;

export class Ledger {
  /** The pace of the clients that use this ledger. */
  readonly pace = new Pace();
  readonly #histories = new Map<string, KeyHistory>();
  readonly counts = { acknowledged: 0, refused: 0, open: 0 };
  readonly #deleteEvery: number;
  #waiters: { readonly count: number; readonly resolve: () => void }[] = [];

  constructor(options: { readonly hasDeletes: boolean } = { hasDeletes: true }) {
    this.#deleteEvery = options.hasDeletes ? DELETE_EVERY : Number.POSITIVE_INFINITY;
  }

  get keys(): readonly string[] {
    return [...this.#histories.keys()];
  }

  /**
   * Begins the next write of a key. The write must be settled before another write of the same key
   * begins.
   */
  begin(key: string): Attempt {
    const history = this.#historyOf(key);
    history.begun += 1;
    const number = history.begun;
    const words = this.#isDelete(number) ? ['DEL', key] : ['SET', key, valueFor(key, number)];
    return { key, number, words };
  }

  settle({ key, number }: Attempt, outcome: WriteOutcome): void {
    const history = this.#historyOf(key);
    this.counts[outcome] += 1;
    if (outcome === 'acknowledged') history.acknowledged = number;
    if (outcome === 'refused') history.refused.add(number);
    if (outcome !== 'acknowledged') return;
    const due = this.#waiters.filter(({ count }) => count <= this.counts.acknowledged);
    if (due.length === 0) return;
    this.#waiters = this.#waiters.filter((each) => !due.includes(each));
    for (const { resolve } of due) resolve();
  }

  /** Resolves when `acknowledged` more writes have succeeded. */
  waitForMoreWrites(acknowledged: number): Promise<void> {
    const count = this.counts.acknowledged + acknowledged;
    const progress = new Promise<void>((resolve) => this.#waiters.push({ count, resolve }));
    return this.pace.hurryUntil(progress);
  }

  /**
   * Returns the number of the last acknowledged write of a key. A read that starts after this call
   * must not return an earlier write.
   */
  lastAcknowledged(key: string): number {
    return this.#historyOf(key).acknowledged;
  }

  /**
   * Describes why `value` is not a valid result of a read, or returns undefined if it is valid.
   * `from` is the result of lastAcknowledged() before the read started.
   */
  checkRead(key: string, from: number, value: Buffer | null): string | undefined {
    const { begun, refused } = this.#historyOf(key);
    if (value === null) {
      if (from === 0) return undefined;
      for (let number = from; number <= begun; number++) {
        if (this.#isDelete(number) && !refused.has(number)) return undefined;
      }
      return `${key} is gone, write ${from} was acknowledged`;
    }
    const text = value.toString('latin1');
    const number = Number(text.split(' ', 2)[1]);
    const found = `${key} holds write ${number}`;
    if (text !== valueFor(key, number)) return `${key} holds bytes that nobody wrote`;
    if (number < from) return `${found}, write ${from} was acknowledged`;
    if (number > begun) return `${found}, only ${begun} were begun`;
    return refused.has(number) ? `${found}, which was reported as not written` : undefined;
  }

  #isDelete(number: number): boolean {
    return number % this.#deleteEvery === 0;
  }

  #historyOf(key: string): KeyHistory {
    let history = this.#histories.get(key);
    if (history === undefined) {
      history = { begun: 0, acknowledged: 0, refused: new Set() };
      this.#histories.set(key, history);
    }
    return history;
  }
}

function valueFor(key: string, number: number): string {
  const start = `${key} ${number} `;
  return start.padEnd(valueBytes(number), `.${number}`);
}

function valueBytes(number: number): number {
  if (number % LARGE.every === LARGE.every / 2) return LARGE.bytes;
  return number % MEDIUM.every === MEDIUM.every / 2 ? MEDIUM.bytes : SMALL_BYTES;
}
