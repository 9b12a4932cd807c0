// The cache-aside pattern: read a record, and write it after a miss. The server evicts records.

import type { Request } from '../load/request.ts';
import { type Random, scrambledZipfian } from './distributions.ts';
import type { Records } from './records.ts';

export class CacheWorkload {
  #hits = 0;
  #misses = 0;
  readonly #records: Records;
  readonly #random: Random;

  constructor(records: Records, random: Random) {
    this.#records = records;
    this.#random = random;
  }

  get hitRate(): number {
    return this.#hits / (this.#hits + this.#misses);
  }

  readonly next = (): Request => {
    const id = scrambledZipfian(this.#records.initialCount, this.#random);
    return this.#records.read(id, this.#onHit, () => {
      this.#misses += 1;
      return this.#records.write(id);
    });
  };

  readonly #onHit = (): undefined => {
    this.#hits += 1;
  };
}
