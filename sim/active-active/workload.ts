// The clients of the active-active run. In each data center, two clients send only mergeable
// commands, a third also sends logged commands to some of the same keys, and a fourth uses locks.
//
// Two further keys get commands of all types, and expire soon. Most outcomes are allowed there, so
// they have no model, and only their replicas are compared.

import type { RedisDataCenters } from '../cluster/data-centers.ts';
import type { Word } from '../cluster/redis-client.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Connection, type Exchange } from './connection.ts';
import { describeRequest, type ReportViolation, type Round } from './history.ts';
import {
  asScript,
  createOperation,
  KEY_TYPES,
  KEY_USES,
  KeyCommands,
  type Operation,
} from './key-commands.ts';
import { KeyModel } from './key-model.ts';
import { Locks } from './locks.ts';

interface ModeledKey {
  readonly commands: KeyCommands;
  readonly model: KeyModel;
}

type Step = (connection: Connection) => Promise<void>;

/** The mean number of steps of a client in a round, if its replies take no time. */
const STEPS_PER_ROUND = 70;
const MIXED_KEYS = ['mixed:0', 'mixed:1'];
const SHORT_TTL_MS_MAX = 2_000;

export class ActiveActiveWorkload {
  readonly exchanges: Exchange[] = [];
  readonly locks: Locks;
  readCount = 0;
  readonly #sim: RedisDataCenters;
  readonly #random: SimRandom;
  readonly #report: ReportViolation;
  readonly #keys: ModeledKey[] = [];

