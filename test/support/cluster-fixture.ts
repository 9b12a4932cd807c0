// Starts clusters of real node processes for tests. Each node runs `kvorum start` on free loopback
// ports, with its own data directory under one temporary directory.
//
//   test('…', async (t) => {
//     const cluster = await startCluster({ nodes: 3, owner: t });   // ready when it resolves
//     const redis = await cluster.connect(0);
//     await cluster.kill(1);                             // SIGKILL by default
//     await cluster.restart(1);
//   });                                                  // stops the cluster, even after a failure
//
// The fixture only kills processes that it started, by pid. The nodes also exit when this process
// exits for any reason: through the IPC channel, or at the latest in the exit handler.

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ALLOCATOR_SETTINGS, HEAP_FLAGS } from '../../bin/start-settings.js';
import { type Address, joinAddress } from '../../src/base/ids.ts';
import type { ClusterStatus } from '../../src/cluster/node/status.ts';
import { type ConnectionOptions, RespConnection } from '../../src/tools/client/resp-connection.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../src/tools/config/member-list.ts';
import { PORT_STEP } from '../../src/tools/config/process-count.ts';
import { freePorts } from './free-ports.ts';
import { watchChildProcesses } from './internal-errors/internal-errors.ts';
import { until } from './until.ts';

/** `npm test` builds the program first, which halves the startup time of each node. */
export const PROGRAM =
  process.env.TESTED_PROGRAM ??
  fileURLToPath(new URL('../../src/tools/cli/kvorum.ts', import.meta.url));
/** The Node.js that runs the program. */
const NODE = process.env.TESTED_NODE ?? process.execPath;
export const READY_MS_MAX = 120_000;
/**
 * This timeout is longer than any request may take, so that the node times out before the client
 * does.
 */
const REPLY_MS_MAX = 60_000;
const LOG_LINES_SHOWN = 20;
const CRASH_LINES_SHOWN = 200;

export interface ClusterOptions extends NodeFlags {
  readonly nodes: number;
  /** Network and directory of each node. Defaults to this machine's loopback address. */
  readonly sites?: readonly NodeSite[];
  /** Reserves the ports for up to this many processes of each node, including nodes that join. */
  readonly processesMax?: number;
  /** The data center of each node. By default, all nodes are in one data center. */
  readonly dataCenters?: readonly string[];
  /** Text that is added to the configuration file, such as keyspaces. */
  readonly configuration?: string;
  /** The program of nodes that join, if it differs from `program`. */
  readonly joiningProgram?: string;
  /** The test after which the cluster is stopped. If omitted, the caller must call stop(). */
  readonly owner?: TestContext;
  /** Called when the nodes have their ports, before any node starts. */
  beforeStart?(nodes: readonly RunningNode[]): Promise<void>;
}

interface NodeFlags {
  /**
   * Path of the program, for clusters of another release. Defaults to the program in this checkout.
   */
  readonly program?: string;
  /** Additional flags of `kvorum start` for every node. */
  readonly flags?: readonly string[];
  /** Flags of Node.js for every node, such as `--max-old-space-size=64`. */
  readonly runtimeFlags?: readonly string[];
  /** Environment variables of the nodes, in addition to those of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /**
   * Startup timeout of a node, in milliseconds. Defaults to two minutes, to allow for busy
   * machines.
   */
  readonly readyMsMax?: number;
}

/**
 * Where a node runs, if not on this machine's loopback address: see
 * test/support/network/network-lab.ts.
 */
export interface NodeSite {
  /** Address of the client and HTTP ports. */
  readonly host: string;
  /** Address of the peer port. */
  readonly peerHost: string;
  /** Address that the peer port binds, if a relay listens at `peerHost` (peer-relay.ts). */
  readonly peerBindHost?: string;
  /** Command prefix that runs a program at this site, such as `ip netns exec …`. */
  readonly launcher: readonly string[];
  /** Data directory. Defaults to a temporary directory. */
  readonly directory?: string;
}

export const LOOPBACK_SITE: NodeSite = { host: '127.0.0.1', peerHost: '127.0.0.1', launcher: [] };

