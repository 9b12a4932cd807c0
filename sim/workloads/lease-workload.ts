// Gives one node most of the reads, so that it holds the leases, and checks the reads of strings.
// That node, the _favorite_, changes from time to time.
//
// A key has one writer, which writes rising numbers through any node. Readers chase each value that
// a client has seen, from the other nodes to the favorite and back:
//
//   stale read       A read has missed a write that was acknowledged before it began.
//   read goes back   A read has missed a write that an earlier read had returned.
//
// The guarantees end for a key when a write fails or is slow, or when a fallback may have counted.
// Its writer then takes a new key.

import { REQUEST_MS } from '../cluster/cluster.ts';
import { requestsIn } from '../cluster/led-group.ts';
import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { outcomeOf, type Workload, withinTimeout } from './workload.ts';

const WRITERS = { count: 2, thinkMs: 40, writesPerKey: 12 };
const READERS = { count: 2, thinkMs: 10, chaseChance: 0.1 };
/** The favorite changes about every three seconds, and soon after its crash. */
const MOVES = { thinkMs: 100, chance: 1 / 30 };
/** A paused node accepts no connection, so the reads during a pause need earlier connections. */
const SPARE_CONNECTIONS = 16;
const PREPARE_MS = 1_000;
/** Readers stop waiting for a tentative put after a third of the request timeout. */
const SLOW_WRITE_MS = REQUEST_MS / 4;

interface Key {
  readonly name: string;
  /** The greatest value that was acknowledged, and the greatest value that a read has returned. */
  acknowledged: number;
  seen: number;
  /** The reads that have gone back behind the write that is under way. It may yet fail. */
  readonly suspects: string[];
  /** No read may miss the writes up to this value. It is 0 if a fallback may have counted. */
  guaranteedMax: number;
}

export class LeaseWorkload implements Workload {
  readonly findings: string[] = [];
  favorite: string;
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  /** The current key of each writer. */
  readonly #keys: Key[];
  readonly #idle = new Map<string, RedisClient[]>();
  #keyCount = 0;

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('leases');
    this.favorite = this.#random.pick(cluster.names);
    this.#keys = Array.from({ length: WRITERS.count }, () => this.#createKey());
    cluster.world.network.onFrame = (_from, _to, frame) => {
      if (cluster.names.length <= 3) return;
      if (!requestsIn(frame).some(({ kind }) => kind.startsWith('store-hint'))) return;
      for (const key of this.#keys) key.guaranteedMax = 0;
    };
  }

  /** Lets the favorite acquire its leases, so that the first faults meet them. */
  async prepare(): Promise<void> {
    const { world } = this.#cluster;
    const endMs = world.nowMs + PREPARE_MS;
    await this.run(() => world.nowMs >= endMs);
  }

  async check(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const random = this.#random;
    const repeat = async (thinkMs: number, act: () => unknown) => {
      while (!isFinished()) {
        await act();
        await this.#cluster.world.sleep(random.exponential(thinkMs));
      }
    };
    const moveClients = () => {
      const isDown = this.#cluster.server(this.favorite) === undefined;
      if (isDown || random.chance(MOVES.chance)) this.favorite = this.#pickNode();
    };
    const readFavorite = async () => {
      const key = random.pick(this.#keys);
      await this.#read(key, this.favorite);
      if (random.chance(READERS.chaseChance)) void this.#read(key, this.#pickNode());
    };
    await Promise.all([
      repeat(MOVES.thinkMs, moveClients),
      ...this.#keys.map((_, writer) => repeat(WRITERS.thinkMs, () => this.#write(writer))),
      ...Array.from({ length: READERS.count }, () => repeat(READERS.thinkMs, readFavorite)),
    ]);
  }

  #createKey(): Key {
    const name = `leased:${this.#keyCount++}`;
    return { name, acknowledged: 0, seen: 0, suspects: [], guaranteedMax: WRITERS.writesPerKey };
  }

  async #write(writer: number): Promise<void> {
    const { world } = this.#cluster;
    const key = this.#keys[writer]!;
    const value = key.acknowledged + 1;
    const startMs = world.nowMs;
    // A write to a paused machine would wait until the pause is over, and so outdate no lease.
    const running = this.#cluster.names.filter((name) => !world.node(name).pausedInput);
    const writing = this.#send(
      this.#random.pick(running),
      this.#random.pick(spellWrites(key.name, value)),
    );
    void this.#chase(key);
    const isDone = outcomeOf(await writing) === 'ok';
    if (!isDone || world.nowMs - startMs >= SLOW_WRITE_MS) {
      key.guaranteedMax = Math.min(key.guaranteedMax, isDone ? value : value - 1);
      key.suspects.length = 0;
    }
    if (isDone) key.acknowledged = value;
    if (key.guaranteedMax >= value) this.findings.push(...key.suspects.splice(0));
    await this.#read(key, this.favorite);
    if (value >= key.guaranteedMax) this.#keys[writer] = this.#createKey();
  }

  /** Reads on any node while a write is under way, and then on the favorite. */
  async #chase(key: Key): Promise<void> {
    await this.#cluster.world.sleep(this.#random.exponential(this.#random.pick([1, 20])));
    await this.#read(key, this.#pickNode());
    await this.#read(key, this.favorite);
  }

  async #read(key: Key, node: string): Promise<void> {
    const { acknowledged, name, seen } = key;
    const command = this.#random.chance(0.8) ? ['GET', name] : ['MGET', name, `{${name}}other`];
    const reply = await this.#send(node, command);
    if (outcomeOf(reply) !== 'ok') return;
    const value = Number([reply].flat()[0]);
    key.seen = Math.max(key.seen, value);
    if (!this.#keys.includes(key)) return;
    const atMs = this.#cluster.world.nowMs.toFixed(1);
    const text = `${command[0]} ${name} on ${node} has returned ${value} at ${atMs} ms`;
    if (value < Math.min(acknowledged, key.guaranteedMax))
      this.findings.push(`stale read: ${text}, after the write of ${acknowledged}`);
    else if (value < seen && seen < key.guaranteedMax) {
      const findings = seen > key.acknowledged ? key.suspects : this.findings;
      findings.push(`read goes back: ${text}, after a read of ${seen}`);
    }
  }

  async #send(node: string, command: readonly Word[]): Promise<Value> {
    const idle = (this.#idle.get(node) ?? []).filter(({ isClosed }) => !isClosed);
    const isUp = this.#cluster.server(node) !== undefined;
    for (let count = idle.length; isUp && count < SPARE_CONNECTIONS; count++)
      idle.unshift(this.#cluster.connect(node));
    const client = idle.pop() ?? this.#cluster.connect(node);
    this.#idle.set(node, idle);
    const reply = await withinTimeout(this.#cluster.world, client, client.send(...command));
    this.#idle.get(node)!.push(client);
    return reply;
  }

  #pickNode(): string {
    return this.#random.pick(this.#cluster.names);
  }
}

/** Plain puts, and a write that goes through the log. */
function spellWrites(key: string, value: number): Word[][] {
  const put = ['SET', key, value];
  return [put, put, [...put, 'EX', 3_600], ['GETSET', key, value]];
}
