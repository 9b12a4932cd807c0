// Scripts that publish in ways that are hard to predict, and a subscriber on each node. A script is
// sent just before its node crashes, so that it often commits without its message being sent.
//
//   lost silently   a script has committed, and a subscriber that is still connected has not got
//                   its message

import type { RedisClient, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { Workload } from './workload.ts';

const CHANNEL = 'scripted';
/** The set of the messages whose scripts have committed. */
const COMMITTED = 'scripted:committed';
/** Each runs the command in ARGV. */
const RELAYS = [
  "redis.call('PUBLISH', ARGV[2], ARGV[3])",
  'redis.call(unpack(ARGV))',
  'local command = ARGV[1] redis.call(command, ARGV[2], ARGV[3])',
  'local function run(...) return redis.pcall(...) end run(unpack(ARGV))',
  "redis.call('PUB' .. string.upper('lish'), ARGV[2], ARGV[3])",
  "loadstring('return redis.call')()(unpack(ARGV))",
];
/** The crash comes before the script has reached its leader, at its commit, or after its reply. */
const CRASH_DELAY_MS = 2;
const PAUSE_MS = 100;

interface Subscriber {
  readonly client: RedisClient;
  /** The number of the first message that was sent after the subscription. */
  readonly firstNumber: number;
}

export class ScriptMessageWorkload implements Workload {
  readonly findings: string[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #subscribers = new Map<string, Subscriber>();
  #nextNumber = 1;

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('script messages');
  }

  async prepare(): Promise<void> {
    await Promise.all(this.#cluster.names.map((name) => this.#subscribe(name)));
  }

  async run(isFinished: () => boolean): Promise<void> {
    const keepSubscribed = async (name: string) => {
      while (!isFinished()) {
        await this.#subscribe(name);
        await this.#cluster.world.sleep(PAUSE_MS);
      }
    };
    await Promise.all(this.#cluster.names.map(keepSubscribed));
  }

  /** Sends a script through a node, and resolves when a crash of that node would interrupt it. */
  async beginScript(name: string): Promise<void> {
    const random = this.#random;
    const script = `redis.call('SADD', KEYS[1], ARGV[3]) ${random.pick(RELAYS)}`;
    const call: Word[] = ['EVAL', script, 1, COMMITTED, 'PUBLISH', CHANNEL, this.#nextNumber++];
    const commands = random.chance(0.3) ? [['MULTI'], call, ['EXEC']] : [call];
    void this.#cluster.connect(name).sendTogether(commands);
    await this.#cluster.world.sleep(random.exponential(CRASH_DELAY_MS));
  }

  async check(): Promise<void> {
    const reader = this.#cluster.connect(this.#random.pick(this.#cluster.names));
    const committed = await reader.send('SMEMBERS', COMMITTED);
    reader.close();
    if (!Array.isArray(committed)) throw new Error(`${COMMITTED}: ${JSON.stringify(committed)}`);
    for (const [name, { client, firstNumber }] of this.#subscribers) {
      if (client.isClosed) continue;
      const received = new Set(client.pushes.map((push) => push.at(-1)));
      const missed = committed.filter((each) => Number(each) >= firstNumber && !received.has(each));
      if (missed.length > 0) this.findings.push(`lost silently: message ${missed} on ${name}`);
    }
  }

  async #subscribe(name: string): Promise<void> {
    if (this.#subscribers.get(name)?.client.isClosed === false) return;
    const client = this.#cluster.connect(name);
    await client.send('SUBSCRIBE', CHANNEL);
    this.#subscribers.set(name, { client, firstNumber: this.#nextNumber });
  }
}