export interface RunningCluster {
  readonly nodes: readonly RunningNode[];
  /** Parent of the data directories. stop() removes it. */
  readonly directory: string;
  /** Sends a signal to a node and resolves when its process has exited. */
  kill(index: number, signal?: NodeJS.Signals): Promise<void>;
  /** Restarts a stopped node with its previous ports and data. Resolves when the node is ready. */
  restart(index: number): Promise<void>;
  /**
   * Starts a new node that joins through the node at `seedIndex` (default: the first), and appends
   * it to `nodes`. Resolves when the node is ready. Its slots migrate afterwards.
   */
  join(seedIndex?: number, ...flags: readonly string[]): Promise<RunningNode>;
  /** Opens a connection to the Redis port of a node. */
  connect(index: number, options?: ConnectionOptions): Promise<RespConnection>;
  /** Kills the members and any other node with data in `directory`, and removes the data. */
  stop(): Promise<void>;
}

/** The addresses at which clients reach a node, or a load balancer in front of nodes. */
export type Endpoint = Pick<
  RunningNode,
  'address' | 'port' | 'url' | 'httpPort' | 'httpUrl' | 'tls'
>;

export function connectTo(
  { address, tls }: Endpoint,
  options: ConnectionOptions = {},
): Promise<RespConnection> {
  return RespConnection.open(address, { tls, timeoutMs: REPLY_MS_MAX, ...options });
}

// Scripts, and test files that are run directly, do not load test-process.ts.
watchChildProcesses();

const runningNodes = new Set<RunningNode>();
const runningProcesses = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of runningProcesses) child.kill('SIGKILL');
});

export class RunningNode {
  readonly name: string;
  readonly port: number;
  readonly httpPort: number;
  readonly peerPort: number;
  readonly directory: string;
  readonly site: NodeSite;
  /** The program that start() runs. Upgrade tests change it. */
  program: string;
  /** Environment variables for start(). Tests may change them between restarts. */
  env: Readonly<Record<string, string>>;
  /** TLS options for this fixture's clients, or undefined for plaintext. */
  tls: ConnectionOptions['tls'];
  readonly #flags: readonly string[];
  readonly #runtimeFlags: readonly string[];
  readonly #readyMsMax: number;
  #process: ChildProcess | undefined;
  /** Whether the fixture is stopping the process on purpose. */
  #isStopping = false;
  #log = '';

