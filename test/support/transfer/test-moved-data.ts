// Data of every kind for tests that move it between nodes, and copies of it to compare.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { inspect } from 'node:util';
import { messageOf } from '../../../src/base/errors.ts';
import { parseRead } from '../../../src/tools/client/kv-reply.ts';
import type { Change, KvorumClient } from '../../../src/tools/client/kvorum-client.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { BulkKeys } from '../clients/bulk-keys.ts';
import { call, SAMPLES, type Word, writeSample } from '../sample-collections.ts';
import { until } from '../until.ts';

const BATCH_KEYS = 200;
const VALUE_BYTES = 1_000;
const LARGE_VALUE_BYTES = [20_000, 70_000, 300_000, 1_000_000];
const SIBLING_KEYS = 50;
const EXPIRES_AT = 4_102_444_800_000;
/** Each round changes one key in this many in each of three ways. */
const CHANGE_EVERY = 100;

/** Strings that change in rounds, and collections, large values and siblings that never change. */
export class MovedData {
  readonly #keys: BulkKeys;
  /** The values that differ from the first ones; null stands for a missing key. */
  readonly #changed = new Map<number, Buffer | null>();
  #rounds = 0;

  constructor(count: number) {
    this.#keys = new BulkKeys({ count, valueBytes: VALUE_BYTES, seed: 1 });
  }

  get bytes(): number {
    return this.#keys.count * VALUE_BYTES;
  }

  async write(connection: RespConnection): Promise<void> {
    const keys = this.#keys;
    await this.#forEachKey(1, (n) => {
      const expiry = n % 7 === 0 ? ['PXAT', EXPIRES_AT + n] : [];
      return sendUntilDone(connection, 'SET', keys.key(n), keys.value(n), ...expiry);
    });
    for (const sample of SAMPLES) {
      await writeSample(connection, { ...sample, key: `resting:${sample.key}` });
    }
    await call(connection, 'HPEXPIREAT', 'resting:hash:1500', EXPIRES_AT, 'FIELDS', 1, 7);
    for (const [seed, valueBytes] of LARGE_VALUE_BYTES.entries()) {
      const large = new BulkKeys({ count: 3, valueBytes, seed });
      for (let n = 0; n < large.count; n++) {
        await sendUntilDone(connection, 'SET', `resting:large:${valueBytes}:${n}`, large.value(n));
      }
    }
    await call(connection, 'SELECT', 1);
    for (let n = 0; n < SIBLING_KEYS; n++) {
      const key = `resting:cart:${n}`;
      const { context } = parseRead(await connection.send('KV.GET', key));
      for (const value of ['milk', 'bread']) {
        await call(connection, 'KV.PUT', key, value, 'CONTEXT', context);
      }
    }
    await call(connection, 'SELECT', 0);
  }

  /** Overwrites some strings, deletes others, and lets further strings expire. */
  async change(connection: RespConnection): Promise<void> {
    const keys = this.#keys;
    const offset = 3 * this.#rounds++;
    await this.#forEachKey(CHANGE_EVERY, async (first) => {
      const n = first + offset;
      const value = keys.value(n + 1);
      await sendUntilDone(connection, 'SET', keys.key(n), value);
      await sendUntilDone(connection, 'DEL', keys.key(n + 1));
      await sendUntilDone(connection, 'PEXPIRE', keys.key(n + 2), 500);
      this.#changed.set(n, value);
      for (const gone of [n + 1, n + 2]) this.#changed.set(gone, null);
    });
  }

  /** Asserts the value and the expiry of each string. */
  checkStrings(exported: ExportedKeys): void {
    const keys = this.#keys;
    for (let n = 0; n < keys.count; n++) {
      const change = this.#changed.get(n);
      const found = exported.get(`default ${keys.key(n)}`);
      const value = change === undefined ? keys.value(n) : change;
      const expiresAt = change === undefined && n % 7 === 0 ? EXPIRES_AT + n : undefined;
      const expected = [value?.toString('base64'), expiresAt];
      deepEqual([found?.value?.base64, found?.expiresAt], expected, keys.key(n));
    }
  }

  async #forEachKey(step: number, visit: (n: number) => Promise<unknown>): Promise<void> {
    for (let first = 0; first < this.#keys.count; first += BATCH_KEYS * step) {
      const length = Math.min(BATCH_KEYS, (this.#keys.count - first) / step);
      await Promise.all(Array.from({ length }, (_, index) => visit(first + index * step)));
    }
  }
}

