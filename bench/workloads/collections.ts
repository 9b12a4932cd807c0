// Operations on one list, one hash and one sorted set, each with a given number of elements.
// All operations keep that number.

import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import { command, type Request, type Workload, wrongReply } from '../load/request.ts';
import { type Random, uniform } from './distributions.ts';
import { makeValue, parseVersion } from './values.ts';

const ELEMENTS_PER_REQUEST = 200;
const MEMBERS_PER_BLOCK = 1_000;
const SCORES = 1_000_000_000;

export class Collections {
  readonly #size: number;
  readonly #valueBytes: number;
  readonly #random: Random;
  #isPushNext = false;

  constructor({ size, valueBytes }: { size: number; valueBytes: number }, random: Random) {
    this.#size = size;
    this.#valueBytes = valueBytes;
    this.#random = random;
  }

  /** Returns the workload that creates one of the collections. */
  fill(type: 'list' | 'hash' | 'zset'): Workload {
    const [name, wordsOf] = {
      list: ['LPUSH', () => [this.#value(0)]] as const,
      hash: ['HSET', (id: number) => [`field:${id}`, this.#value(id)]] as const,
      zset: ['ZADD', (id: number) => [this.#firstScore(id), `member:${id}`]] as const,
    }[type];
    let next = 0;
    return () => {
      const words = [];
      const end = Math.min(this.#size, next + ELEMENTS_PER_REQUEST);
      while (next < end) words.push(...wordsOf(next++));
      if (words.length === 0) return undefined;
      return this.#request([name, type, ...words], (reply) => Number(reply) > 0);
    };
  }

  /** Alternates between LPUSH and RPOP. */
  readonly pushOrPop = (): Request => {
    this.#isPushNext = !this.#isPushNext;
    if (this.#isPushNext) {
      return this.#request(['LPUSH', 'list', this.#value(0)], (reply) => Number(reply) > 0);
    }
    return this.#request(['RPOP', 'list'], (job) => parseVersion(job, 0, this.#valueBytes) === 1);
  };

  readonly setField = (): Request => {
    const id = uniform(this.#size, this.#random);
    const value = makeValue(id, 2 + uniform(SCORES, this.#random), this.#valueBytes);
    return this.#request(['HSET', 'hash', `field:${id}`, value], (reply) => reply === 0);
  };

  /** Gives a random member a random score, which moves it to another place in the order. */
  readonly moveMember = (): Request => {
    return this.#request(['ZADD', 'zset', this.#score(), this.#member()], (reply) => reply === 0);
  };

  readonly rankMember = (): Request => {
    const isRank = (reply: RespValue) => typeof reply === 'number' && reply < this.#size;
    return { ...this.#request(['ZRANK', 'zset', this.#member()], isRank), isWrite: false };
  };

  #request([name = '', type, ...rest]: string[], isRight: (reply: RespValue) => boolean): Request {
    const verify = (reply: RespValue): undefined => {
      if (!isRight(reply)) throw wrongReply(name, reply, `a reply that fits the ${type}`);
    };
    return { text: command(name, `${type}:${this.#size}`, ...rest), isWrite: true, verify };
  }

  #value(id: number): string {
    return makeValue(id, 1, this.#valueBytes);
  }

  #member(): string {
    return `member:${uniform(this.#size, this.#random)}`;
  }

  /** The scores are uniform overall, but ascend from block to block, which makes filling fast. */
  #firstScore(id: number): string {
    const blocks = Math.ceil(this.#size / MEMBERS_PER_BLOCK);
    const width = Math.floor(SCORES / blocks);
    return String(Math.floor(id / MEMBERS_PER_BLOCK) * width + uniform(width, this.#random));
  }

  #score(): string {
    return String(uniform(SCORES, this.#random));
  }
}
