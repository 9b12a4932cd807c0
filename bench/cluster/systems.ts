// The systems that the cluster benchmarks measure: Kvorum clusters, and Valkey and Kvrocks in a
// configuration of comparable durability.

import { existsSync } from 'node:fs';
import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import {
  addressOf,
  type ClusterOptions,
  type RunningCluster,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { processMemory } from '../../test/support/process-memory.ts';
import { type DiskUsage, measureDisk } from '../disk-usage.ts';
import type { Endpoint } from '../load/load-connection.ts';
import { compilerMs, processorMs } from '../load/processor-time.ts';
import {
  findKvrocks,
  findValkey,
  INSTALL_KVROCKS,
  INSTALL_VALKEY,
  type RivalProgram,
  RivalServer,
} from '../rival-server.ts';
import { UsageError } from '../usage-error.ts';
import type { Options } from './options.ts';

export interface Server {
  readonly pid: number | undefined;
  readonly directory: string;
}

/** The name of a cluster states its size only if it has another size. */
const USUAL_NODES = 3;
const RIVAL_REPLICAS = 2;
const TIMEOUT_MS = 60_000;

export abstract class System implements Endpoint {
  abstract readonly name: string;
  abstract readonly ports: readonly number[];
  abstract readonly waitsForReplica: boolean;
  /** The running server processes. */
  abstract readonly servers: readonly Server[];

  /** Whether a JIT compiler makes the servers faster during their first seconds. */
  readonly hasJit: boolean = false;

  abstract stop(): Promise<void>;

  /** Returns the CPU time of all servers since they started. */
  cpuMs(): number {
    return processorMs(this.servers.map(({ pid }) => pid as number));
  }

  /** Returns the part of cpuMs() that the JIT compilers have used. */
  compilerMs(): number {
    return compilerMs(this.servers.map(({ pid }) => pid as number));
  }

  /** Returns the highest resident memory that any one server has reached. */
  peakResidentBytes(): number {
    return Math.max(...this.servers.map(({ pid }) => processMemory(pid)?.peakBytes ?? Number.NaN));
  }

  /** Returns the highest resident memory that any one server has at present. */
  residentBytes(): number {
    const sizes = this.servers.map(({ pid }) => processMemory(pid)?.residentBytes ?? Number.NaN);
    return Math.max(...sizes);
  }

  /** Returns the highest disk usage among the servers. */
  async diskUsage(): Promise<DiskUsage> {
    const usages = await Promise.all(this.servers.map(({ directory }) => measureDisk(directory)));
    return usages.reduce((most, each) => (each.totalBytes > most.totalBytes ? each : most));
  }

  /** Sends commands to the first server on a new connection, and returns the last reply. */
  async send(...commands: readonly (readonly (string | number)[])[]): Promise<RespValue> {
    const address = addressOf(this.ports[0] as number);
    const connection = await RespConnection.open(address, { timeoutMs: 2 * TIMEOUT_MS });
    try {
      return (await Promise.all(commands.map((words) => connection.send(...words)))).at(-1) ?? null;
    } finally {
      await connection.close();
    }
  }
}

export class KvorumSystem extends System {
  readonly name: string;
  readonly waitsForReplica = false;
  override readonly hasJit = true;
  readonly #cluster: RunningCluster;
  readonly #connectsToAll: boolean;
  #liveCount: number;

  static async start(setup: ClusterOptions, options: Options): Promise<KvorumSystem> {
    const { nodes } = setup;
    const connectTo = options.text('connect-to');
    if (!['all', 'one'].includes(connectTo)) throw options.invalid('connect-to', 'all or one');
    const memory = options.text('memory');
    const flags = memory === 'default' ? [] : ['--memory', memory];
    const cluster = await startCluster({ ...setup, flags });
    try {
      await Promise.all(cluster.nodes.map((node) => node.sees(nodes)));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return new KvorumSystem(cluster, connectTo === 'all', setup.program !== undefined);
  }

  private constructor(cluster: RunningCluster, connectsToAll: boolean, isOtherBuild: boolean) {
    super();
    this.#cluster = cluster;
    this.#connectsToAll = connectsToAll;
    this.#liveCount = cluster.nodes.length;
    const count = this.#liveCount;
    const build = isOtherBuild ? 'other build' : 'Kvorum';
    this.name = count === USUAL_NODES ? build : `${build}, ${count} node${count === 1 ? '' : 's'}`;
  }

  get servers(): RunningCluster['nodes'] {
    return this.#cluster.nodes.slice(0, this.#liveCount);
  }

  get ports(): number[] {
    return this.servers.slice(0, this.#connectsToAll ? undefined : 1).map(({ port }) => port);
  }

  /** Returns how often any node has marked another node as down. */
  async countDowns(): Promise<number> {
    let downs = 0;
    for (const node of this.servers) {
      const metrics = await (await fetch(`${node.httpUrl}/metrics`)).text();
      downs += Number(/^kvorum_member_downs_total\S* (\d+)/m.exec(metrics)?.[1]);
    }
    return downs;
  }

  /** Stops a node in order, and resolves when it is ready again. */
  async restartNode(index: number): Promise<void> {
    await this.#cluster.kill(index, 'SIGTERM');
    await this.#cluster.restart(index);
  }

  /** Stops all nodes in order, and starts them together. */
  async restartAll(): Promise<void> {
    await Promise.all(this.servers.map((_, index) => this.#cluster.kill(index, 'SIGTERM')));
    await Promise.all(this.servers.map((_, index) => this.#cluster.restart(index)));
  }

  /** Sends SIGKILL to the last node, and resolves when the other nodes have marked it as down. */
  async killNode(): Promise<void> {
    await this.#cluster.kill(--this.#liveCount);
    await Promise.all(this.servers.map((node) => node.sees(this.#liveCount)));
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }
}

export class RivalSystem extends System {
  readonly name: string;
  readonly waitsForReplica: boolean;
  /** The server processes, with the primary first. */
  readonly servers: RivalServer[] = [];

  static async start(program: RivalProgram): Promise<RivalSystem> {
    const system = new RivalSystem(program);
    try {
      await system.#add(program, []);
      for (let count = 0; count < RIVAL_REPLICAS; count++) {
        await system.#add(program, ['--replicaof', `127.0.0.1 ${system.ports[0]}`]);
      }
      const ready = await system.send(['SET', 'ready', 1], ['WAIT', RIVAL_REPLICAS, TIMEOUT_MS]);
      if (ready !== RIVAL_REPLICAS)
        throw new Error(`only ${ready} replicas of ${program.name} are in sync`);
    } catch (error) {
      await system.stop();
      throw error;
    }
    return system;
  }

  private constructor({ name, waitsForReplica }: RivalProgram) {
    super();
    this.name = name;
    this.waitsForReplica = waitsForReplica;
  }

  get ports(): number[] {
    return this.servers.slice(0, 1).map(({ port }) => port);
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.remove()));
  }

  async #add(program: RivalProgram, flags: readonly string[]): Promise<void> {
    const server = await RivalServer.create(program, [...program.syncFlags, ...flags]);
    this.servers.push(server);
    await server.start();
  }
}

/** Validates --systems, and returns a function for each system that starts it. */
export function systemStarters(options: Options): (() => Promise<System>)[] {
  return [...new Set(options.text('systems').split(','))].map((text) => {
    if (/\.[jt]s$/.test(text)) return otherBuildStarter(text, options);
    const name = text.toLowerCase();
    if (/^[1-9]\d?$/.test(name)) return () => KvorumSystem.start({ nodes: Number(name) }, options);
    if (name === 'kvrocks') return kvrocksStarter(options);
    if (name !== 'valkey' || !options.declares('valkey')) {
      throw options.invalid('systems', `a list such as ${options.defaultOf('systems')}`);
    }
    const program = requireValkey(options);
    return () => RivalSystem.start(program);
  });
}

/** Returns the program that --valkey names. */
export function requireValkey(options: Options): RivalProgram {
  const path = options.text('valkey');
  const program = findValkey(path === 'auto' ? undefined : path);
  if (program !== undefined) return program;
  const alternatives = 'Or pass --valkey PATH, or measure only Kvorum with --systems 3.';
  throw new UsageError(`Valkey 9 was not found. ${INSTALL_VALKEY} ${alternatives}`);
}

function otherBuildStarter(program: string, options: Options): () => Promise<System> {
  if (!existsSync(program))
    throw new UsageError(`--systems names "${program}", which does not exist`);
  return () => KvorumSystem.start({ nodes: USUAL_NODES, program }, options);
}

/** Half of --memory is the block cache of Kvrocks, whose write buffers are additional. */
function kvrocksStarter(options: Options): () => Promise<System> {
  const program = findKvrocks(options.bytes('memory') / 2);
  if (program !== undefined) return () => RivalSystem.start(program);
  const alternative = 'Or measure only Kvorum with --systems 3.';
  throw new UsageError(`Kvrocks was not found. ${INSTALL_KVROCKS} ${alternative}`);
}