async function sendUntilDone(connection: RespConnection, ...words: Word[]): Promise<void> {
  let reply: RespValue = null;
  const isDone = async () => {
    reply = await connection.sendWords(words);
    return !(reply instanceof ReplyError);
  };
  await until(`${words[0]} ${words[1]} succeeds`, isDone, { everyMs: 250 }).catch((error) => {
    throw new Error(`${messageOf(error)}; the last reply was ${inspect(reply)}`);
  });
}

interface ExportedKey {
  readonly value?: { readonly base64?: string };
  readonly siblings?: readonly unknown[];
  readonly expiresAt?: number;
  readonly items?: readonly unknown[];
}

/** By `KEYSPACE KEY`. */
export type ExportedKeys = ReadonlyMap<string, ExportedKey>;

/** Joins the pieces of collections. Omits keys that expire soon, such as the locks of a queue. */
export function parseExport(text: string): ExportedKeys {
  const keys = new Map<string, ExportedKey>();
  for (const line of text.trimEnd().split('\n')) {
    const { key, keyspace, more, piece = 1, ...fields } = JSON.parse(line);
    if (fields.expiresAt < EXPIRES_AT) continue;
    const name = `${keyspace} ${key}`;
    const earlier = piece > 1 ? keys.get(name) : undefined;
    keys.set(name, earlier ? { ...earlier, items: [...earlier.items!, ...fields.items] } : fields);
  }
  return keys;
}

/** Returns the keys that MovedData never changes. */
export function selectResting(keys: ExportedKeys): ExportedKeys {
  const resting = new Map([...keys].filter(([name]) => name.includes(' resting:')));
  const withSiblings = [...resting.values()].filter(({ siblings }) => siblings?.length === 1);
  equal(withSiblings.length, SIBLING_KEYS);
  return resting;
}

/** Compares key by key, because a report on whole maps would have many megabytes. */
export function assertSameKeys(
  actual: ReadonlyMap<string, unknown>,
  expected: ReadonlyMap<string, unknown>,
): void {
  ok(expected.size > 0);
  for (const name of new Set([...expected.keys(), ...actual.keys()])) {
    deepEqual({ [name]: actual.get(name) }, { [name]: expected.get(name) });
  }
}

/** A copy of a keyspace that a consumer of the change feed maintains. */
export class FeedCopy {
  readonly keys = new Map<string, object>();
  resets = 0;
  readonly #client: KvorumClient;
  readonly #consumer: string;
  #cursor: string | undefined;

  constructor(client: KvorumClient, consumer: string) {
    this.#client = client;
    this.#consumer = consumer;
  }

  /** Applies changes until the signal is aborted, or without a signal until it has caught up. */
  async follow(signal?: AbortSignal): Promise<void> {
    const options = { cursor: this.#cursor, signal, untilCaughtUp: signal === undefined };
    try {
      for await (const change of this.#client.changes(this.#consumer, options)) this.#apply(change);
    } catch (error) {
      if (!signal?.aborted) throw error;
    }
  }

  #apply(change: Change): void {
    if (change.kind === 'cursor') this.#cursor = change.cursor;
    else if (change.kind === 'reset') {
      this.resets += 1;
      this.keys.clear();
    } else if (change.kind === 'deleted') this.keys.delete(String(change.key));
    else if ('items' in change) {
      const { expiresAt, items, key, kind, piece } = change;
      const earlier = piece > 1 ? (this.keys.get(String(key)) as typeof change).items : [];
      this.keys.set(String(key), { kind, expiresAt, items: [...earlier, ...items] });
    } else this.keys.set(String(change.key), change);
  }
}
