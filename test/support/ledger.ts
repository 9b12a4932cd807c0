// Knows for each key which results a read may have. Each key has one writer, which numbers its
// writes. A read may return the last acknowledged write or a later one with unknown outcome; never
// an earlier write, one that was refused with "nothing was written", or bytes that nobody wrote.
//
//   numbers of a key:   1  2  3  4  5  6  7
//                       A  A  A  ?  R  A  ?      A acknowledged, R refused, ? open
//   may be read:                       6  7
//
// Every tenth write is a delete (see the options), after which a read may find nothing. Each value
// follows from its key and number, so that torn or mixed-up values are noticed.

export type Fate = 'acknowledged' | 'refused' | 'open';

export interface Attempt {
  readonly key: string;
  readonly number: number;
  readonly words: readonly string[];
}

interface Account {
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
  readonly #accounts = new Map<string, Account>();
  readonly counts = { acknowledged: 0, refused: 0, open: 0 };
  readonly #deleteEvery: number;
  #awaited: { readonly count: number; readonly resolve: () => void }[] = [];

  constructor(options: { readonly hasDeletes: boolean } = { hasDeletes: true }) {
    this.#deleteEvery = options.hasDeletes ? DELETE_EVERY : Number.POSITIVE_INFINITY;
  }

  get keys(): readonly string[] {
    return [...this.#accounts.keys()];
  }

  /**
   * The next write of a key. Its outcome must be settled before another write of the key begins.
   */
  begin(key: string): Attempt {
    const account = this.#accountOf(key);
    account.begun += 1;
    const number = account.begun;
    const words = this.#isDelete(number) ? ['DEL', key] : ['SET', key, valueFor(key, number)];
    return { key, number, words };
  }

  settle({ key, number }: Attempt, fate: Fate): void {
    const account = this.#accountOf(key);
    this.counts[fate] += 1;
    if (fate === 'acknowledged') account.acknowledged = number;
    if (fate === 'refused') account.refused.add(number);
    if (fate !== 'acknowledged') return;
    const due = this.#awaited.filter(({ count }) => count <= this.counts.acknowledged);
    if (due.length === 0) return;
    this.#awaited = this.#awaited.filter((each) => !due.includes(each));
    for (const { resolve } of due) resolve();
  }

  /** Resolves when `acknowledged` more writes have succeeded. */
  more(acknowledged: number): Promise<void> {
    const count = this.counts.acknowledged + acknowledged;
    return new Promise((resolve) => this.#awaited.push({ count, resolve }));
  }

  /**
   * Number of the last acknowledged write of a key: a read that begins now must not return an
   * earlier one.
   */
  lastAcknowledged(key: string): number {
    return this.#accountOf(key).acknowledged;
  }

  /**
   * Says what is wrong with `value` as the result of a read; undefined if it is allowed. `from` is
   * lastAcknowledged() as it was before the read.
   */
  wrong(key: string, from: number, value: Buffer | null): string | undefined {
    const { begun, refused } = this.#accountOf(key);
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
    return refused.has(number) ? `${found}, of which was said that it is nowhere` : undefined;
  }

  #isDelete(number: number): boolean {
    return number % this.#deleteEvery === 0;
  }

  #accountOf(key: string): Account {
    let account = this.#accounts.get(key);
    if (account === undefined) {
      account = { begun: 0, acknowledged: 0, refused: new Set() };
      this.#accounts.set(key, account);
    }
    return account;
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
