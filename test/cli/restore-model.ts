// A model of the keys of a cluster, for restore.long.test.ts. It sends random changes to a cluster,
// and predicts its contents. Some expiries are due at a deadline, and contents are compared only
// after that deadline, so the prediction does not depend on the speed of the machine.

import type { SimRandom } from '../../sim/world/sim-random.ts';

export type Word = string | number;
/** Runs a command in a database, and rejects if the reply is an error. */
export type Send = (database: number, ...words: Word[]) => Promise<unknown>;
/** A description of each key that exists, by `DATABASE KEY`. */
export type Contents = Map<string, string>;

export const LINEARIZABLE_DATABASE = 3;
/** The model writes to this database only after a backup. */
const LATE_DATABASE = 13;
const SWAPPED_DATABASES = [0, 1, 5];
const DATABASES = [...SWAPPED_DATABASES, LINEARIZABLE_DATABASE, LATE_DATABASE];
/** The keys with a hash tag share a slot. */
const KEYS = ['a:', 'b:', '{t}a:', '{t}b:'].flatMap((prefix) => {
  return [0, 1, 2, 3, 4].map((number) => `${prefix}${number}`);
});
const TYPES = ['string', 'hash', 'hash', 'list', 'set', 'zset', 'stream'] as const;
/** A collection with this many elements has pages. */
const PAGED_SIZE = 12;
const ELEMENT_BYTES = 500;
const NEVER = -1;
const FAR_MS = Date.UTC(2200, 0);

interface Value {
  readonly type: (typeof TYPES)[number];
  /** In ascending order. */
  readonly elements: readonly string[];
  readonly expiry: 'never' | 'deadline' | 'far';
  /** The expiry of each field of a hash. */
  readonly fieldExpiries: readonly Value['expiry'][];
}

export class RestoreModel {
  readonly #random: SimRandom;
  readonly #send: Send;
  readonly #databases = new Map(DATABASES.map((each) => [each, new Map<string, Value>()]));
  #lastElement = 100_000;

  /** The cluster must be empty. */
  constructor(random: SimRandom, send: Send) {
    this.#random = random;
    this.#send = send;
  }

