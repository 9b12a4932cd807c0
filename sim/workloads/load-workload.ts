// An import that loads tables, and clients that write and delete some of its keys meanwhile. Each
// such key has one client, which writes it once, so the outcomes of its commands tell what the key
// may have in the end.

import { isDeepStrictEqual } from 'node:util';
import { hasCode, KvorumError } from '../../src/base/errors.ts';
import type { LoadException } from '../../src/cluster/keyspace/bulk-load/load-batch.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import {
  createFields,
  encodeBatch,
  encodeChunkBatches,
  type SourceKey,
  sortBySlot,
} from '../cluster/load-batches.ts';
import { ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { callAny, connectToAny, outcomeOf, withinTimeout } from './workload.ts';

const KEYS = 120;
const KEYS_PER_BATCH = 8;
const CONTESTED_SHARE = 1 / 3;
/** The load and the clients spread their work over about this time. */
const DURATION_MS = 6_000;
const REQUEST_TIMEOUT_MS = 5_000;
const READ_PAUSE_MS = 20;
const CLIENT_VALUE = 'client';

/** What a key may have in the end. */
type State = 'loaded' | 'written' | 'absent';

interface Batch {
  readonly bytes: Buffer;
  readonly keys: readonly SourceKey[];
}

export class LoadWorkload {
  readonly counts = { batches: 0, attempts: 0, commands: 0, acknowledged: 0 };
  readonly #cluster: RedisCluster;
  readonly #keyspace: Keyspace;
  readonly #random: SimRandom;
  readonly #keys: readonly SourceKey[];
  readonly #batches: Batch[] = [];
  /** The states that clients allow. A key without an entry must be loaded. */
  readonly #allowed = new Map<string, readonly State[]>();
  readonly #reported = new Map<string, LoadException>();
  /** The processes that have learned of the load when it began. */
  #firstNodes: readonly Node[] = [];
  #time = 0;

  constructor(cluster: RedisCluster, keyspace: Keyspace) {
    this.#cluster = cluster;
    this.#keyspace = keyspace;
    this.#random = cluster.world.random.fork('load');
    const keys = sortBySlot(Array.from({ length: KEYS }, (_, at) => createKey(at)));
    for (let from = 0; from < KEYS; from += KEYS_PER_BATCH) {
      const some = keys.slice(from, from + KEYS_PER_BATCH);
      this.#batches.push({ bytes: encodeBatch(some), keys: some });
    }
    const chunked = { key: 'chunked', fields: createFields(60) };
    const chunks = encodeChunkBatches(chunked, 3).map((bytes) => ({ bytes, keys: [chunked] }));
    this.#batches.splice(this.#random.between(0, this.#batches.length), 0, ...chunks);
    this.#keys = [...keys, chunked];
  }

  async prepare(): Promise<void> {
    const begun = await (this.#cluster.node('n1') as Node).loads.begin(this.#keyspace.number);
    if ('refusal' in begun) throw new Error(begun.refusal);
    this.#time = begun.time;
    this.#firstNodes = this.#cluster.running();
  }

  /** Repeats each batch until it succeeds, so this ends only after the faults. */
  async load(): Promise<void> {
    const keyspace = this.#keyspace.number;
    const time = this.#time;
    for (const { bytes, keys } of this.#batches) {
      await this.#cluster.world.sleep(DURATION_MS / this.#batches.length);
      const { exceptions } = await this.#call(async ({ loads }) => {
        this.counts.attempts += 1;
        await loads.renew(keyspace, time);
        return await loads.load({ keyspace, time, batch: bytes });
      });
      for (const [at, why] of exceptions) this.#reported.set(keys[at]?.key as string, why);
      this.counts.batches += 1;
    }
  }

  async runClients(): Promise<void> {
    const contested = this.#keys.filter(() => this.#random.chance(CONTESTED_SHARE));
    await Promise.all(contested.map((source) => this.#contest(source)));
  }

  /** Reads keys, so that the progress oracle has requests to judge. */
  async run(isFinished: () => boolean): Promise<void> {
    while (!isFinished()) {
      await this.#send('EXISTS', this.#random.pick(this.#keys).key);
      await this.#cluster.world.sleep(READ_PAUSE_MS);
    }
  }

  /** Ends the load on the recovered cluster. */
  async end(): Promise<void> {
    // A lease in memory keeps the tombstones, and a restart or a move may have lost it.
    const running = this.#cluster.running();
    const hasLease = (name: string) => this.#firstNodes.includes(this.#cluster.node(name) as Node);
    const hasMoved =
      this.#cluster.allMembers().length !== running.length ||
      running.length !== this.#firstNodes.length;
    for (const [key, states] of this.#allowed) {
      const holders = this.#cluster.holders(`${this.#keyspace.number}/${key}`);
      const keepsTombstones = !hasMoved && holders.some(hasLease);
      if (states.includes('absent') && !keepsTombstones) {
        this.#allowed.set(key, [...states, 'loaded']);
      }
    }
    await this.#call(({ loads }) => loads.end(this.#keyspace.number, this.#time));
  }

  async check(): Promise<string[]> {
    const findings: string[] = [];
    const client = await connectToAny(this.#cluster, this.#random, this.#keyspace.number);
    let present = 0;
    for (const source of this.#keys) {
      const { key } = source;
      const state = classify(source, await client.send(...readOf(source)));
      const allowed = this.#allowed.get(key) ?? ['loaded'];
      if (state !== 'absent') present += 1;
      if (!allowed.includes(state as State)) {
        findings.push(`wrong loaded key: ${key} is ${state}, but may be ${allowed.join(' or ')}`);
      }
      const reported = this.#reported.get(key);
      if (reported !== undefined && !(reported === 'kept' && this.#allowed.has(key))) {
        findings.push(`wrong report of a load: ${key} is reported as ${reported}`);
      }
    }
    const size = await client.send('DBSIZE');
    if (size !== present) findings.push(`wrong count: DBSIZE is ${size} instead of ${present}`);
    client.close();
    return findings;
  }

  /** A SET replaces a loaded key of any type, and a DEL may follow it. */
  async #contest({ key }: SourceKey): Promise<void> {
    const { world } = this.#cluster;
    await world.sleep(this.#random.between(0, DURATION_MS));
    this.#allowed.set(key, ['loaded', 'written']);
    this.counts.commands += 1;
    if (outcomeOf(await this.#send('SET', key, CLIENT_VALUE)) !== 'ok') return;
    this.counts.acknowledged += 1;
    this.#allowed.set(key, ['written']);
    if (this.#random.chance(0.5)) return;
    this.#allowed.set(key, ['written', 'absent']);
    // Without a majority that has the value, DEL may find nothing to delete.
    if ((await this.#send('DEL', key)) === 1) this.#allowed.set(key, ['absent']);
  }

  async #send(...words: readonly Word[]): Promise<Value> {
    const client = await connectToAny(this.#cluster, this.#random, this.#keyspace.number);
    const reply = await withinTimeout(this.#cluster.world, client, client.send(...words));
    client.close();
    return reply;
  }

  /** Sends a request to random nodes until it succeeds. */
  async #call<Result>(request: (node: Node) => Promise<Result>): Promise<Result> {
    const { world } = this.#cluster;
    const options = { random: this.#random, timeoutMs: REQUEST_TIMEOUT_MS };
    for (;;) {
      try {
        return await callAny(this.#cluster, options, request);
      } catch (error) {
        const isFault = error instanceof KvorumError && !hasCode(error, 'BAD_BYTES');
        if (!isFault) throw error;
      }
      await world.sleep(this.#random.between(50, 300));
    }
  }
}

function createKey(at: number): SourceKey {
  const key = `k${at}`;
  if (at % 10 === 0) return { key, fields: createFields(20, key) };
  if (at % 10 === 1) return { key, elements: [key, 'last'] };
  return { key, strings: [key.padEnd(at, '.')], expiresAt: at % 2 === 0 ? 0 : 2 ** 43 };
}

function readOf(source: SourceKey): Word[] {
  if ('strings' in source) return ['GET', source.key];
  if ('elements' in source) return ['LRANGE', source.key, 0, -1];
  return ['HMGET', source.key, ...source.fields.map(([name]) => name)];
}

/** Returns the state of a key, or a description of an impossible reply. */
function classify(source: SourceKey, reply: Value): State | string {
  if (reply instanceof ReplyError) {
    return reply.text.startsWith('WRONGTYPE') ? 'written' : reply.text;
  }
  if (reply === CLIENT_VALUE) return 'written';
  const values = [reply].flat();
  if (values.every((value) => value === null)) return 'absent';
  return isDeepStrictEqual(values, listValues(source)) ? 'loaded' : JSON.stringify(reply);
}

function listValues(source: SourceKey): readonly string[] {
  if ('strings' in source) return source.strings;
  return 'elements' in source ? source.elements : source.fields.map(([, value]) => value);
}
