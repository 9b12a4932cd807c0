// Real cluster clients, in each of the ways in which they send commands without awaiting replies.

import { spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { Cluster, type ClusterOptions } from 'ioredis';
import { createCluster } from 'redis';
import { toolPath } from '../tools.ts';

export type Write = [command: 'SET' | 'RPUSH', key: string, value: string];

export interface PipeliningClient {
  /** Sends groups of writes, each on one slot. Resolves with the errors when all have ended. */
  send(groups: readonly Write[][]): Promise<string[]>;
  close(): void;
}

/** `name` is the name of the client's connections. */
export type ConnectClient = (name: string, ports: readonly number[]) => Promise<PipeliningClient>;

const PYTHON_WRITER = fileURLToPath(new URL('./redis-py-writer.py', import.meta.url));
const GLIDE_PACKAGE = new URL('../../../.kvorum/glide/package.json', import.meta.url);
const HOST = '127.0.0.1';

async function collectErrors(calls: readonly Promise<unknown>[]): Promise<string[]> {
  const results = await Promise.allSettled(calls);
  return results.flatMap((result) => (result.status === 'rejected' ? [`${result.reason}`] : []));
}

export function useIoredis(
  style: 'calls' | 'pipeline' | 'multi',
  options: ClusterOptions = {},
): ConnectClient {
  return async (connectionName, ports) => {
    const nodes = ports.map((port) => ({ host: HOST, port }));
    const cluster = new Cluster(nodes, { ...options, redisOptions: { connectionName } });
    cluster.on('error', () => undefined);
    const call = ([command, key, value]: Write) => {
      return command === 'SET' ? cluster.set(key, value) : cluster.rpush(key, value);
    };
    const sendGroup = async (group: Write[]) => {
      const commands = group.map(([command, ...args]) => [command.toLowerCase(), ...args]);
      const batch = style === 'multi' ? cluster.multi(commands) : cluster.pipeline(commands);
      for (const [error] of (await batch.exec()) ?? []) if (error !== null) throw error;
    };
    return {
      async send(groups) {
        if (style === 'calls') return await collectErrors(groups.flat().map(call));
        const errors: string[] = [];
        for (const group of groups) errors.push(...(await collectErrors([sendGroup(group)])));
        return errors;
      },
      close: () => cluster.disconnect(),
    };
  };
}

export function useNodeRedis(
  style: 'calls' | 'pipeline',
  options: { readonly useReplicas?: boolean } = {},
): ConnectClient {
  return async (name, ports) => {
    const rootNodes = ports.map((port) => ({ url: `redis://${HOST}:${port}` }));
    const cluster = createCluster({ ...options, rootNodes, defaults: { name } });
    await cluster.on('error', () => undefined).connect();
    const call = (write: Write) => cluster.sendCommand(write[1], false, write);
    const sendGroup = (group: Write[]) => {
      const batch = cluster.multi();
      for (const write of group) batch.addCommand(write[1], false, write);
      return batch.execAsPipeline();
    };
    return {
      send: (groups) =>
        collectErrors(style === 'calls' ? groups.flat().map(call) : groups.map(sendGroup)),
      close: () => cluster.destroy(),
    };
  };
}

/** Needs `node scripts/install-libraries.js glide`. */
export function useGlide(
  style: 'calls' | 'batch' | 'multi',
  readFrom: 'primary' | 'preferReplica',
): ConnectClient {
  return async (clientName, ports) => {
    const glide = createRequire(GLIDE_PACKAGE)('@valkey/valkey-glide');
    glide.Logger.init('off');
    const client = await glide.GlideClusterClient.createClient({
      addresses: ports.map((port) => ({ host: HOST, port })),
      clientName,
      readFrom,
      // The default timeouts are too short for a busy machine.
      requestTimeout: 30_000,
      advancedConfiguration: { connectionTimeout: 30_000 },
    });
    const sendBatch = (writes: Write[]) => {
      const batch = new glide.ClusterBatch(style === 'multi');
      for (const write of writes) batch.customCommand(write);
      return client.exec(batch, true);
    };
    return {
      send(groups) {
        const writes = groups.flat();
        if (style === 'calls')
          return collectErrors(writes.map((each) => client.customCommand(each)));
        return collectErrors((style === 'multi' ? groups : [writes]).map(sendBatch));
      },
      close: () => client.close(),
    };
  };
}

export function useRedisPy(reads: 'primaries' | 'replicas'): ConnectClient {
  return async (name, ports) => {
    const args = [PYTHON_WRITER, name, reads, ...ports.map(String)];
    // redis-py logs a stack trace for each redirect.
    const child = spawn(toolPath('redis-py'), args, { stdio: ['pipe', 'pipe', 'ignore'] });
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return {
      async send(groups) {
        child.stdin.write(`${JSON.stringify(groups.flat())}\n`);
        return JSON.parse((await lines.next()).value as string) as string[];
      },
      close: () => child.kill(),
    };
  };
}
