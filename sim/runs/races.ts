// Oracle "no serial order": on a healthy cluster, two commands that race on one key must give the
// same result as one of their two serial orders. The replies, final values and expiries are
// compared with those from running the commands sequentially on a single node.
// test/differential/ checks that a single node behaves like Redis.
//
// Healthy means that no node or message is lost. Links have random delays and clocks are skewed, so
// that each step of one command can fall between any two steps of the other.

import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { type RedisClient, ReplyError, type Value } from '../cluster/redis-client.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { RACE_COMMANDS, RACE_STATES, type RaceCommand } from '../workloads/race-commands.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface Race {
  readonly commands: readonly [RaceCommand, RaceCommand];
  /** The initial state of the key, as a name from RACE_STATES. */
  readonly state: string;
}

export interface RaceOptions {
  readonly nodes: number;
  /** The keyspace with the number 0; the default keyspace if undefined. */
  readonly keyspace?: Keyspace;
  readonly dataCenters?: readonly string[];
  /**
   * Number of times that each pair with SET races in each state, in addition to one race for every
   * pair.
   */
  readonly repeats: number;
  /** Selects the races to run. All races run by default. */
  readonly only?: (race: Race) => boolean;
}

/** Number of races that run concurrently, so that they share batches. */
const WORKERS = 12;
const JITTERY_LINK = { delayMsMean: 0.3, tailChance: 0.05, tailMs: 4 };
const CLOCK_OFFSET_MS_MAX = 2_000;
/** The mean time between the starts of two commands: about one round trip with a sync. */
const STAGGER_MS = 1.5;
/**
 * Wait before the final reads. It is long enough for late replicas, comparisons and purges to
 * change an outcome.
 */
const SETTLE_MS = 1_000;
/** Expiries are multiples of 1000 seconds, so the duration of a run does not matter. */
const TTL_UNIT = 1_000;
const ROOMY_STORAGE = {
  memtableBytesMax: 256 * 1024,
  reserve: { kind: 'bytes', bytes: 100 },
} as const;

/** Returns one finding for each race whose result matches no serial order. */
export async function findRaceAnomalies(seed: number, options: RaceOptions): Promise<string[]> {
  const world = new SimWorld(seed);
  const random = world.random.fork('races');
  const races = planRaces(random, options);
  const cluster = await startCluster(world, options);
  world.network.setQuality(JITTERY_LINK);
  for (const name of cluster.names) {
    world.node(name).quartz.jump(random.between(0, CLOCK_OFFSET_MS_MAX));
  }
  const runner = new RaceRunner(cluster);
  const results = await runner.runAll(races, 'together');
  await world.runFor(SETTLE_MS);
  const atRest = await world.settle(runner.readAll(results.map(({ key }) => key)));
  await world.settle(cluster.closeAll());

  const serial = await serialOutcomes(races, options);
  return races.flatMap(({ commands: [first, second], state }, index) => {
    const { replies, values } = results[index] as RaceResult;
    const allowed = serial[index] as readonly string[];
    const outcomes = [values, atRest[index]].map((each) => `${replies} → ${each}`);
    const wrong = outcomes.find((outcome) => !allowed.includes(outcome));
    const what = `${first.name} and ${second.name} on a key that is ${state}`;
    if (wrong !== undefined) {
      return [`no serial order: ${what} gave ${wrong}, not ${allowed.join(' or ')}`];
    }
    return values === atRest[index] ? [] : [`changed at rest: ${what} gave ${outcomes.join(', ')}`];
  });
}

/**
 * Returns whether one of the commands is a plain SET, which no leader orders against the other
 * command.
 */
export function hasSet({ commands }: Pick<Race, 'commands'>): boolean {
  return commands.some(({ name }) => name === 'SET');
}

/**
 * Plans one race in a random state for every pair, plus `repeats` races in each state for pairs
 * with SET.
 */
function planRaces(random: SimRandom, { repeats, only = () => true }: RaceOptions): Race[] {
  const states = Object.keys(RACE_STATES);
  const races: Race[] = [];
  for (const [index, first] of RACE_COMMANDS.entries()) {
    for (const second of RACE_COMMANDS.slice(index)) {
      const commands = [first, second] as const;
      races.push({ commands, state: random.pick(states) });
      for (let repeat = 0; hasSet({ commands }) && repeat < repeats; repeat++) {
        for (const state of states) races.push({ commands, state });
      }
    }
  }
  return random.shuffle(races.filter(only));
}

