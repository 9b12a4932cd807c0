// The workload of the strict-serializability oracle (models/serial-history.ts). Clients pipeline
// transactions, transactions with WATCH, scripts and single commands on the same keys, within one
// slot and across slots. The keyspace must not fall back to direct writes, so it is linearizable or
// has a strict quorum.
//
// Replicas are sampled too: every value on any disk must be part of its key's final history,
// because only committed entries may become objects.

import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { DiskImage } from '../cluster/disk-image.ts';
import type { RedisClient, Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { findAnomalies, type Step, type Transaction } from '../models/serial-history.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { commandOf, generateSteps, scriptCallOf, withReply } from './serial-commands.ts';
import { connectToAny, outcomeOf, type Workload, withinTimeout } from './workload.ts';

const CLIENTS = 3;
const THINK_MS = 250;
const PIPELINE_MAX = 4;
/**
 * Such a pipeline of single commands changes groups so often that it commits as one transaction.
 */
const LONG_PIPELINE = { length: 10, chance: 0.15 };
/** The final reads are retried for this long, because a leader may have to be elected. */
const FINAL_MS_MAX = 20_000;
const LOGGED_FORMS = ['multi', 'script'] as const;
const FORMS = [...LOGGED_FORMS, 'single', 'single'] as const;

type Form = (typeof FORMS)[number];

export interface SerialOptions {
  readonly keyspace: Keyspace;
  /** Whether quorum reads still overlap with all writes; see docs/concepts/guarantees.md. */
  readonly areDisksIntact: () => boolean;
  readonly isSpread: boolean;
  /** Whether a single command may become a direct write, as with `local-quorum`. None is sent. */
  readonly hasDirectWrites?: boolean;
}

export class SerialWorkload implements Workload {
  readonly findings: string[] = [];
  readonly history: Transaction[] = [];
  readonly #cluster: RedisCluster;
  readonly #options: SerialOptions;
  readonly #random: SimRandom;
  /** Values that were found on disks, by key. */
  readonly #stored: (readonly [key: string, value: string, node: string])[] = [];
  #nextId = 1;

  constructor(cluster: RedisCluster, options: SerialOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#random = cluster.world.random.fork(`serial ${options.keyspace.number}`);
  }

  async prepare(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const random = this.#random;
    const runClient = async () => {
      let client: RedisClient | undefined;
      while (!isFinished()) {
        await world.sleep(random.exponential(THINK_MS));
        if (random.chance(0.1)) client?.close();
        if (client?.isClosed !== false) client = await this.#connect();
        if (client.isClosed) continue;
        const work = random.chance(0.15) ? this.#checkAndSet(client) : this.#pipeline(client);
        await withinTimeout(world, client, work);
      }
      client?.close();
    };
    await Promise.all(Array.from({ length: CLIENTS }, runClient));
  }

  /** Records the values on a node's disk. */
  sample(node: string, { objects }: DiskImage): void {
    const prefix = `${this.#options.keyspace.number}/`;
    for (const [name, { siblings }] of objects) {
      if (!name.startsWith(prefix)) continue;
      for (const { value } of siblings) {
        if (value) this.#stored.push([name.slice(prefix.length), value.toString(), node]);
      }
    }
  }

  async check(): Promise<void> {
    const keys = new Set(this.history.flatMap(({ steps }) => steps.map(({ key }) => key)));
    const finals = new Map<string, string>();
    for (const [tag, group] of Map.groupBy(keys, (key) => key.slice(0, 3))) {
      const values = await this.#readFinal(group);
      if (values === undefined) return this.#report(`not served: no transaction ran in ${tag}`);
      for (const [at, key] of group.entries()) finals.set(key, String(values[at] ?? ''));
    }
    for (const finding of findAnomalies(this.history, finals)) this.#report(finding);
    for (const [key, value, node] of this.#stored) {
      const final = finals.get(key);
      if (final === undefined || key.endsWith('counter') || final.startsWith(value)) continue;
      return this.#report(`uncommitted: ${node} stored ${key} = ${value}, which ends as ${final}`);
    }
  }

  #report(finding: string): void {
    this.findings.push(`${finding} (keyspace ${this.#options.keyspace.name})`);
  }

  async #readFinal(keys: readonly string[]): Promise<readonly Value[] | undefined> {
    const { world } = this.#cluster;
    for (const endMs = world.nowMs + FINAL_MS_MAX; world.nowMs < endMs; await world.sleep(200)) {
      const client = await this.#connect();
      const commands = keys.map((key) => ['GET', key]);
      const reply = await withinTimeout(world, client, transact(client, commands));
      client.close();
      if (Array.isArray(reply)) return reply;
    }
    return undefined;
  }

  #connect(): Promise<RedisClient> {
    return connectToAny(this.#cluster, this.#random, this.#options.keyspace.number);
  }

  /**
   * Sends several requests without waiting. They must keep their order, except that a plain GET is
   * ordered only with the requests on its key.
   */
  async #pipeline(client: RedisClient): Promise<void> {
    const random = this.#random;
    const sent: { id: number; steps: readonly Step[]; isGet: boolean }[] = [];
    const { hasDirectWrites, isSpread } = this.#options;
    const isLong = isSpread && !hasDirectWrites && random.chance(LONG_PIPELINE.chance);
    const length = isLong ? LONG_PIPELINE.length : random.between(1, PIPELINE_MAX);
    const replies = Array.from({ length }, async () => {
      const id = this.#nextId++;
      const form = isLong ? 'single' : random.pick(hasDirectWrites ? LOGGED_FORMS : FORMS);
      const steps = generateSteps(random, id, form === 'single' ? 1 : undefined);
      const isGet = form === 'single' && commandOf(steps[0] as Step, id)[0] === 'GET';
      const isShared = ({ key }: Step) => steps.some((own) => own.key === key);
      const follows = sent
        .filter((earlier) => (!isGet && !earlier.isGet) || earlier.steps.some(isShared))
        .map((earlier) => earlier.id);
      sent.push({ id, steps, isGet });
      const startMs = this.#cluster.world.nowMs;
      const reply = await send(client, form, { id, steps });
      const isWeak = isGet && !this.#options.keyspace.isLinearizable;
      if (isWeak && !this.#options.areDisksIntact()) return;
      const results = form === 'single' ? [reply] : reply;
      this.#record({ id, steps, startMs, follows, isWeak }, reply, results);
    });
    await Promise.all(replies);
  }

  /** Runs WATCH and GET, then a transaction. If that commits, the GET counts as its first step. */
  async #checkAndSet(client: RedisClient): Promise<void> {
    const { world } = this.#cluster;
    const id = this.#nextId++;
    const steps = generateSteps(this.#random, id);
    const { key, kind } = this.#random.pick(steps);
    const get: Step = { key, kind: kind === 'count' || kind === 'increment' ? 'count' : 'read' };
    const seen = await Promise.all([client.send('WATCH', key), client.send('GET', key)]);
    if (seen.some((reply) => outcomeOf(reply) !== 'ok')) return client.close();
    await world.sleep(this.#random.exponential(20));
    const startMs = world.nowMs;
    const reply = await send(client, 'multi', { id, steps });
    const results = Array.isArray(reply) ? [seen[1], ...reply] : reply;
    const begun = { id, steps: [get, ...steps], startMs };
    if (reply === null) this.history.push({ ...begun, outcome: 'refused', endMs: world.nowMs });
    else this.#record(begun, reply, results);
  }

  #record(begun: Omit<Transaction, 'outcome' | 'endMs'>, reply: Value, results: Value): void {
    const outcome = outcomeOf(reply);
    const steps = begun.steps.map((step, at) => {
      return outcome === 'ok' ? withReply(step, (results as readonly Value[])[at]) : step;
    });
    this.history.push({ ...begun, steps, outcome, endMs: this.#cluster.world.nowMs });
  }
}

function send(client: RedisClient, form: Form, { id, steps }: Pick<Transaction, 'id' | 'steps'>) {
  const commands = steps.map((step) => commandOf(step, id));
  if (form === 'multi') return transact(client, commands);
  return client.send(...(form === 'script' ? scriptCallOf(commands) : (commands[0] as string[])));
}

function transact(client: RedisClient, commands: readonly (readonly string[])[]): Promise<Value> {
  for (const words of [['MULTI'], ...commands]) void client.send(...words);
  return client.send('EXEC');
}
