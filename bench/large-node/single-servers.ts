// The systems of the benchmark: one server each, which can be filled quickly and restarted.

import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import {
  addressOf,
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import type { Options } from '../cluster/options.ts';
import { System } from '../cluster/systems.ts';
import { command, expectOk } from '../load/request.ts';
import { findKvrocks, INSTALL_KVROCKS, type RivalProgram, RivalServer } from '../rival-server.ts';
import { UsageError } from '../usage-error.ts';
import { writeAll } from '../workloads/records.ts';
import { fillNodeDirectory } from './node-directory.ts';
import type { StoredRecords } from './stored-records.ts';

export abstract class SingleServer extends System {
  readonly waitsForReplica = false;

  /** Stores the records, and leaves the server shut down. */
  abstract fill(records: StoredRecords, onProgress: (written: number) => void): Promise<void>;
  /** Resolves when the server is ready. */
  abstract start(): Promise<void>;
  /** Ends the process, and keeps its data. */
  abstract shutDown(): Promise<void>;
}

/** Validates --systems, and returns a function for each system that creates it without data. */
export function serverCreators(options: Options): (() => Promise<SingleServer>)[] {
  return options.subset('systems', ['1', 'kvrocks']).map((name) => {
    if (name === '1') return () => SingleNode.create(options.text('memory'));
    const program = findKvrocks(options.bytes('memory') / 2);
    if (program !== undefined) return () => SingleKvrocks.create(program);
    const alternative = 'Or measure only Kvorum with --systems 1.';
    throw new UsageError(`Kvrocks was not found. ${INSTALL_KVROCKS} ${alternative}`);
  });
}

export class SingleNode extends SingleServer {
  readonly name = 'Kvorum';
  override readonly hasJit = true;
  readonly servers: readonly RunningNode[];
  readonly ports: readonly number[];
  readonly cluster: RunningCluster;

  static async create(memory: string): Promise<SingleNode> {
    return new SingleNode(await startCluster({ nodes: 1, flags: ['--memory', memory] }));
  }

  private constructor(cluster: RunningCluster) {
    super();
    this.cluster = cluster;
    this.servers = cluster.nodes;
    this.ports = cluster.nodes.map(({ port }) => port);
  }

  async fill(records: StoredRecords, onProgress: (written: number) => void): Promise<void> {
    await this.shutDown();
    await fillNodeDirectory((this.servers[0] as RunningNode).directory, records, onProgress);
    await this.start();
    const count = await this.send(['DBSIZE']);
    if (count !== records.count) throw new Error(`the node has ${count} of ${records.count} keys`);
    await this.shutDown();
  }

  start(): Promise<void> {
    return this.cluster.restart(0);
  }

  shutDown(): Promise<void> {
    return this.cluster.kill(0, 'SIGTERM');
  }

  stop(): Promise<void> {
    return this.cluster.stop();
  }
}

const REPLY_MS_MAX = 120_000;
const BYTES_PER_MSET = 256 * 1024;
/** A clean shutdown flushes the memtables, so the load needs no log. */
const LOADING_FLAGS = ['--rocksdb.write_options.disable_wal', 'yes'];

export class SingleKvrocks extends SingleServer {
  readonly name: string;
  readonly servers: RivalServer[];
  readonly ports: readonly number[];
  readonly #server: RivalServer;
  readonly #program: RivalProgram;

  static async create(program: RivalProgram): Promise<SingleKvrocks> {
    return new SingleKvrocks(program, await RivalServer.create(program, []));
  }

  private constructor(program: RivalProgram, server: RivalServer) {
    super();
    this.name = program.name;
    this.servers = [server];
    this.ports = [server.port];
    this.#server = server;
    this.#program = program;
  }

  /** The keys arrive in order, so RocksDB moves its tables down without rewriting them. */
  async fill(records: StoredRecords, onProgress: (written: number) => void): Promise<void> {
    await this.#server.start(LOADING_FLAGS);
    const keysPerCommand = Math.ceil(BYTES_PER_MSET / records.valueBytes);
    const write = (index: number) => {
      const end = Math.min(records.count, (index + 1) * keysPerCommand);
      const words: string[] = [];
      for (let id = index * keysPerCommand; id < end; id++) {
        words.push(records.keyOf(id), records.loadedValueOf(id));
      }
      onProgress(end);
      return { text: command('MSET', ...words), isWrite: true, verify: expectOk };
    };
    const count = Math.ceil(records.count / keysPerCommand);
    await writeAll(this, { count, write, connections: 1, pipeline: 4 });
    await this.#server.kill('SIGTERM');
  }

  start(): Promise<void> {
    return this.#server.start(this.#program.syncFlags);
  }

  /** Starts an empty replica of the server, and connects to it. */
  async startReplica(): Promise<RespConnection> {
    const primary = ['--replicaof', `127.0.0.1 ${this.#server.port}`];
    const replica = await RivalServer.create(this.#program, primary);
    this.servers.push(replica);
    await replica.start(this.#program.syncFlags);
    return await RespConnection.open(addressOf(replica.port), { timeoutMs: REPLY_MS_MAX });
  }

  /**
   * Kvrocks may hang if it gets SIGTERM right after its start. After SIGKILL, only its next start
   * replays the log, and a median leaves that start out.
   */
  shutDown(): Promise<void> {
    return this.#server.kill();
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.remove()));
  }
}
