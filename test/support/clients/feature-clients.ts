// Clients for the features that Load does not cover: commands with options or multiple keys,
// collections, siblings, merge functions, and a keyspace that is not replicated on every node. Each
// client runs until it is stopped. It writes through one node, reads through another, and expects
// an exact response, because no other client uses its keys.
//
// A failed request ends the client's current round. The next round uses different keys, so nothing
// is expected of a write with an unknown outcome.

import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '../../../src/base/errors.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { RunningCluster, RunningNode } from '../cluster-fixture.ts';
import { until } from '../until.ts';
import { LONG_TIMEOUT, type RequestFailure } from './load.ts';
import { Pace } from './pace.ts';

/** Keyspaces that the cluster's configuration must contain. */
export const FEATURE_KEYSPACES = `
[[keyspaces]]
number = 1
name = "siblings"
conflict-rule = "siblings"

[[keyspaces]]
number = 2
name = "carts"
merge = "set-union"

[[keyspaces]]
number = 7
name = "pairs"
n = 2
r = 1
w = 2
`;

const KEYS_PER_CLIENT = 20;
const SECONDS = 10_000;
/** Delay before a retry. Immediate retries would use the CPU time that a starting node needs. */
const RETRY_MS = 50;

/** Thrown when a request gets an error or no response. The failure has already been recorded. */
class RequestFailed extends Error {}

export class FeatureClients {
  /** Descriptions of unexpected responses. */
  readonly mistakes: string[] = [];
  rounds = 0;
  readonly #cluster: RunningCluster;
  readonly #running: Promise<unknown>;
  /** Maps a key's URL path to its expected values. */
  readonly #stored = new Map<string, readonly string[]>();
  readonly #pace = new Pace();
  #failures: RequestFailure[] = [];
  #isStopping = false;

  constructor(cluster: RunningCluster) {
    this.#cluster = cluster;
    const nodes = [...cluster.nodes.keys()];
    const pairs = nodes.flatMap((a) => nodes.filter((b) => b !== a).map((b) => [a, b] as const));
    this.#running = Promise.all(pairs.map(([a, b]) => this.#run(a, b)));
  }

  /** Resolves when a client has completed another round. */
  async waitForRound(): Promise<void> {
    const { rounds } = this;
    await this.#pace.hurryUntil(until('a round of all features', () => this.rounds > rounds));
  }

  /** Returns and clears the errors recorded since the last call. */
  takeFailures(): RequestFailure[] {
    const complaints = this.#failures;
    this.#failures = [];
    return complaints;
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#pace.hurryUntil(this.#running);
  }

  /** Reads the last stored value of every key through one node, and returns the mismatches. */
  async findMismatchesThrough(node: number): Promise<string[]> {
    const wrong: string[] = [];
    for (const [path, expected] of this.#stored) {
      const { values } = await this.#get(node, path);
      if (!isDeepStrictEqual(values, expected)) wrong.push(`${path}: ${values}, not ${expected}`);
    }
    return wrong;
  }

