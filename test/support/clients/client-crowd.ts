// Runs every kind of client with default settings. The clients set and get keys while a test
// changes the cluster, and no request may fail.

import { deepEqual } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Cluster } from 'ioredis';
import { createClient } from 'redis';
import { messageOf } from '../../../src/base/errors.ts';
import { connect } from '../../../src/tools/client/kvorum-client.ts';
import type { RunningCluster, RunningNode } from '../cluster-fixture.ts';
import { isAvailable, toolPath } from '../tools.ts';
import { CLIENT_KINDS } from './client-kinds.ts';
import { Pace } from './pace.ts';
import { PYTHON_CLIENT } from './redis-py.ts';

const LOOPS = 2;
const KEYS = 500;
const PAUSE_MS = 10;
/**
 * redis-py 4.3 fails to connect to a node that it did not know at startup, and reports this error
 * once.
 */
const PYTHON_FAULT = 'cannot pickle';

/**
 * Extends the node-redis maintenance timeout, because a restart on a busy machine takes longer than
 * the default of ten seconds.
 */
const MAINTENANCE_OPTIONS = {
  maintEndpointType: 'none',
  maintRelaxedCommandTimeout: 60_000,
} as const;

/** The methods that the load needs from a client. */
interface Client {
  readonly name: string;
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string | null>;
  close(): unknown;
}

interface Tally {
  requests: number;
  readonly failures: string[];
}

interface LoopOptions {
  readonly prefix: string;
  readonly tally: Tally;
  readonly signal: AbortSignal;
  readonly pace: Pace;
}

export class ClientCrowd {
  readonly pace = new Pace();
  /** Maps a client's name to its request count and failures. */
  readonly #tallies = new Map<string, Tally>();
  readonly #load = new AbortController();
  readonly #clients: readonly Client[];
  readonly #loops: readonly Promise<void>[];
  readonly #python: ReturnType<typeof startPython> | undefined;

  private constructor(cluster: RunningCluster, clients: readonly Client[]) {
    const { signal } = this.#load;
    this.#clients = clients;
    this.#loops = clients.flatMap((client) => {
      const tally: Tally = { requests: 0, failures: [] };
      this.#tallies.set(client.name, tally);
      const prefixes = Array.from({ length: LOOPS }, (_, loop) => `${client.name}:${loop}:`);
      return prefixes.map((prefix) =>
        setAndGet(client, { prefix, tally, signal, pace: this.pace }),
      );
    });
    this.#python = isAvailable('redis-py') ? startPython(cluster) : undefined;
  }

  /**
   * Connects all clients. Cluster clients are given all current nodes, and non-cluster clients the
   * first node.
   */
  static async start(cluster: RunningCluster): Promise<ClientCrowd> {
    return new ClientCrowd(cluster, await connectAll(cluster));
  }

  /** Number of failed requests. */
  get failed(): number {
    return [...this.#tallies.values()].reduce((sum, { failures }) => sum + failures.length, 0);
  }

  get requests(): number {
    return [...this.#tallies.values()].reduce((sum, { requests }) => sum + requests, 0);
  }

  /** Stops the load and closes the clients. Must be called only once. */
  async stop(): Promise<void> {
    this.#load.abort();
    if (this.#python !== undefined) this.#tallies.set('redis-py cluster', await this.#python.end());
    await this.pace.hurryUntil(Promise.all(this.#loops));
    for (const client of this.#clients) client.close();
  }

  /** Throws if any request has failed. */
  check(t: TestContext, during: string): void {
    const tallies = [...this.#tallies];
    const { requests } = this;
    const failures = tallies.flatMap(([name, tally]) => tally.failures.map((why) => [name, why]));
    for (const [name, { failures }] of tallies) {
      for (const why of new Set(failures)) t.diagnostic(`${name}: ${why}`);
    }
    t.diagnostic(`${during}, ${requests} requests, ${failures.length} failed`);
    deepEqual(failures, []);
  }
}

/**
 * Connects the cluster clients, and the non-cluster clients that queue commands while they are
 * disconnected.
 */
async function connectAll({ nodes }: RunningCluster): Promise<Client[]> {
  const kinds = CLIENT_KINDS.filter(({ name }) => name !== 'node-redis');
  const known = kinds.map(async (kind): Promise<Client> => {
    return { ...(await kind.connect(nodes, () => undefined)), name: kind.name };
  });
  const others = [kvorumClient(nodes), waitingNodeRedis(nodes[0] as RunningNode)];
  return Promise.all([...known, ...others, scriptClient(nodes)]);
}

async function kvorumClient(nodes: readonly RunningNode[]): Promise<Client> {
  const client = await connect({ nodes: nodes.map(({ address }) => address) });
  return {
    name: 'kvorum/client',
    set: (key, value) => client.put(key, value),
    get: async (key) => String((await client.get(key)).value),
    close: () => client.close(),
  };
}

/** Returns a client that writes through Lua scripts, as lock and rate-limit libraries do. */
function scriptClient(nodes: readonly RunningNode[]): Client {
  const cluster = new Cluster(nodes.map(({ port }) => ({ host: '127.0.0.1', port })));
  cluster.on('error', () => undefined);
  return {
    name: 'scripts',
    set: (key, value) => cluster.eval(`return redis.call('SET', KEYS[1], ARGV[1])`, 1, key, value),
    get: (key) => cluster.get(key),
    close: () => cluster.disconnect(),
  };
}

/** Returns a non-cluster node-redis client with the options from docs/guides/clients.md. */
async function waitingNodeRedis({ url }: RunningNode): Promise<Client> {
  const client = createClient({ url, ...MAINTENANCE_OPTIONS }).on('error', () => undefined);
  await client.connect();
  return {
    name: 'node-redis that waits',
    set: (key, value) => client.set(key, value),
    get: (key) => client.get(key),
    close: () => client.destroy(),
  };
}

async function setAndGet(
  client: Client,
  { prefix, tally, signal, pace }: LoopOptions,
): Promise<void> {
  for (let i = 0; !signal.aborted; i++) {
    const [key, value] = [`${prefix}${i % KEYS}`, String(i)];
    try {
      await client.set(key, value);
      const found = await client.get(key);
      if (found !== value) tally.failures.push(`${found}, not ${value}`);
    } catch (error) {
      tally.failures.push(messageOf(error));
    }
    tally.requests += 2;
    await Promise.all([pause(PAUSE_MS), pace.pause()]);
  }
}

function startPython({ nodes }: RunningCluster) {
  const ports = nodes.map(({ port }) => String(port));
  const child = spawn(toolPath('redis-py'), [PYTHON_CLIENT, 'load', ...ports]);
  // Discard standard error, because redis-py logs a stack trace for each lost connection.
  child.stderr.resume();
  const output = text(child.stdout);
  return {
    async end(): Promise<Tally> {
      child.stdin.end();
      const { requests, failures } = JSON.parse(await output) as Tally;
      return { requests, failures: failures.filter((why) => !why.includes(PYTHON_FAULT)) };
    },
  };
}
