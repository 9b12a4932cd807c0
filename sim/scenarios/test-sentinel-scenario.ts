// Simulated nodes with a Sentinel port and a replica port. An address is written as in the messages
// of Sentinel: `n1 7000`.

import type { RespLimits } from '../../src/redis/sessions/limits.ts';
import type { RedisClient, ReplyError, Value } from '../cluster/redis-client.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

export type Fields = Readonly<Record<string, string>>;

interface SentinelScenarioOptions {
  readonly nodes?: number;
  readonly isLoginOptional?: boolean;
  readonly limits?: Partial<RespLimits>;
}

export class SentinelScenario extends RedisScenario {
  static async start(options: SentinelScenarioOptions = {}): Promise<SentinelScenario> {
    const { nodes = 3, isLoginOptional = false, limits = {} } = options;
    const listPorts = () => ({ sentinel: 10_000, replica: 11_000 });
    const server = { limits, sentinel: { names: ['jobs'], isLoginOptional, listPorts } };
    const cluster = await RedisCluster.started(new SimWorld(1), nodes, { storage: {}, server });
    const scenario = new SentinelScenario(cluster);
    await scenario.world.runFor(1_000);
    return scenario;
  }

  /** Opens a connection and sends the commands. Throws if any of them fails. */
  async open(address: string, ...commands: readonly string[]): Promise<RedisClient> {
    const [name = '', port] = address.split(' ');
    const client = this.cluster.connect(name, Number(port));
    for (const command of commands) {
      const failure = ((await this.run(client, command)) as ReplyError | null)?.text;
      if (failure !== undefined) throw new Error(`${command} at ${address}: ${failure}`);
    }
    return client;
  }

  /** Sends a command on a connection, or on a new connection to an address. */
  async run(to: RedisClient | string, command: string): Promise<Value> {
    const client = typeof to === 'string' ? await this.open(to) : to;
    const reply = await this.send(client, ...command.split(' '));
    if (client !== to) client.close();
    return reply;
  }

  /** Like run(), but returns an error's text, or the elements of the reply with spaces. */
  async read(to: RedisClient | string, command: string): Promise<string> {
    const reply = await this.run(to, command);
    return (reply as ReplyError | null)?.text ?? [reply as unknown].flat(3).join(' ');
  }

  findMaster(sentinel: RedisClient | string, name = 'jobs'): Promise<string> {
    return this.read(sentinel, `SENTINEL get-master-addr-by-name ${name}`);
  }

  /** Returns the address and the flags of each entry in the reply to a SENTINEL command. */
  async list(sentinel: string, subcommand: string): Promise<string[]> {
    const client = await this.open(sentinel, 'HELLO 3');
    const entries = [await this.run(client, `SENTINEL ${subcommand}`)].flat() as Fields[];
    client.close();
    return entries.map(({ ip, port, flags }) => `${ip} ${port} ${flags}`);
  }
}

/** Returns the channel and the text of each message since the previous call, with ids as `ID`. */
export function takeMessages({ pushes }: RedisClient): string[] {
  return pushes.splice(0).map((push) =>
    push
      .slice(-2)
      .join(' ')
      .replace(/\w{40}/, 'ID'),
  );
}