  async #run(a: number, b: number): Promise<void> {
    for (let round = 0; !this.#isStopping; round++) {
      const name = `errand-${a}${b}-${round % KEYS_PER_CLIENT}`;
      try {
        await this.#useCommands(a, b, name, `v${round}`);
        for (const keyspace of ['siblings', 'carts']) {
          await this.#writeSiblings(a, b, `${keyspace}/keys/${name}`, round);
        }
        await this.#writePair(a, b, `pairs/keys/${name}`, `v${round}`);
        this.rounds += 1;
      } catch (error) {
        if (!(error instanceof RequestFailed)) throw error;
        await sleep(RETRY_MS);
      }
    }
  }

  async #useCommands(a: number, b: number, name: string, value: string): Promise<void> {
    const [one, other] = [`{${name}}1`, `{${name}}2`];
    const path = `default/keys/${encodeURIComponent(one)}`;
    this.#stored.delete(path);
    const [first, second] = [await this.#connect(a), await this.#connect(b)];
    try {
      const expect = async (node: number, expected: unknown, ...words: string[]) => {
        const reply = await this.#send(node, node === a ? first : second, words);
        this.#compare(node, words.join(' '), reply, expected);
      };
      await expect(a, 'OK', 'MSET', one, value, other, value);
      await expect(b, [value, value], 'MGET', one, other);
      await expect(a, value, 'SET', one, `${value}!`, 'GET', 'EX', String(SECONDS));
      await expect(b, 1, 'DEL', other);
      await expect(a, 1, 'EXISTS', one, other);
      await expect(b, 1, 'PERSIST', one);
      await expect(a, -1, 'TTL', one);
      this.#stored.set(path, [`${value}!`]);
      // The keys of collections are never reused, because a failed command may take effect later.
      const [hash, set, ranking] = ['hash', 'set', 'ranking'].map((type) => {
        return `${name}-${value}-${type}`;
      }) as [string, string, string];
      await expect(a, 2, 'HSET', hash, 'name', value, 'visits', '41');
      await expect(b, 42, 'HINCRBY', hash, 'visits', '1');
      await expect(a, ['name', value, 'visits', '42'], 'HGETALL', hash);
      await expect(b, 2, 'SADD', set, 'red', value);
      await expect(a, [1, 0], 'SMISMEMBER', set, value, 'blue');
      await expect(a, 2, 'ZADD', ranking, '2', 'second', '1', value);
      await expect(b, [ranking, value, '1'], 'BZPOPMIN', ranking, '1');
      await expect(a, 3, 'DEL', hash, set, ranking);
    } finally {
      await Promise.all([first.close(), second.close()]);
    }
  }

  /** Writes two concurrent values with the same context and checks that both are kept. */
  async #writeSiblings(a: number, b: number, path: string, round: number): Promise<void> {
    this.#stored.delete(path);
    const values = [`["left ${round}"]`, `["right ${round}"]`] as const;
    const { context } = await this.#get(a, path);
    await this.#put(a, path, values[0], context);
    await this.#put(b, path, values[1], context);
    const expected = [`left ${round}`, `right ${round}`];
    for (const node of [a, b]) {
      this.#compare(node, path, (await this.#get(node, path)).values, expected);
    }
    this.#stored.set(path, expected);
  }

  /**
   * Writes and reads a key with N=2. One of the three nodes has no replica and forwards the
   * request.
   */
  async #writePair(a: number, b: number, path: string, value: string): Promise<void> {
    this.#stored.delete(path);
    const written = await this.#put(a, path, value);
    this.#compare(b, path, (await this.#get(b, path, written)).values, [value]);
    this.#stored.set(path, [value]);
  }

  #compare(node: number, what: string, actual: unknown, expected: unknown): void {
    if (isDeepStrictEqual(actual, expected)) return;
    const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
    this.mistakes.push(`through n${node + 1}: ${what}: ${got}, not ${wanted}`);
  }

  async #connect(node: number): Promise<RespConnection> {
    return await this.#try(node, 'CONNECT', () => this.#cluster.connect(node, LONG_TIMEOUT));
  }

  async #send(node: number, connection: RespConnection, words: readonly string[]) {
    const [command = ''] = words;
    return await this.#try(node, command, async () => {
      const reply = await connection.send(...words);
      if (reply instanceof ReplyError) throw new Error(reply.text);
      return textOf(reply);
    });
  }

  /** Writes a value and returns the context of the write. */
  async #put(node: number, path: string, body: string, context?: string): Promise<string> {
    const headers: Record<string, string> =
      context === undefined ? {} : { 'x-kvorum-context': context };
    const response = await this.#fetch(node, path, { method: 'PUT', body, headers });
    return response.context;
  }

  /**
   * Reads a key. Each sibling is a JSON list, and the result contains the elements of all siblings,
   * whether or not they were merged.
   */
  async #get(node: number, path: string, after?: string) {
    const headers: Record<string, string> = { accept: 'application/json' };
    if (after !== undefined) headers['x-kvorum-context'] = after;
    const { status, context, text } = await this.#fetch(node, path, { headers });
    if (status === 404) return { context, values: [] };
    if (!text.startsWith('[') && status !== 300) return { context, values: [text] };
    const { siblings } = status === 300 ? JSON.parse(text) : { siblings: [{ value: text }] };
    const values = siblings.flatMap(({ value }: { value: string }) => JSON.parse(value));
    return { context, values: values.sort() as string[] };
  }

  async #fetch(node: number, path: string, init: RequestInit) {
    const { httpUrl } = this.#cluster.nodes[node] as RunningNode;
    return await this.#try(node, `${init.method ?? 'GET'} ${path}`, async () => {
      const response = await fetch(`${httpUrl}/v1/keyspaces/${path}`, init);
      const text = await response.text();
      const { status, headers } = response;
      if (status >= 400 && status !== 404) throw new Error(`${status} ${text}`);
      return { status, context: headers.get('x-kvorum-context') ?? '', text };
    });
  }

  async #try<T>(node: number, command: string, request: () => Promise<T>): Promise<T> {
    if (!this.#isStopping) await this.#pace.pause();
    try {
      return await request();
    } catch (error) {
      this.#failures.push({ node, command, text: messageOf(error) });
      throw new RequestFailed(command, { cause: error });
    }
  }
}

function textOf(reply: RespValue): unknown {
  if (Array.isArray(reply)) return reply.map(textOf);
  return Buffer.isBuffer(reply) ? reply.toString() : reply;
}