  /** Writes the keys for a backup, and returns the deadline, which is `lifetimeMs` later. */
  async fill(lifetimeMs: number): Promise<number> {
    const chosen = listAllKeys().filter(({ database }) => {
      return database !== LATE_DATABASE && this.#random.chance(0.8);
    });
    const expiries = ['never', 'never', 'deadline', 'far'] as const;
    await Promise.all(chosen.map(({ database, key }) => this.#create(database, key, expiries)));
    if (this.#random.chance(0.5)) await this.#swap();
    const deadlineMs = Date.now() + lifetimeMs;
    await Promise.all(
      listAllKeys().map(({ database, key }) => this.#setExpiries(database, key, deadlineMs)),
    );
    return deadlineMs;
  }

  /** Flushes and swaps databases, and replaces, extends and deletes keys. */
  async change(): Promise<void> {
    const random = this.#random;
    if (random.chance(0.5)) {
      const database = random.pick(DATABASES);
      this.#keysOf(database).clear();
      await this.#send(database, 'FLUSHDB');
    }
    await Promise.all(listAllKeys().map(({ database, key }) => this.#changeKey(database, key)));
    if (random.chance(0.5)) await this.#swap();
  }

  /** Returns the contents after the deadline. */
  predict(): Contents {
    const contents: Contents = new Map();
    const timeOf = (expiry: Value['expiry']) => (expiry === 'far' ? FAR_MS : NEVER);
    for (const { database, key } of listAllKeys()) {
      const value = this.#keysOf(database).get(key);
      if (value === undefined || value.expiry === 'deadline') continue;
      const elements = value.elements.filter((_, at) => value.fieldExpiries[at] !== 'deadline');
      if (elements.length === 0) continue;
      const fieldTimes = value.fieldExpiries.filter((each) => each !== 'deadline').map(timeOf);
      const times = [timeOf(value.expiry), ...fieldTimes];
      contents.set(`${database} ${key}`, describe(value.type, elements, times));
    }
    return contents;
  }

  async #changeKey(database: number, key: string): Promise<void> {
    const keys = this.#keysOf(database);
    const value = keys.get(key);
    const action = this.#random.pick(['keep', 'delete', 'replace', 'extend']);
    if (action === 'keep') return;
    if (action === 'delete') {
      keys.delete(key);
      await this.#send(database, 'DEL', key);
    } else if (action === 'extend' && value !== undefined && isExtensible(value)) {
      const element = this.#nextElement();
      const fieldExpiries = value.type === 'hash' ? [...value.fieldExpiries, 'never' as const] : [];
      keys.set(key, { ...value, elements: [...value.elements, element], fieldExpiries });
      await this.#add(database, key, { ...value, elements: [element] });
    } else await this.#create(database, key, ['never']);
  }

  async #create(database: number, key: string, expiries: readonly Value['expiry'][]) {
    const random = this.#random;
    const type = random.pick(TYPES);
    const length = type === 'string' ? 1 : random.pick([1, PAGED_SIZE]);
    const elements = Array.from({ length }, () => this.#nextElement());
    const choices = random.chance(0.5) ? expiries : [random.pick(expiries)];
    const fieldExpiries = type === 'hash' ? elements.map(() => random.pick(choices)) : [];
    const value = { type, elements, expiry: random.pick(expiries), fieldExpiries };
    this.#keysOf(database).set(key, value);
    await this.#send(database, 'DEL', key);
    await this.#add(database, key, value);
  }

  async #add(database: number, key: string, { type, elements }: Value): Promise<void> {
    const commands = {
      string: [['SET', key, ...elements]],
      hash: [['HSET', key, ...elements.flatMap((each) => [abbreviate(each), each])]],
      list: [['RPUSH', key, ...elements]],
      set: [['SADD', key, ...elements]],
      zset: [['ZADD', key, ...elements.flatMap((each) => [0, each])]],
      stream: elements.map((each) => ['XADD', key, '*', 'field', each]),
    };
    await Promise.all(commands[type].map((words) => this.#send(database, ...words)));
  }

  async #setExpiries(database: number, key: string, deadlineMs: number): Promise<void> {
    const value = this.#keysOf(database).get(key);
    if (value === undefined) return;
    for (const [expiry, atMs] of Object.entries({ far: FAR_MS, deadline: deadlineMs })) {
      if (value.expiry === expiry) await this.#send(database, 'PEXPIREAT', key, atMs);
      const fields = value.elements.filter((_, at) => value.fieldExpiries[at] === expiry);
      if (fields.length > 0)
        await this.#send(database, 'HPEXPIREAT', key, atMs, ...nameFields(fields));
    }
  }

  async #swap(): Promise<void> {
    const [a, b] = this.#random.shuffle(SWAPPED_DATABASES) as [number, number];
    const keysOfA = this.#keysOf(a);
    this.#databases.set(a, this.#keysOf(b)).set(b, keysOfA);
    await this.#send(0, 'SWAPDB', a, b);
  }

  #keysOf(database: number): Map<string, Value> {
    return this.#databases.get(database) as Map<string, Value>;
  }

  #nextElement(): string {
    return String(++this.#lastElement).padEnd(ELEMENT_BYTES, '.');
  }
}

/** Reads the contents of the cluster, in the form of RestoreModel.predict(). */
export async function readContents(send: Send): Promise<Contents> {
  const contents: Contents = new Map();
  const reads = listAllKeys().map(async ({ database, key }) => {
    const type = String(await send(database, 'TYPE', key)) as Value['type'] | 'none';
    if (type === 'none') return;
    const commands = {
      string: ['MGET', key],
      hash: ['HVALS', key],
      list: ['LRANGE', key, 0, -1],
      set: ['SMEMBERS', key],
      zset: ['ZRANGE', key, 0, -1],
      stream: ['XRANGE', key, '-', '+'],
    };
    const items = (await send(database, ...commands[type])) as unknown[];
    const elements = items.map((item) => String([item].flat(2).at(-1)));
    if (type === 'hash' || type === 'set') elements.sort();
    const times = [await send(database, 'PEXPIRETIME', key)];
    if (type === 'hash')
      times.push(await send(database, 'HPEXPIRETIME', key, ...nameFields(elements)));
    contents.set(`${database} ${key}`, describe(type, elements, times));
  });
  await Promise.all(reads);
  return contents;
}

function listAllKeys() {
  return DATABASES.flatMap((database) => KEYS.map((key) => ({ database, key })));
}

/** Whether the value is a collection that is certain to exist before and after the deadline. */
function isExtensible({ type, expiry, fieldExpiries }: Value): boolean {
  return type !== 'string' && expiry !== 'deadline' && fieldExpiries[0] !== 'deadline';
}

function nameFields(elements: readonly string[]): Word[] {
  return ['FIELDS', elements.length, ...elements.map(abbreviate)];
}

function abbreviate(element: string): string {
  return element.replace(/\.+$/, ({ length }) => `+${length}`);
}

function describe(type: string, elements: readonly string[], times: readonly unknown[]): string {
  return `${type} ${elements.map(abbreviate)} expires ${times}`;
}
