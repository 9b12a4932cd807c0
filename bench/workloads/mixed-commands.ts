// Operations other than plain reads and writes: deletes, short expiries, counters, transactions and
// scripts. Their mixture ages a cluster: it leaves tombstones, expired values and leader state.

import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import { command, expectOk, type Request, type Workload, wrongReply } from '../load/request.ts';
import { type Random, uniform } from './distributions.ts';
import { makeValue } from './values.ts';

const COUNTERS = 10_000;
const VALUE_BYTES = 100;
/** A fixed-window rate limiter whose window outlasts the benchmark. */
const SCRIPT = `local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('EXPIRE', KEYS[1], 86400) end
return count`;

export class MixedCommands {
  readonly #random: Random;
  /** Maps each key to the numbers of sent and acknowledged increments. */
  readonly #counters = new Map<string, { sent: number; acknowledged: number }>();
  #nextId = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Writes a new key and then deletes it. */
  readonly setAndDelete = (): Request => {
    const id = this.#nextId++;
    const key = `deleted:${id}`;
    const verifyDelete = (reply: RespValue): undefined => {
      if (reply !== 1) throw wrongReply(`DEL ${key}`, reply, '1');
    };
    return {
      text: command('SET', key, makeValue(id, 1, VALUE_BYTES)),
      isWrite: true,
      verify(reply) {
        expectOk(reply);
        return { text: command('DEL', key), isWrite: true, verify: verifyDelete };
      },
    };
  };

  readonly setWithShortExpiry = (): Request => {
    const id = this.#nextId++;
    const text = command('SET', `expiring:${id}`, makeValue(id, 1, VALUE_BYTES), 'EX', '1');
    return { text, isWrite: true, verify: expectOk };
  };

  readonly increment = (): Request => {
    const key = `counter:${uniform(COUNTERS, this.#random)}`;
    return { text: command('INCR', key), isWrite: true, verify: this.#trackIncrement(key) };
  };

  /** Writes a value and increments a counter of the same slot. */
  readonly transaction = (): Request => {
    const id = uniform(COUNTERS, this.#random);
    const key = `{account:${id}}:count`;
    const verifyCount = this.#trackIncrement(key);
    const set = command('SET', `{account:${id}}:last`, makeValue(id, 1, VALUE_BYTES));
    return {
      text: command('MULTI') + set + command('INCR', key) + command('EXEC'),
      commandCount: 4,
      isWrite: true,
      verify(reply) {
        if (Array.isArray(reply) && reply[0] === 'OK') return verifyCount(reply[1]);
        throw wrongReply('EXEC', reply, 'OK and a count');
      },
    };
  };

  readonly script = (): Request => {
    const key = `limit:${uniform(COUNTERS, this.#random)}`;
    const text = command('EVAL', SCRIPT, '1', key);
    return { text, isWrite: true, verify: this.#trackIncrement(key) };
  };

  /**
   * The aging workload: 35 % deletes, 35 % short expiries, 20 % counters, 5 % transactions and 5 %
   * scripts.
   */
  readonly aging: Workload = () => {
    const choice = this.#random();
    if (choice < 0.35) return this.setAndDelete();
    if (choice < 0.7) return this.setWithShortExpiry();
    if (choice < 0.9) return this.increment();
    return choice < 0.95 ? this.transaction() : this.script();
  };

  /** Records that an increment is being sent, and returns the check for its result. */
  #trackIncrement(key: string): (reply: RespValue) => undefined {
    const counter = this.#counters.get(key) ?? { sent: 0, acknowledged: 0 };
    this.#counters.set(key, counter);
    counter.sent += 1;
    const lowest = counter.acknowledged + 1;
    return (reply) => {
      if (typeof reply !== 'number' || reply < lowest || reply > counter.sent) {
        throw wrongReply(`INCR ${key}`, reply, `${lowest} to ${counter.sent}`);
      }
      counter.acknowledged += 1;
    };
  }
}
