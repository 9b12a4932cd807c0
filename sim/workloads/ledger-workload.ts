// A workload for transactions and scripts. A ledger is two keys, and each operation
// appends its unique id to both: by MULTI … EXEC, by WATCH and SET, or by a script. Each operation
// also reads both keys. The final value shows the order of operations, and every read must be a
// prefix of it (the list-append workload of Kingsbury and Alvaro, "Elle", VLDB 2020).
//
//   torn                   an operation saw or left different values in the two keys
//   not exactly once       an acknowledged id is missing, a refused id is there, or an id repeats
//   not serializable       an operation did not see exactly what precedes it in the final order,
//                          or missed an operation that was acknowledged before it began
//   published too early    a message of a script was delivered twice, or without its writes

import { createHash } from 'node:crypto';
import { type RedisClient, ReplyError, type Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, type Outcome, outcomeOf, type Workload } from './workload.ts';

const CLIENTS = 3;
const SCRIPT = `local seen = redis.call('MGET', KEYS[1], KEYS[2])
redis.call('APPEND', KEYS[1], ARGV[1])
redis.call('PUBLISH', KEYS[1], ARGV[1])
redis.call('APPEND', KEYS[2], ARGV[1])
return seen`;
const SHA = createHash('sha1').update(SCRIPT).digest('hex');
const KINDS = ['multi', 'watch', 'script', 'read'] as const;

interface Operation {
  readonly kind: (typeof KINDS)[number];
  /** The text that the operation appends. It ends with a comma. */
  readonly id: string;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: Outcome;
  /** The values of the two keys before the operation's writes, if the outcome is `ok`. */
  readonly seen: readonly string[];
}

export class LedgerWorkload implements Workload {
  readonly findings: string[] = [];
  readonly operations: Operation[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #database: number;
  readonly #keys: readonly [string, string];
  readonly #subscribers: RedisClient[] = [];
  #nextId = 1;

  constructor(cluster: RedisCluster, database: number, isSpread = false) {
    this.#cluster = cluster;
    this.#database = database;
    this.#random = cluster.world.random.fork(`ledger ${database}`);
    const tag = `{ledger${this.#random.between(0, 99)}}${database}`;
    this.#keys = [`${tag}a`, `${isSpread ? '{other}' : ''}${tag}b`];
  }

  async prepare(): Promise<void> {
    this.#subscribers.push(...this.#cluster.names.map((name) => this.#cluster.connect(name)));
    await Promise.all(this.#subscribers.map((each) => each.send('SUBSCRIBE', this.#keys[0])));
  }

  async run(isFinished: () => boolean): Promise<void> {
    const runClient = async () => {
      let client: RedisClient | undefined;
      while (!isFinished()) {
        await this.#cluster.world.sleep(this.#random.exponential(200));
        if (client?.isClosed !== false) client = await this.#connect();
        await this.#operate(client, this.#random.pick(KINDS));
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, runClient));
  }

  async check(): Promise<void> {
    const last = await this.#operate(await this.#connect(), 'multi');
    if (last.outcome !== 'ok') {
      this.findings.push(
        `not served: a transaction had the outcome "${last.outcome}" in a healthy cluster`,
      );
      return;
    }
    const final = `${last.seen[0]}${last.id}`;
    const ids: readonly string[] = final.match(/[^,]+,/g) ?? [];
    for (const operation of this.operations) this.#checkOperation(operation, final, ids);
    for (const { pushes } of this.#subscribers) {
      const received = pushes.map((push) => String(push[2]));
      const wrong = received.find((id, at) => !ids.includes(id) || received.indexOf(id) < at);
      if (wrong !== undefined) this.findings.push(`published too early: ${wrong}`);
    }
  }

  #checkOperation(operation: Operation, final: string, ids: readonly string[]): void {
    const { id, kind, outcome, seen, startMs } = operation;
    const report = (oracle: string, what: string) => {
      this.findings.push(`${oracle}: ${kind} ${id} in ${this.#keys[0]} at ${startMs} ms ${what}`);
    };
    const count = ids.filter((each) => each === id).length;
    const allowed = kind === 'read' ? [0] : { ok: [1], refused: [0], unknown: [0, 1] }[outcome];
    if (!allowed.includes(count))
      report('not exactly once', `had the outcome "${outcome}" but appears ${count} times`);
    if (outcome !== 'ok') return;
    const [first = '', second = ''] = seen;
    if (first !== second) report('torn', `saw …${first.slice(-30)} and …${second.slice(-30)}`);
    if (!final.startsWith(kind === 'read' ? first : first + id)) {
      report('not serializable', `saw …${first.slice(-30)}`);
    }
    const missed = this.operations.find((other) => {
      const isEarlier = other.kind !== 'read' && other.outcome === 'ok' && other.endMs < startMs;
      return isEarlier && !first.includes(other.id);
    });
    if (missed !== undefined) report('not serializable', `missed ${missed.id}`);
  }

  #connect(): Promise<RedisClient> {
    return connectToAny(this.#cluster, this.#random, this.#database);
  }

  async #operate(client: RedisClient, kind: Operation['kind']): Promise<Operation> {
    const { world } = this.#cluster;
    const id = `#${this.#nextId++},`;
    const startMs = world.nowMs;
    const reply = await this.#send(client, kind, id);
    // A null reply means that a watched key has changed.
    const outcome = reply === null ? 'refused' : outcomeOf(reply);
    const seen = Array.isArray(reply) ? reply.slice(0, 2).map((each) => String(each ?? '')) : [];
    const operation = { kind, id, startMs, endMs: world.nowMs, outcome, seen };
    this.operations.push(operation);
    return operation;
  }

  async #send(client: RedisClient, kind: Operation['kind'], id: string): Promise<Value> {
    const [a, b] = this.#keys;
    const exec = (...writes: readonly string[][]) => {
      for (const words of [['MULTI'], ['GET', a], ['GET', b], ...writes]) client.send(...words);
      return client.send('EXEC');
    };
    if (kind === 'read') return await exec();
    if (kind === 'multi') return await exec(['APPEND', a, id], ['APPEND', b, id]);
    if (kind === 'script') {
      const reply = await client.send('EVALSHA', SHA, 2, a, b, id);
      const isUnknown = reply instanceof ReplyError && reply.word === 'NOSCRIPT';
      return isUnknown ? await client.send('EVAL', SCRIPT, 2, a, b, id) : reply;
    }
    const read = await Promise.all([client.send('WATCH', a), client.send('GET', a)]);
    if (read.some((reply) => outcomeOf(reply) !== 'ok')) {
      await client.send('UNWATCH');
      return null;
    }
    await this.#cluster.world.sleep(this.#random.exponential(20));
    return await exec(['SET', a, `${read[1] ?? ''}${id}`], ['APPEND', b, id]);
  }
}
