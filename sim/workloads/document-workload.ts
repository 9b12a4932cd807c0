// A workload for JSON documents. Each transaction appends its id to an array and increments a large
// integer, in one document or in two. It may also resize a string, which moves the text between the
// head and a page. Reads outside transactions use paths.
//
//   wrong document   the integer and the array disagree, or a read shows an impossible array

import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, type Outcome, outcomeOf, type Workload, withinTimeout } from './workload.ts';

const CLIENTS = 2;
const FINAL_ATTEMPTS = 20;
/** A float cannot count on from here. */
const FIRST_COUNT = 2n ** 53n;
const EMPTY = `{"count":${FIRST_COUNT},"ids":[],"padding":""}`;
const PADDING_LENGTHS = [0, 1_000, 5_000];

interface Write {
  readonly id: number;
  readonly key: string;
  readonly outcome: Outcome;
}

export class DocumentWorkload implements Workload {
  readonly findings: string[] = [];
  readonly writes: Write[] = [];
  readonly #reads: { readonly key: string; readonly ids: readonly number[] }[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #database: number;
  readonly #keys: readonly string[];
  #nextId = 1;

  constructor(cluster: RedisCluster, database: number, isSpread = false) {
    this.#cluster = cluster;
    this.#database = database;
    this.#random = cluster.world.random.fork(`documents ${database}`);
    this.#keys = isSpread ? ['{a}document', '{b}document'] : ['{a}first', '{a}second'];
  }

  async prepare(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const runClient = async () => {
      let client: RedisClient | undefined;
      while (!isFinished()) {
        await world.sleep(this.#random.exponential(300));
        if (client?.isClosed !== false) client = await this.#connect();
        if (client.isClosed) continue;
        const work = this.#random.chance(0.6)
          ? this.#write(client)
          : this.#read(client, this.#random.pick(this.#keys));
        await withinTimeout<unknown>(world, client, work);
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, runClient));
  }

  async check(): Promise<void> {
    for (const key of this.#keys) {
      const ids = await this.#readAtEnd(key);
      if (ids === undefined) this.findings.push(`not served: ${key} cannot be read`);
      else this.#compare(key, ids);
    }
  }

  #compare(key: string, final: readonly number[]): void {
    for (const { id, outcome } of this.writes.filter((write) => write.key === key)) {
      const count = final.filter((each) => each === id).length;
      if (outcome === 'unknown' ? count <= 1 : count === Number(outcome === 'ok')) continue;
      this.findings.push(`wrong document: ${key} has ${id} ${count} times after "${outcome}"`);
    }
    for (const { ids } of this.#reads.filter((read) => read.key === key)) {
      if (ids.every((id, at) => id === final[at])) continue;
      this.findings.push(`wrong document: a read of ${key} has shown ${ids}, but it has ${final}`);
    }
  }

  async #readAtEnd(key: string): Promise<readonly number[] | undefined> {
    for (let attempt = 0; attempt < FINAL_ATTEMPTS; attempt++) {
      const ids = await this.#read(await this.#connect(), key);
      if (ids !== undefined) return ids;
      await this.#cluster.world.sleep(1_000);
    }
    return undefined;
  }

  #connect(): Promise<RedisClient> {
    return connectToAny(this.#cluster, this.#random, this.#database);
  }

  async #write(client: RedisClient): Promise<void> {
    const random = this.#random;
    const id = this.#nextId++;
    const keys = random.chance(0.3) ? this.#keys : [random.pick(this.#keys)];
    const padding = `"${'.'.repeat(random.pick(PADDING_LENGTHS))}"`;
    const commands = keys.flatMap((key): Word[][] => [
      ['JSON.SET', key, '$', EMPTY, 'NX'],
      ['JSON.ARRAPPEND', key, '$.ids', id],
      ['JSON.NUMINCRBY', key, '$.count', 1],
      ['JSON.MERGE', key, '$', `{"padding":${padding}}`],
    ]);
    for (const words of [['MULTI'], ...commands]) void client.send(...words);
    const outcome = outcomeOf(await client.send('EXEC'));
    for (const key of keys) this.writes.push({ id, key, outcome });
  }

  /** Returns undefined if the read has failed. */
  async #read(client: RedisClient, key: string): Promise<readonly number[] | undefined> {
    const reply: Value = await client.send('JSON.GET', key, '$["count","ids"]');
    if (outcomeOf(reply) !== 'ok') return undefined;
    if (reply === null) return [];
    const ids: number[] = JSON.parse(String(reply))[1];
    if (reply !== `[${FIRST_COUNT + BigInt(ids.length)},[${ids}]]`) {
      this.findings.push(`wrong document: ${key} has ${reply}`);
    }
    this.#reads.push({ key, ids });
    return ids;
  }
}