  constructor(
    name: string,
    port: number,
    directory: string,
    options: NodeFlags,
    site = LOOPBACK_SITE,
  ) {
    this.name = name;
    this.site = site;
    this.program = options.program ?? PROGRAM;
    this.port = port;
    this.httpPort = port + HTTP_OFFSET;
    this.peerPort = port + PEER_OFFSET;
    this.directory = site.directory ?? join(directory, name);
    const { peerBindHost } = site;
    const bind = peerBindHost ? ['--peer', joinAddress(peerBindHost, this.peerPort)] : [];
    this.#flags = ['--node-id', name, '--data', this.directory, ...bind, ...(options.flags ?? [])];
    this.#runtimeFlags = options.runtimeFlags ?? [];
    this.env = options.env ?? {};
    this.#readyMsMax = options.readyMsMax ?? READY_MS_MAX;
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /** The node's log output since its last start. */
  get log(): string {
    return this.#log;
  }

  get httpUrl(): string {
    return `http${this.tls ? 's' : ''}://${this.site.host}:${this.httpPort}`;
  }

  get url(): string {
    return `redis${this.tls ? 's' : ''}://${this.address}`;
  }

  /** Address for Redis clients. */
  get address(): Address {
    return joinAddress(this.site.host, this.port);
  }

  /** Opens a connection to the node's Redis port. */
  connect(connectionOptions: ConnectionOptions = {}): Promise<RespConnection> {
    return connectTo(this, connectionOptions);
  }

  /** Starts the process and resolves when it reports that it is ready. */
  async start(): Promise<void> {
    const program = [NODE, ...HEAP_FLAGS, ...this.#runtimeFlags, this.program];
    const start = ['start', ...this.#flags, '--stop-with-parent'];
    const [command = '', ...args] = [...this.site.launcher, ...program, ...start];
    const child = spawn(command, args, {
      env: { ...ALLOCATOR_SETTINGS, ...cleanEnvironment(), ...this.env },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.#process = child;
    this.#isStopping = false;
    this.#log = '';
    runningProcesses.add(child);
    runningNodes.add(this);
    child.once('close', () => {
      runningProcesses.delete(child);
      if (this.#process === child) runningNodes.delete(this);
    });
    child.stderr?.setEncoding('utf8').on('data', (chunk: string) => {
      this.#log += chunk;
    });
    const late = AbortSignal.timeout(this.#readyMsMax);
    const ready = once(child.stdout as NodeJS.ReadableStream, 'data', { signal: late });
    const ended = once(child, 'close', { signal: late }).then(([code, signal]) => {
      throw new Error(`${this.name} ended (${code ?? signal})`);
    });
    // Ignores the rejection if the node became ready first.
    ended.catch(() => undefined);
    try {
      await Promise.race([ready, ended]);
    } catch (cause) {
      throw new Error(
        `${this.name} did not become ready; its last log lines:\n${this.#lastLines}`,
        {
          cause,
        },
      );
    }
    child.once('close', (code, signal) => {
      if (this.#isStopping) return;
      const lines = signal === null ? this.#lastLines : this.#linesOfCrash;
      console.error(`${this.name} exited unexpectedly (${code ?? signal}):\n${lines}`);
    });
  }

  get #lastLines(): string {
    return this.#log.trimEnd().split('\n').slice(-LOG_LINES_SHOWN).join('\n');
  }

  /** V8 names the cause and the stack of a crash at the beginning of a long report. */
  get #linesOfCrash(): string {
    const lines = this.#log.trimEnd().split('\n');
    const reportStart = lines.findLastIndex((line) => line.startsWith('{"level"')) + 1;
    const first = Math.max(0, reportStart - LOG_LINES_SHOWN);
    return lines.slice(first, reportStart + CRASH_LINES_SHOWN).join('\n');
  }

  /** Resolves when this node considers `count` members alive, including itself. */
  async sees(count: number): Promise<void> {
    await until(`${this.name} sees ${count} nodes`, async () => {
      const { members } = (await (
        await fetch(`${this.httpUrl}/v1/status`)
      ).json()) as ClusterStatus;
      return members.filter(({ isAlive }) => isAlive).length === count;
    });
  }

  /** Resolves when this node knows of no member that is rebuilding, so any member may fail. */
  async untilRebuilt(): Promise<void> {
    await until(`${this.name} sees no rebuilding node`, async () => {
      const response = await fetch(`${this.httpUrl}/v1/status`);
      const { members } = (await response.json()) as ClusterStatus;
      return members.every(({ health }) => !health.load.isRebuilding);
    });
  }

  /** The exit code of the last run; null while the node runs, or if a signal has ended it. */
  get exitCode(): number | null {
    return this.#process?.exitCode ?? null;
  }

  async kill(signal: NodeJS.Signals): Promise<void> {
    const child = this.#process;
    if (child === undefined || !runningProcesses.has(child)) return;
    const closed = once(child, 'close');
    this.#isStopping = true;
    child.kill(signal);
    await closed;
  }
}

/** Starts a cluster and resolves when every node is ready. */
export async function startCluster(options: ClusterOptions): Promise<RunningCluster> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-cluster-'));
  const { processesMax } = options;
  const first = await freePorts(processesMax ? PORT_STEP * (processesMax + 1) : options.nodes);
  const config = join(directory, 'kvorum.toml');
  const exposure = options.sites === undefined ? [] : ['--insecure-no-auth'];
  const flags = ['--config', config, ...exposure, ...(options.flags ?? [])];
  const nodes = Array.from({ length: options.nodes }, (_, i) => {
    const site = options.sites?.[i];
    return new RunningNode(`n${i + 1}`, first + i, directory, { ...options, flags }, site);
  });
  const { configuration = '', dataCenters } = options;
  const tables = nodes.map((each, index) => memberTable(each, dataCenters?.[index]));
  await writeFile(config, [...tables, configuration].join('\n'));
  const node = (index: number) => nodes[index] as RunningNode;
  const cluster: RunningCluster = {
    nodes,
    directory,
    kill: (index, signal = 'SIGKILL') => node(index).kill(signal),
    restart: (index) => node(index).start(),
    async join(seedIndex = 0, ...more) {
      const port = processesMax ? first + nodes.length : await freePorts(1);
      const where = ['--listen', addressOf(port), '--join', node(seedIndex).address];
      const newcomer = new RunningNode(`n${nodes.length + 1}`, port, directory, {
        ...options,
        program: options.joiningProgram ?? options.program ?? PROGRAM,
        flags: [...flags, ...where, ...more],
      });
      newcomer.tls = node(seedIndex).tls;
      nodes.push(newcomer);
      await newcomer.start();
      return newcomer;
    },
    connect: (index, connectionOptions) => node(index).connect(connectionOptions),
    async stop() {
      // A node that still writes makes the removal fail, and node:test then skips the later hooks.
      const writers = [...runningNodes].filter((each) =>
        each.directory.startsWith(directory + sep),
      );
      await Promise.all([...new Set([...nodes, ...writers])].map((each) => each.kill('SIGKILL')));
      await rm(directory, { recursive: true, force: true });
    },
  };
  options.owner?.after(() => cluster.stop());
  try {
    await options.beforeStart?.(nodes);
    await Promise.all(nodes.map((each) => each.start()));
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return cluster;
}

function memberTable(node: RunningNode, dc = 'dc1'): string {
  const { name, address, httpPort, peerPort, site } = node;
  const http = joinAddress(site.host, httpPort);
  const peer = joinAddress(site.peerHost, peerPort);
  const settings = { name, listen: address, http, peer, dc };
  const lines = Object.entries(settings).map(([setting, value]) => `${setting} = "${value}"\n`);
  return `[[members]]\n${lines.join('')}`;
}

export interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface CommandInput {
  /** Path of the program of another release. */
  readonly program?: string;
  readonly stdin?: string | Buffer;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Called whenever the command has written to standard error. */
  readonly onStderr?: () => void;
  /** The time limit; a minute by default. */
  readonly timeoutMs?: number;
}

/** Runs `kvorum …args` to completion. At the time limit it is killed, and `code` is null. */
export async function runKvorum(
  args: readonly string[],
  { stdin = '', env = {}, cwd, onStderr, program = PROGRAM, timeoutMs = 60_000 }: CommandInput = {},
): Promise<CommandResult> {
  // The built program does not pass through bin/kvorum.js, which adds these flags.
  const flags = args[0] === 'start' ? HEAP_FLAGS : [];
  const child = spawn(NODE, [...flags, program, ...args], {
    env: { ...cleanEnvironment(), ...env },
    cwd,
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  });
  runningProcesses.add(child);
  // Ignore write errors, because the process may exit before it has read all input.
  child.stdin.on('error', () => undefined);
  child.stdin.end(stdin);
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    stderr += chunk;
    onStderr?.();
  });
  const stdout = await text(child.stdout);
  const [code] = await closed;
  runningProcesses.delete(child);
  return { code, stdout, stderr };
}

export function addressOf(port: number): Address {
  return joinAddress('127.0.0.1', port);
}

/**
 * Returns the environment without the user's own settings for Kvorum, AWS and proxies. The AWS SDK
 * must not ask the machine's metadata service.
 */
export function cleanEnvironment(): NodeJS.ProcessEnv {
  const isSetting = (name: string) => /^(KVORUM_|AWS_|(https?|no)_proxy$)/i.test(name);
  const entries = Object.entries(process.env).filter(([name]) => !isSetting(name));
  return { ...Object.fromEntries(entries), NO_COLOR: '1', AWS_EC2_METADATA_DISABLED: 'true' };
}
