// Gives the keys of a case a past, or keeps writing them. Every write leaves the content as it was.

import { type RedisClient, ReplyError, type Word } from '../../sim/cluster/redis-client.ts';
import { type Bindings, expand, type SweepCase } from '../../sim/sweep/sweep-case.ts';

type Command = readonly Word[];

interface PreparedKey {
  readonly name: string;
  readonly type: string;
  /** The value of a string. */
  readonly value: string | null;
}

/** These commands add n elements to the key @, and remove them again. */
const ADD_AND_REMOVE: Readonly<Record<string, readonly string[]>> = {
  hash: ['HSET @ {%#_extra v}', 'HDEL @ {%#_extra}'],
  set: ['SADD @ {%#_extra}', 'SREM @ {%#_extra}'],
  zset: ['ZADD @ {# %#_extra}', 'ZREM @ {%#_extra}'],
  list: ['LPUSH @ {#}', 'LPOP @ $n'],
  // Further entries would change the IDs that the case may use.
  stream: [
    'XGROUP CREATE @ extra 0',
    'XREADGROUP GROUP extra c COUNT $n STREAMS @ >',
    'XGROUP DESTROY @ extra',
  ],
};
/** The number of elements that all collections of a case lose together. */
const DELETED_ELEMENTS = 1_500;
const DELETED_KEYS = 2_000;
const WRITTEN_KEYS_MAX = 4;

export class PreparedKeys {
  readonly #client: RedisClient;
  readonly #keys: readonly PreparedKey[];

  private constructor(client: RedisClient, keys: readonly PreparedKey[]) {
    this.#client = client;
    this.#keys = keys;
  }

  /** Finds the existing keys among the words of a case. */
  static async find(client: RedisClient, sweepCase: SweepCase, bindings: Bindings) {
    const words = [...sweepCase.preparation, ...sweepCase.measured].flatMap((action) => {
      const length = action.sender === 'each' ? bindings.size : 1;
      const expandAt = (at: number) => expand(action.template, { ...bindings, index: at + 1 });
      return Array.from({ length }, (_, at) => expandAt(at)).flat();
    });
    const names = [...new Set(words.filter((word) => word.includes(bindings.prefix)))];
    const types = await client.sendTogether(names.map((name) => ['TYPE', name]));
    const values = await client.sendTogether(names.map((name) => ['GET', name]));
    const keys = names.map((name, at) => {
      const value = values[at];
      return { name, type: types[at] as string, value: typeof value === 'string' ? value : null };
    });
    return new PreparedKeys(
      client,
      keys.filter(({ type }) => type !== 'none'),
    );
  }

  edit(): Promise<void> {
    return this.#send(
      this.#keys.flatMap((key) => {
        if (key.value === null) return addAndRemove(key, 1);
        return ['?', key.value.slice(0, 1)].map((byte) => ['SETRANGE', key.name, 0, byte]);
      }),
    );
  }

  /** Deletes many elements of each collection, and an earlier version of each string. */
  deleteContent(): Promise<void> {
    const count = Math.ceil(DELETED_ELEMENTS / this.#keys.length);
    return this.#send(
      this.#keys.flatMap((key) => {
        if (key.value === null) return addAndRemove(key, count);
        const names = [key.name, `${key.name}_moved`];
        return [
          ['RENAME', ...names],
          ['RENAME', ...names.toReversed()],
        ];
      }),
    );
  }

  /** Creates and deletes many keys that have the prefix and the hash tag of the first key. */
  deleteNeighbors(): Promise<void> {
    const bindings = { size: DELETED_KEYS, prefix: `${this.#keys[0]?.name}_deleted` };
    return this.#send(['MSET {@# v}', 'DEL {@#}'].map((each) => expand(each, bindings)));
  }

  /** The total size of the strings that write() sets. */
  get writtenStringBytes(): number {
    const written = this.#keys.slice(0, WRITTEN_KEYS_MAX);
    return written.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
  }

  /** Writes the first keys once: a string with a plain SET, and a collection in a transaction. */
  async write(client: RedisClient): Promise<void> {
    const commands = this.#keys.slice(0, WRITTEN_KEYS_MAX).flatMap((key) => {
      if (key.value !== null) return [['SET', key.name, key.value]];
      return [['MULTI'], ...addAndRemove(key, 1), ['EXEC']];
    });
    await this.#send([...commands, ['PING']], client);
  }

  async #send(commands: readonly Command[], client = this.#client): Promise<void> {
    const replies = await client.sendTogether(commands);
    const failure = replies.find((reply) => reply instanceof ReplyError);
    if (failure !== undefined) throw new Error(`a write of the state received ${failure.text}`);
  }
}

function addAndRemove({ name, type }: PreparedKey, size: number): Command[] {
  const templates = ADD_AND_REMOVE[type];
  if (templates === undefined) throw new Error(`the sweep cannot edit a ${type}`);
  return templates.map((template) => expand(template, { size, prefix: name }));
}