function startCluster(world: SimWorld, { nodes, keyspace, dataCenters }: RaceOptions) {
  const keyspaces = keyspace && [keyspace];
  return RedisCluster.started(world, nodes, { keyspaces, dataCenters, storage: ROOMY_STORAGE });
}

/** Returns the outcomes of both serial orders for each race. */
async function serialOutcomes(races: readonly Race[], { keyspace }: RaceOptions) {
  const nameOf = ({ commands: [first, second], state }: Race) => {
    return `${first.name}/${second.name}/${state}`;
  };
  const distinct = [...new Map(races.map((race) => [nameOf(race), race])).values()];
  const world = new SimWorld(0);
  const alone = keyspace && { ...keyspace, n: 1, copies: undefined, r: 1, w: 1 };
  const cluster = await startCluster(world, { nodes: 1, keyspace: alone, repeats: 0 });
  const runner = new RaceRunner(cluster);
  const orders = [await runner.runAll(distinct, 'first'), await runner.runAll(distinct, 'second')];
  await world.settle(cluster.closeAll());
  const outcomes = new Map(
    distinct.map((race, index) => {
      const results = orders.map((order) => order[index] as RaceResult);
      return [nameOf(race), results.map(({ replies, values }) => `${replies} → ${values}`)];
    }),
  );
  return races.map((race) => outcomes.get(nameOf(race)));
}

/** The command that finishes before the other begins, or `together` if they run concurrently. */
type Schedule = 'first' | 'second' | 'together';

interface RaceResult {
  readonly key: string;
  readonly replies: string;
  /** The values of the key and the two other keys, read as soon as both commands have returned. */
  readonly values: string;
}

class RaceRunner {
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  #keyCount = 0;

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('schedules');
  }

  runAll(races: readonly Race[], schedule: Schedule): Promise<RaceResult[]> {
    const results = this.#inLanes(races, (race, connect) => this.#run(race, schedule, connect));
    return this.#cluster.world.settle(results);
  }

  readAll(keys: readonly string[]): Promise<string[]> {
    return this.#inLanes(keys, (key, connect) => readValues(connect(0), key));
  }

  /**
   * Runs the items in `WORKERS` concurrent loops. `connect(side)` returns the worker's connection
   * for that side to a random node.
   */
  async #inLanes<Item, Result>(
    items: readonly Item[],
    run: (item: Item, connect: (side: number) => RedisClient) => Promise<Result>,
  ): Promise<Result[]> {
    const cluster = this.#cluster;
    const results: Result[] = [];
    const queue = items.entries();
    const worker = async () => {
      const clients = [0, 1, 2].map(() => cluster.names.map((name) => cluster.connect(name)));
      const connect = (side: number) => this.#random.pick(clients[side] as RedisClient[]);
      for (const [index, item] of queue) results[index] = await run(item, connect);
      for (const client of clients.flat()) client.close();
    };
    await Promise.all(Array.from({ length: WORKERS }, worker));
    return results;
  }

  async #run(
    { commands, state }: Race,
    schedule: Schedule,
    connect: (side: number) => RedisClient,
  ): Promise<RaceResult> {
    const key = `key${this.#keyCount++}`;
    await connect(0).send('MSET', otherKey(key, 1), 7, otherKey(key, 2), 7);
    for (const words of RACE_STATES[state]?.(key) ?? []) await connect(0).send(...words);
    const run = async (side: 1 | 2) => {
      if (schedule === 'together' && this.#random.chance(0.6)) {
        await this.#cluster.world.sleep(this.#random.exponential(STAGGER_MS));
      }
      const command = commands[side - 1] as RaceCommand;
      return await command.run(connect(side), { key, other: otherKey(key, side), side });
    };
    let replies: Value[];
    if (schedule === 'together') replies = await Promise.all([run(1), run(2)]);
    else if (schedule === 'first') replies = [await run(1), await run(2)];
    else replies = [await run(2), await run(1)].reverse();
    return { key, replies: describe(replies), values: await readValues(connect(0), key) };
  }
}

function otherKey(key: string, side: number): string {
  return `other${side}-${key}`;
}

async function readValues(client: RedisClient, key: string): Promise<string> {
  const values = client.send('MGET', key, otherKey(key, 1), otherKey(key, 2));
  const ttl = await client.send('TTL', key);
  const rounded = typeof ttl === 'number' && ttl > 0 ? Math.round(ttl / TTL_UNIT) * TTL_UNIT : ttl;
  return describe([await values, { ttl: rounded }]);
}

function describe(value: Value): string {
  return JSON.stringify(value, (_, each) => (each instanceof ReplyError ? each.text : each));
}
