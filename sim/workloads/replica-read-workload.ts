// Checks that reads without the leader are strictly serializable (models/serial-history.ts).
// Scripts append to fields of small and large hashes, within one slot and across slots, while other
// clients send pipelines of single HGETs. The fields of a large hash are on different pages, so a
// replica that has skipped an entry can have a current head and a stale page.

import type { RedisClient, Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { elementOf, findAnomalies, type Step, type Transaction } from '../models/serial-history.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { withReply } from './serial-commands.ts';
import { connectToAny, outcomeOf, type Workload, withinTimeout } from './workload.ts';

/** Appends ARGV[1] to one field of each key, and returns the new lengths. */
const APPEND_SCRIPT = `local lengths = {}
for at, key in ipairs(KEYS) do
  if key:find('large') and redis.call('EXISTS', key) == 0 then
    for n = 1, 12 do redis.call('HSET', key, 'padding' .. n, string.rep('.', 400)) end
  end
  local value = (redis.call('HGET', key, ARGV[at + 1]) or '') .. ARGV[1]
  redis.call('HSET', key, ARGV[at + 1], value)
  lengths[at] = #value
end
return lengths`;

/** A key of the history is the key of a hash and a field. */
const FIELDS = ['{a}', '{b}', '{c}'].flatMap((tag) => {
  return [`${tag}small f`, `${tag}large f`, `${tag}large g`];
});
const WRITERS = { count: 2, thinkMs: 200 };
const READERS = { count: 3, thinkMs: 100 };
/** A write is followed by reads of its fields within this time, in which it is still under way. */
const RACE_MS_MAX = 10;
const FAVORITE_SHARE = 0.7;
const FINAL_ATTEMPTS = 100;

export class ReplicaReadWorkload implements Workload {
  readonly findings: string[] = [];
  readonly history: Transaction[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #findFavorite: (() => string) | undefined;
  #nextId = 1;

  /** With `findFavorite`, most reads go to the node that it returns. */
  constructor(cluster: RedisCluster, findFavorite?: () => string) {
    this.#findFavorite = findFavorite;
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('replica reads');
  }

  async prepare(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const repeat = ({ count, thinkMs }: typeof WRITERS, act: (fields: string[]) => Promise<void>) =>
      Array.from({ length: count }, async () => {
        while (!isFinished()) {
          await world.sleep(this.#random.exponential(thinkMs));
          const length = this.#random.between(1, 3);
          await act(Array.from({ length }, () => this.#random.pick(FIELDS)));
        }
      });
    await Promise.all([
      ...repeat(WRITERS, (fields) => this.#writeAndRace([...new Set(fields)])),
      ...repeat(READERS, (fields) => this.#read(fields)),
    ]);
  }

  async check(): Promise<void> {
    const commands = ['MULTI', ...FIELDS.map((field) => `HGET ${field}`), 'EXEC'];
    for (let attempt = 0; attempt < FINAL_ATTEMPTS; attempt++) {
      const replies = await this.#onAnyNode((client) => {
        return client.sendTogether(commands.map((command) => command.split(' ')));
      });
      const values = replies?.at(-1);
      if (Array.isArray(values)) {
        const finals = new Map(FIELDS.map((field, at) => [field, String(values[at] ?? '')]));
        this.findings.push(...findAnomalies(this.history, finals));
        return;
      }
      await this.#cluster.world.sleep(200);
    }
    this.findings.push('not served: the hashes cannot be read in a transaction');
  }

  async #writeAndRace(fields: readonly string[]): Promise<void> {
    const pause = this.#cluster.world.sleep(this.#random.between(0, RACE_MS_MAX));
    const writing = this.#onAnyNode((client) => this.#append(client, fields));
    await Promise.all([pause, writing].map((each) => each.then(() => this.#read(fields))));
  }

  async #append(client: RedisClient, fields: readonly string[]): Promise<void> {
    const id = this.#nextId++;
    const column = (at: number) => fields.map((field) => field.split(' ')[at] as string);
    const words = [fields.length, ...column(0), elementOf(id), ...column(1)];
    const startMs = this.#cluster.world.nowMs;
    const reply = await client.send('EVAL', APPEND_SCRIPT, ...words);
    const steps = fields.map((key): Step => ({ kind: 'append', key }));
    this.#record({ id, steps, startMs }, reply);
  }

  async #read(fields: readonly string[]): Promise<void> {
    const read = async (client: RedisClient) => {
      const startMs = this.#cluster.world.nowMs;
      const replies = await client.sendTogether(fields.map((each) => ['HGET', ...each.split(' ')]));
      const ids = fields.map(() => this.#nextId++);
      for (const [at, key] of fields.entries()) {
        const steps: Step[] = [{ kind: 'read', key }];
        this.#record({ id: ids[at]!, steps, startMs, follows: ids.slice(0, at) }, replies[at]!);
      }
    };
    const favorite = this.#findFavorite?.();
    if (favorite === undefined || !this.#random.chance(FAVORITE_SHARE)) await this.#onAnyNode(read);
    else await this.#useOnce(this.#cluster.connect(favorite), read);
  }

  #record(begun: Omit<Transaction, 'outcome' | 'endMs'>, reply: Value): void {
    const outcome = outcomeOf(reply);
    const results = [reply].flat();
    const steps = begun.steps.map((step, at) => {
      return outcome === 'ok' ? withReply(step, results[at]) : step;
    });
    this.history.push({ ...begun, steps, outcome, endMs: this.#cluster.world.nowMs });
  }

  async #onAnyNode<Result>(work: (client: RedisClient) => Promise<Result>) {
    return await this.#useOnce(await connectToAny(this.#cluster, this.#random, 0), work);
  }

  async #useOnce<Result>(client: RedisClient, work: (client: RedisClient) => Promise<Result>) {
    if (client.isClosed) return undefined;
    const result = await withinTimeout(this.#cluster.world, client, work(client));
    client.close();
    return result;
  }
}
