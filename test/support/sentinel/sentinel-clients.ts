// Real Sentinel clients behind one interface. Each may have a password for the master, has none for
// its sentinels, and otherwise its default options.
//
// A client in another language is a program that gets its ClientSetup as JSON in its argument. For
// each line `key value` of its input, it prints the result of roundTrip().

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Redis } from 'ioredis';
import { createSentinel } from 'redis';
import { toolPath } from '../tools.ts';
import { until } from '../until.ts';

export interface ClientSetup {
  readonly name: string;
  readonly password: string | null;
  readonly ports: readonly number[];
  /** Whether the client sets the options that docs/guides/clients.md gives for a hanging node. */
  readonly hasTimeouts: boolean;
}

export interface SentinelClient {
  /**
   * Writes to the master and reads from a replica. Resolves with the port of the master and the
   * value that was read, or with the word `error` and a reason.
   */
  roundTrip(key: string, value: string): Promise<string>;
  close(): unknown;
}

export const SENTINEL_CLIENTS = {
  ioredis: connectIoredis,
  'node-redis': connectNodeRedis,
  'redis-py': (setup) => startProgram(toolPath('redis-py'), locate('redis-py-client.py'), setup),
  'redis-rb': (setup) => startProgram(toolPath('redis-rb'), locate('redis-rb-client.rb'), setup),
  Predis: (setup) => startProgram(toolPath('predis'), locate('predis-client.php'), setup),
} satisfies Record<string, (setup: ClientSetup) => SentinelClient>;

/** As with Redis, some libraries leave the retries during a failover to the application. */
export async function retryRoundTrip(
  client: SentinelClient,
  key: string,
  value: string,
): Promise<string> {
  let result = '';
  const succeeds = async () => {
    result = await client.roundTrip(key, value);
    return !result.startsWith('error');
  };
  // After the time limit, the assertion of the caller shows the last error.
  await until(`${key} succeeds`, succeeds).catch(() => undefined);
  return result;
}

export function startProgram(program: string, script: string, setup: ClientSetup): SentinelClient {
  const args = [script, JSON.stringify(setup)];
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  // A program that has ended is reported by its missing output.
  child.stdin.on('error', () => undefined);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    async roundTrip(key, value) {
      child.stdin.write(`${key} ${value}\n`);
      return String((await lines.next()).value);
    },
    close: () => child.kill('SIGKILL'),
  };
}

function connectIoredis({ name, password, ports, hasTimeouts }: ClientSetup): SentinelClient {
  const timeouts = hasTimeouts ? { socketTimeout: 3_000, sentinelCommandTimeout: 3_000 } : {};
  const options = {
    name,
    ...(password && { password }),
    sentinels: listAddresses(ports),
    ...timeouts,
  };
  const master = new Redis(options);
  const replica = new Redis({ ...options, role: 'slave' });
  // Each attempt to reach a dead node is reported as an event.
  for (const redis of [master, replica]) redis.on('error', () => undefined);
  return {
    roundTrip: reportErrors(async (key, value) => {
      await master.set(key, value);
      return `${master.stream.remotePort} ${await replica.get(key)}`;
    }),
    close() {
      master.disconnect();
      replica.disconnect();
    },
  };
}

function connectNodeRedis({ name, password, ports }: ClientSetup): SentinelClient {
  const sentinel = createSentinel({
    name,
    sentinelRootNodes: listAddresses(ports),
    replicaPoolSize: 1,
    nodeClientOptions: password === null ? {} : { password },
  });
  sentinel.on('error', () => undefined);
  const connected = sentinel.connect();
  return {
    roundTrip: reportErrors(async (key, value) => {
      await connected;
      await sentinel.set(key, value);
      return `${sentinel.getMasterNode()?.port} ${await sentinel.get(key)}`;
    }),
    close: () => sentinel.destroy(),
  };
}

function reportErrors(roundTrip: SentinelClient['roundTrip']): SentinelClient['roundTrip'] {
  return (key, value) => roundTrip(key, value).catch((error) => `error ${error}`);
}

function listAddresses(ports: readonly number[]) {
  return ports.map((port) => ({ host: '127.0.0.1', port }));
}

function locate(script: string): string {
  return join(import.meta.dirname, script);
}