  constructor(sim: RedisDataCenters, report: ReportViolation) {
    this.#sim = sim;
    this.#random = sim.world.random.fork('clients');
    this.#report = report;
    this.locks = new Locks(this.#random, report);
    for (const type of KEY_TYPES) for (const use of KEY_USES) this.#addKey({ type, use });
  }

  get keys(): string[] {
    return [...this.#keys.map(({ commands }) => commands.key), ...MIXED_KEYS, ...this.locks.keys];
  }

  async run(round: Round, sites: readonly string[], durationMs: number): Promise<void> {
    const { world } = this.#sim;
    const endMs = world.nowMs + durationMs;
    const steps: Step[] = [
      (connection) => this.#useMergeableCommands(connection),
      (connection) => this.#useMergeableCommands(connection),
      (connection) => this.#useLoggedCommands(connection),
      (connection) => this.locks.step(connection),
    ];
    const repeat = async (site: string, step: Step) => {
      const connection = this.#connect(round, site);
      while (world.nowMs < endMs) {
        await step(connection);
        await world.sleep(this.#random.exponential(durationMs / STEPS_PER_ROUND));
      }
      connection.close();
    };
    await Promise.all(sites.flatMap((site) => steps.map((step) => repeat(site, step))));
  }

  async deleteAll(round: Round, sites: readonly string[]): Promise<void> {
    const connection = this.#connect(round, this.#random.pick(sites));
    for (const key of this.#keys) await this.#write(connection, key, key.commands.delete);
    for (const key of MIXED_KEYS) await connection.send(createOperation(['DEL', key]));
    await this.locks.releaseAll(connection);
    connection.close();
  }

  /** Reads all keys in each data center, and checks all reads. The replicas must have converged. */
  async check(round: Round, sites: readonly string[]): Promise<void> {
    const readAll = async (site: string) => {
      const connection = this.#connect(round, site);
      for (const key of this.#keys) await this.#read(connection, key, { isAtRest: true });
      await this.locks.check(connection);
      connection.close();
    };
    const firstIndex = this.exchanges.length;
    await Promise.all(sites.map(readAll));
    for (const exchange of this.exchanges.slice(firstIndex)) this.#checkService(exchange);
    for (const exchange of this.listDueExchanges(round.number - 1)) this.#checkService(exchange);
    for (const { model } of this.#keys) model.check();
  }

  /** Returns the mergeable commands of a round, or of all rounds, whose only fault was a cut. */
  listDueExchanges(roundNumber?: number): Exchange[] {
    return this.exchanges.filter(({ request: { needsMajority, round } }) => {
      const isChosen = roundNumber === undefined || round.number === roundNumber;
      return isChosen && round.cut !== undefined && !needsMajority;
    });
  }

  #checkService({ reply, request }: Exchange): void {
    if (request.outcome === 'ok') return;
    this.#report('not served', `${describeRequest(request)} has failed: ${JSON.stringify(reply)}`);
  }

  #connect(round: Round, site: string): Connection {
    const onExchange = (exchange: Exchange) => void this.exchanges.push(exchange);
    return new Connection(this.#sim, { round, site, random: this.#random, onExchange });
  }

  #addKey({ type, use }: Pick<KeyCommands, 'type' | 'use'>): void {
    const key = `${type}:${use}:${this.#keys.length}`;
    const commands = new KeyCommands(key, { type, use }, this.#random);
    this.#keys.push({ commands, model: new KeyModel(this.#report) });
  }

  async #useMergeableCommands(connection: Connection): Promise<void> {
    if (this.#random.chance(0.15)) {
      await connection.send(this.#pickMixedOperation());
      return;
    }
    const key = this.#random.pick(this.#keys.filter(({ commands }) => !commands.isUsedUp));
    if (this.#random.chance(0.85)) await this.#write(connection, key, key.commands.pickWrite());
    if (this.#random.chance(0.5)) await this.#read(connection, key);
  }

  async #useLoggedCommands(connection: Connection): Promise<void> {
    if (this.#random.chance(0.1)) {
      await connection.send(asScript(this.#pickMixedOperation()));
      return;
    }
    const usable = this.#keys.filter(({ commands }) => !commands.isUsedUp);
    const key = this.#random.pick(usable.filter(({ commands }) => commands.use === 'logged'));
    const { commands } = key;
    if (this.#random.chance(0.5)) await this.#write(connection, key, commands.pickWrite());
    if (!commands.isUsedUp) await this.#write(connection, key, commands.pickLoggedWrite());
    await this.#read(connection, key);
  }

  async #write(connection: Connection, key: ModeledKey, operation: Operation): Promise<void> {
    const { commands, model } = key;
    const isLast = commands.isUsedUp && operation.listEffects(undefined)[0]?.kind === 'increment';
    if (isLast) this.#addKey(commands);
    const { reply, request } = await connection.send(operation);
    const effects = operation.listEffects(request.outcome === 'ok' ? reply : undefined);
    for (const effect of effects) model.addChange(request, effect);
  }

  async #read(connection: Connection, key: ModeledKey, { isAtRest = false } = {}): Promise<void> {
    const { commands, model } = key;
    const { reply, request } = await connection.send(commands.read);
    if (request.outcome !== 'ok') return;
    this.readCount += 1;
    model.addRead({ request, elements: commands.parseElements(reply), isAtRest });
  }

  #pickMixedOperation(): Operation {
    const random = this.#random;
    const key = random.pick(MIXED_KEYS);
    const element = random.pick(['a', 'b']);
    const number = random.between(1, 999);
    const ttlMs = random.between(1, SHORT_TTL_MS_MAX);
    const words = random.pick<Word[]>([
      ['SET', key, number],
      ['SET', key, number, 'PX', ttlMs],
      ['INCR', key],
      ['HSET', key, element, number],
      ['HINCRBY', key, element, number],
      ['HDEL', key, element],
      ['SADD', key, element],
      ['SREM', key, element],
      ['ZINCRBY', key, number / 10, element],
      ['RPUSH', key, element],
      ['PEXPIRE', key, ttlMs],
      ['PERSIST', key],
      ['DEL', key],
      ['DEL', key],
    ]);
    // The key may be a list or a logged string.
    return { ...createOperation(words), needsMajority: true };
  }
}
