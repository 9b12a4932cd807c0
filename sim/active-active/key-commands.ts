// The commands that the clients of the active-active run send to each type of key, and the effects
// that the model derives from their replies.

import type { Value, Word } from '../cluster/redis-client.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { Effect, Elements } from './key-model.ts';

export const KEY_TYPES = ['string', 'counter', 'hash', 'set', 'zset'] as const;

export type KeyType = (typeof KEY_TYPES)[number];

/**
 * A delete or a logged command excuses many absences, so some keys never get them. `logged` keys
 * get deletes as well.
 */
export const KEY_USES = ['kept', 'deleted', 'logged'] as const;

export type KeyUse = (typeof KEY_USES)[number];

export interface Operation {
  /** Several commands are sent as a transaction. */
  readonly commands: readonly (readonly Word[])[];
  readonly needsMajority: boolean;
  /** The reply is undefined if the outcome is unknown. */
  listEffects(reply: Value | undefined): readonly Effect[];
}

/** The name of a string's only element. */
const WHOLE = 'value';
/** Totals with this many digits are exact as scores. */
const DIGITS = 15;
/** Clients write and remove these elements. All others are written once, and never removed. */
const SHARED_ELEMENTS = ['a', 'b', 'c'];
/** No run lasts this long. */
export const LONG_TTL_MS = 36_000_000;
export const CALL = 'return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))';

const READS: Readonly<Record<KeyType, readonly Word[]>> = {
  string: ['GET'],
  counter: ['GET'],
  hash: ['HGETALL'],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', 0, -1, 'WITHSCORES'],
};
const REMOVALS = { hash: 'HDEL', set: 'SREM', zset: 'ZREM' } as const;

type CollectionType = keyof typeof REMOVALS;

export class KeyCommands {
  readonly key: string;
  readonly type: KeyType;
  readonly use: KeyUse;
  readonly #random: SimRandom;
  #lastValue = 0;
  #incrementCount = 0;

  constructor(key: string, { type, use }: Pick<KeyCommands, 'type' | 'use'>, random: SimRandom) {
    this.key = key;
    this.type = type;
    this.use = use;
    this.#random = random;
  }

  /** Whether this is a counter without a digit for another increment. */
  get isUsedUp(): boolean {
    return this.type === 'counter' && this.#incrementCount >= DIGITS;
  }

  get read(): Operation {
    const [name, ...rest] = READS[this.type];
    return createOperation([name as Word, this.key, ...rest], () => []);
  }

  parseElements(reply: Value): Elements {
    if (!Array.isArray(reply)) return new Map(reply === null ? [] : [[WHOLE, String(reply)]]);
    if (this.type === 'set') return new Map(reply.map((member) => [member, 'member']));
    const names = reply.filter((_, index) => index % 2 === 0);
    return new Map(names.map((name, index) => [name, reply[2 * index + 1]]));
  }

