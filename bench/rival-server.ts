// Finds Valkey and Kvrocks, and runs them on a free loopback port with a temporary data directory.

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../test/support/free-ports.ts';
import { isAvailable, toolPath } from '../test/support/tools.ts';
import { UsageError } from './usage-error.ts';

export interface RivalProgram {
  readonly path: string;
  /**
   * Name and version, such as `Valkey 9.0.1`, or `Redis 8.2.0` if the path leads to redis-server.
   */
  readonly name: string;
  /** The flags of every run of the program. */
  readonly flags: readonly string[];
  /** The flags with which a server syncs every write before it acknowledges the write. */
  readonly syncFlags: readonly string[];
  /** Whether clients send WAIT after their writes. */
  readonly waitsForReplica: boolean;
}

export const INSTALL_VALKEY =
  'Install Valkey 9 (`bash .ci/install`, or the conda-forge package valkey-server) and put ' +
  'valkey-server on PATH or its path into TEST_TOOL_VALKEY9.';

/** Finds the Valkey program. Without `path`, returns undefined if Valkey 9 is not installed. */
export function findValkey(path?: string): RivalProgram | undefined {
  if (path === undefined)
    return isAvailable('valkey9') ? findValkey(toolPath('valkey9')) : undefined;
  const { stdout } = spawnSync(path, ['--version'], { encoding: 'utf8' });
  const match = /^(\w+) server v=(\S+)/.exec(stdout ?? '');
  if (match === null) throw new UsageError(`${path} is not valkey-server. ${INSTALL_VALKEY}`);
  return {
    path,
    name: `${match[1]} ${match[2]}`,
    flags: ['--save', '', '--repl-diskless-sync-delay', '0'],
    syncFlags: ['--appendonly', 'yes', '--appendfsync', 'always'],
    waitsForReplica: true,
  };
}

export const INSTALL_KVROCKS =
  'Install Kvrocks (`bash .ci/install`, or the conda-forge package kvrocks) and put kvrocks on ' +
  'PATH or its path into TEST_TOOL_KVROCKS.';

/**
 * A worker thread of Kvrocks blocks while it syncs a write, so one sync covers at most one write of
 * each worker. With the default of 8 workers, the latency of the disk would limit its rate. With
 * this number, most of the benchmarks' 50 connections have a worker of their own.
 */
const KVROCKS_WORKERS = 128;

/** Finds Kvrocks, and gives it a block cache of `cacheBytes`; undefined if it is missing. */
export function findKvrocks(cacheBytes: number): RivalProgram | undefined {
  if (!isAvailable('kvrocks')) return undefined;
  const path = toolPath('kvrocks');
  const { stdout } = spawnSync(path, ['--version'], { encoding: 'utf8' });
  const settings = {
    'log-dir': 'stdout',
    workers: KVROCKS_WORKERS,
    'rocksdb.block_cache_size': Math.ceil(cacheBytes / 2 ** 20),
  };
  return {
    path,
    name: `Kvrocks ${/version (\S+)/.exec(stdout)?.[1]}`,
    flags: Object.entries(settings).flatMap(([name, value]) => [`--${name}`, `${value}`]),
    // A replica syncs all writes that it has received together, as a Kvorum node does.
    syncFlags: ['--rocksdb.write_options.sync', 'yes', '--replication-group-sync', 'yes'],
    // Under load, Kvrocks 2.14 sometimes never answers a WAIT.
    waitsForReplica: false,
  };
}

/** The log line of a server, or of a Sentinel, that has opened its port. */
const READY = /Ready to accept connections|\+monitor /;

const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const server of running) server.kill('SIGKILL');
});

export class RivalServer {
  readonly port: number;
  readonly directory: string;
  readonly #command: readonly string[];
  #process: ChildProcess | undefined;

  /** Creates a server without starting it. */
  static async create(program: RivalProgram, flags: readonly string[]): Promise<RivalServer> {
    const directory = await mkdtemp(join(tmpdir(), 'rival-bench-'));
    const command = [program.path, ...program.flags, ...flags];
    return new RivalServer(await freePorts(1), directory, command);
  }

  /** Creates a Sentinel of Valkey with the given lines of configuration, without starting it. */
  static async createSentinel(
    program: RivalProgram,
    settings: readonly string[],
  ): Promise<RivalServer> {
    const directory = await mkdtemp(join(tmpdir(), 'rival-bench-'));
    const file = join(directory, 'sentinel.conf');
    await writeFile(file, `${settings.join('\n')}\n`);
    return new RivalServer(await freePorts(1), directory, [program.path, file, '--sentinel']);
  }

  private constructor(port: number, directory: string, command: readonly string[]) {
    this.port = port;
    this.directory = directory;
    this.#command = command;
  }

  get pid(): number {
    return this.#process?.pid as number;
  }

  /** Resolves when the server has loaded its data and accepts connections. */
  async start(moreFlags: readonly string[] = []): Promise<void> {
    const [path = '', ...flags] = [...this.#command, ...moreFlags];
    const location = ['--port', `${this.port}`, '--bind', '127.0.0.1', '--dir', this.directory];
    const server = spawn(path, [...flags, ...location], { stdio: ['ignore', 'pipe', 'inherit'] });
    this.#process = server;
    running.add(server);
    server.once('exit', () => running.delete(server));
    let log = '';
    for await (const chunk of server.stdout.iterator({ destroyOnReturn: false })) {
      log += chunk;
      if (READY.test(log)) break;
    }
    if (!READY.test(log)) throw new Error(`${path} did not start:\n${log}`);
    // The rest of the log is discarded. Kvrocks would complain about a closed pipe.
    server.stdout.resume();
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const server = this.#process;
    if (server === undefined || !running.has(server)) return;
    const exited = once(server, 'exit');
    server.kill(signal);
    await exited;
  }

  /** Stops the server and deletes its data. */
  async remove(): Promise<void> {
    await this.kill();
    await rm(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}
