// Clients that end their connections while nodes freeze (src/dynamo/protocol/write-guard.ts). Each
// client is the only writer of its keys.
//
//   overwritten  A client that has timed out closes its connection, and writes a newer value
//                through another node. The key must keep that value.
//   revived      If the client then removes the key, the key must stay absent, even if the freeze
//                lasts until the other nodes have purged it.
//   unserved     A client that closes its side after a pipeline gets every write executed.

import { type RedisClient, ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';

const TIMEOUT_MS = 1_000;
const FREEZE_MS = { min: 1_100, max: 2_000 };
/** Long enough for the purge of the slots in which the frozen node has no copy. */
const LONG_FREEZE_MS = { min: 12_000, max: 16_000 };
/** By this time after a freeze, an abandoned write has had its turn. */
const SETTLING_MS = 2_500;
const IMPATIENT_CLIENTS = 12;
const HALF_CLOSING_CLIENTS = 2;
const THINK_MS_MAX = 500;
/** A write takes about a millisecond, so a freeze within this time meets it at any stage. */
const FREEZE_DELAY_MS_MAX = 1.5;

type Pipeline = readonly (readonly Word[])[];
type Write = (key: string, value: number) => Pipeline;

interface KeyType {
  readonly read: (key: string) => readonly Word[];
  /** The first write sets the value whatever the key holds. */
  readonly writes: readonly [Write, ...Write[]];
  readonly removals: readonly ((key: string) => readonly Word[])[];
}

const STRING: KeyType = {
  read: (key) => ['GET', key],
  writes: [
    (key, value) => [['SET', key, value]],
    (key, value) => [['SET', key, value, 'XX']],
    (key, value) => [['MSET', key, value, `${key}:other`, value]],
    (key, value) => [['MULTI'], ['SET', key, value], ['INCR', `${key}:count`], ['EXEC']],
    (key, value) => [['EVAL', "redis.call('SET', KEYS[1], ARGV[1])", 1, key, value]],
    (key) => [['DEL', key]],
    (key) => [['PEXPIRE', key, 1]],
  ],
  removals: [(key) => ['DEL', key], (key) => ['GETDEL', key], (key) => ['PEXPIRE', key, 1]],
};

const HASH: KeyType = {
  read: (key) => ['HGET', key, 'field'],
  writes: [
    (key, value) => [['HSET', key, 'field', value]],
    (key) => [['HDEL', key, 'field']],
    (key) => [['DEL', key]],
  ],
  removals: [(key) => ['DEL', key], (key) => ['HDEL', key, 'field']],
};

export interface TimeoutOptions {
  /** The canary: a client that times out leaves its connection open, so no node can know. */
  readonly keepsConnections?: boolean;
  /** Whether each freeze lasts longer than a purge takes. */
  readonly outlastsPurges?: boolean;
}

export class TimeoutWorkload {
  /** Violated guarantees, each beginning with the name of its oracle. */
  readonly findings: string[] = [];
  timeoutCount = 0;
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #options: TimeoutOptions;
  #isFinished = false;
  #pipelineCount = 0;
  #frozen: string | undefined;
  #onWrite: (() => void) | undefined;

  constructor(cluster: RedisCluster, options: TimeoutOptions = {}) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('timeouts');
    this.#options = options;
  }

  /** Runs the clients while nodes freeze, one at a time. */
  async run(freezeCount: number): Promise<void> {
    // A write that is forwarded to a node just before a long freeze has an unknown outcome.
    const halfClosingCount = this.#options.outlastsPurges ? 0 : HALF_CLOSING_CLIENTS;
    const clients = [
      ...Array.from({ length: IMPATIENT_CLIENTS }, (_, index) => {
        return this.#runImpatientClient(`impatient${index}`, index % 3 === 0 ? HASH : STRING);
      }),
      ...Array.from({ length: halfClosingCount }, () => this.#runHalfClosingClient()),
    ];
    for (let count = 0; count < freezeCount; count++) await this.#freeze();
    this.#isFinished = true;
    await Promise.all(clients);
  }

  async #freeze(): Promise<void> {
    const { names, world } = this.#cluster;
    await new Promise<void>((resolve) => {
      this.#onWrite = resolve;
    });
    await this.#sleep(0, FREEZE_DELAY_MS_MAX);
    this.#frozen = this.#random.pick(names);
    const client = this.#cluster.connect(this.#frozen);
    world.node(this.#frozen).pause();
    const pipeline = this.#sendAndEnd(client);
    const { max, min } = this.#options.outlastsPurges ? LONG_FREEZE_MS : FREEZE_MS;
    await this.#sleep(min, max);
    world.node(this.#frozen).resume();
    this.#frozen = undefined;
    await pipeline;
    await world.sleep(SETTLING_MS + TIMEOUT_MS);
  }

  async #runImpatientClient(key: string, type: KeyType): Promise<void> {
    const { world } = this.#cluster;
    for (let value = 0; !this.#isFinished; value += 2) {
      const client = this.#connect();
      await this.#sleep(0, THINK_MS_MAX);
      const pipeline = this.#random.pick(type.writes)(key, value);
      const replies = client.sendTogether(pipeline);
      this.#onWrite?.();
      const isAnswered = (await Promise.race([replies, world.sleep(TIMEOUT_MS)])) !== undefined;
      if (isAnswered || !this.#options.keepsConnections) client.close();
      if (isAnswered) continue;
      this.timeoutCount += 1;
      const finding = await this.#writeElsewhere(client, { key, type, newer: value + 1 });
      client.close();
      if (finding === undefined) continue;
      this.findings.push(`${finding} after ${pipeline.flat().join(' ')} through ${client.node}`);
    }
  }

  /** Writes a newer value, and may remove it. Returns a finding unless that state lasts. */
  async #writeElsewhere(
    abandoned: RedisClient,
    { key, newer, type }: { key: string; newer: number; type: KeyType },
  ): Promise<string | undefined> {
    const { world } = this.#cluster;
    const removal = this.#random.unit() < 0.5 ? [this.#random.pick(type.removals)(key)] : [];
    const written = await this.#sendElsewhere(abandoned, [
      ...type.writes[0](key, newer),
      ...removal,
    ]);
    while (this.#frozen !== undefined) await world.sleep(THINK_MS_MAX);
    await world.sleep(SETTLING_MS);
    const [found] = await this.#sendElsewhere(abandoned, [type.read(key)]);
    if (written.some((reply) => reply instanceof ReplyError)) return undefined;
    if (removal.length > 0) return found === null ? undefined : `revived: ${key} is ${found}`;
    return found === `${newer}` ? undefined : `overwritten: ${key} is ${found} instead of ${newer}`;
  }

  async #runHalfClosingClient(): Promise<void> {
    while (!this.#isFinished) {
      const client = this.#connect();
      await this.#sleep(0, THINK_MS_MAX);
      await this.#sendAndEnd(client);
    }
  }

  async #sendAndEnd(client: RedisClient): Promise<void> {
    // An earlier pipeline may have run during the freeze, and its values would count as newer.
    const key = `half${this.#pipelineCount++}`;
    const replying = client.sendTogether([
      ['SET', key, 1],
      ['SET', key, 2],
      ['INCR', key],
      ['HSET', `{${key}}hash`, 'field', 1],
      ['HSET', `{${key}}hash`, 'field', 2],
    ]);
    client.endInput();
    const replies = JSON.stringify(await replying);
    if (replies === JSON.stringify(['OK', 'OK', 3, 1, 0])) return;
    this.findings.push(`unserved: ${key} has got ${replies} from ${client.node}`);
  }

  async #sendElsewhere({ node }: RedisClient, pipeline: Pipeline): Promise<Value[]> {
    const client = this.#connect(node);
    const replies = await client.sendTogether(pipeline);
    client.close();
    return replies;
  }

  /** A simulated node accepts a connection at once, which a frozen process could not do. */
  #connect(avoided?: string): RedisClient {
    const names = this.#cluster.names.filter((name) => name !== avoided && name !== this.#frozen);
    return this.#cluster.connect(this.#random.pick(names));
  }

  #sleep(minMs: number, maxMs: number): Promise<void> {
    return this.#cluster.world.sleep(minMs + this.#random.unit() * (maxMs - minMs));
  }
}