  /** Returns a write that is served during a cut, unless it must go to a logged string. */
  pickWrite(): Operation {
    const random = this.#random;
    const isString = this.type === 'string' || this.type === 'counter';
    const needsMajority = isString && this.use === 'logged';
    if (this.use !== 'kept' && random.chance(0.1)) return { ...this.delete, needsMajority };
    if (random.chance(0.1)) return { ...this.#changeExpiry(), needsMajority };
    if (isString || random.chance(0.85)) return this.#changeElement();
    return combine([this.#changeElement(), this.#changeElement(), this.#changeExpiry()]);
  }

  pickLoggedWrite(): Operation {
    const { key, type } = this;
    if (type === 'counter' || this.#random.chance(0.6)) return asScript(this.pickWrite());
    const value = String(++this.#lastValue);
    const element = this.#random.pick(SHARED_ELEMENTS);
    const writeUnless = (refusal: Value, name: string) => (reply: Value | undefined) => {
      return reply === refusal ? [] : [{ kind: 'write', element: name, value } as const];
    };
    const pop = (reply: Value | undefined): Effect[] => {
      const popped = Array.isArray(reply) ? reply.slice(0, 1) : [undefined];
      return popped.map((name) => ({ kind: 'removal', element: name }));
    };
    const operations = {
      string: createOperation(['SET', key, value, 'XX'], writeUnless(null, WHOLE)),
      hash: createOperation(['HSETNX', key, element, value], writeUnless(0, element)),
      set: createOperation(['SPOP', key, 1], pop),
      zset: createOperation(['ZPOPMIN', key], pop),
    };
    return { ...operations[type], needsMajority: true };
  }

  #changeElement(): Operation {
    const { type } = this;
    const random = this.#random;
    if (type === 'string') return this.#write(WHOLE);
    if (type === 'counter') return this.#increment();
    if (type !== 'set' && random.chance(0.3)) return this.#increment();
    if (random.chance(0.2)) return this.#write(`once-${this.#lastValue + 1}`);
    if (random.chance(0.55)) return this.#write(random.pick(SHARED_ELEMENTS));
    const isTotal = type !== 'set' && this.use !== 'kept' && random.chance(0.25);
    return this.#remove(type, isTotal ? this.#totalName : random.pick(SHARED_ELEMENTS));
  }

  #write(element: string): Operation {
    const { key, type } = this;
    const number = String(++this.#lastValue);
    const value = type === 'set' ? 'member' : type === 'string' ? `text-${number}` : number;
    const commands: Partial<Record<KeyType, Word[]>> = {
      hash: ['HSET', key, element, value],
      set: ['SADD', key, element],
      zset: ['ZADD', key, value, element],
    };
    const words = commands[type] ?? [this.#random.pick(['SET', 'SET', 'MSET']), key, value];
    return createOperation(words, () => [{ kind: 'write', element, value }]);
  }

  get #totalName(): string {
    return this.type === 'counter' ? WHOLE : `total-${Math.floor(this.#incrementCount / DIGITS)}`;
  }

  #increment(): Operation {
    const { key, type } = this;
    const element = this.#totalName;
    const digit = this.#incrementCount++ % DIGITS;
    const amount = 10 ** digit;
    const commands: Partial<Record<KeyType, Word[]>> = {
      hash: ['HINCRBY', key, element, amount],
      zset: ['ZINCRBY', key, amount, element],
    };
    const words = commands[type] ?? ['INCRBY', key, amount];
    return createOperation(words, () => [{ kind: 'increment', element, digit }]);
  }

  #remove(type: CollectionType, element: string): Operation {
    return createOperation([REMOVALS[type], this.key, element], (reply) => {
      return reply === 0 ? [] : [{ kind: 'removal', element }];
    });
  }

  get delete(): Operation {
    return createOperation(['DEL', this.key], (reply) => {
      return [{ kind: 'delete', hasFoundKey: reply === 1 }];
    });
  }

  /** A distant expiry must neither remove nor bring back any element. */
  #changeExpiry(): Operation {
    const { key } = this;
    const words = this.#random.chance(0.7) ? ['PEXPIRE', key, LONG_TTL_MS] : ['PERSIST', key];
    return createOperation(words, () => []);
  }
}

export function createOperation(
  words: readonly Word[],
  listEffects: Operation['listEffects'] = () => [],
): Operation {
  return { commands: [words], needsMajority: false, listEffects };
}

/** Returns a transaction, unless its commands share an element, which would hide their order. */
function combine(operations: readonly [Operation, ...Operation[]]): Operation {
  const elements = operations
    .flatMap((operation) => operation.listEffects(undefined))
    .flatMap((effect) => (effect.kind === 'delete' ? [] : [effect.element]));
  if (new Set(elements).size < elements.length) return operations[0];
  return {
    commands: operations.flatMap(({ commands }) => commands),
    needsMajority: false,
    listEffects(reply) {
      const replies = reply as readonly Value[] | undefined;
      return operations.flatMap((operation, index) => operation.listEffects(replies?.[index]));
    },
  };
}

/** Returns an operation with the same effects that goes through the log. */
export function asScript(operation: Operation): Operation {
  const commands = operation.commands.map(([name, key, ...rest]) => {
    return ['EVAL', CALL, 1, key as Word, name as Word, ...rest];
  });
  return { ...operation, commands, needsMajority: true };
}
