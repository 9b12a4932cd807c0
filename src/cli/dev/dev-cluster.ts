// Runs the nodes of `kvorum dev`, each in its own process. Nodes can be added and removed at run
// time: a new node joins as it would on another machine, and a leaving node hands over its keys
// first. If a node exits by itself, the exit is reported and the other nodes continue.

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { queryOf, requestJson } from '../../admin/http-request.ts';
import { hasCode, KvorumError } from '../../base/errors.ts';
import type { ClusterId } from '../../base/ids.ts';
import { DEV_CLUSTER_NAME } from '../../config/member-list.ts';
import { readNodeConfig } from '../../config/node-config.ts';
import { addSettingFlags } from '../../config/node-setting.ts';
import { preloadSecretFiles } from '../../config/secret-files.ts';
import { onStopSignals } from '../../host/stop-signals.ts';
import type { ScaleReport, TopologyReport } from '../../node/store.ts';
import { EXIT, type ExitCode } from '../terminal/exit-code.ts';
import { printNote, styled } from '../terminal/output.ts';
import type { FoundNodes } from './dev-data.ts';
import {
  clusterFlag,
  type DevLayout,
  type DevNode,
  makeDirectories,
  numberOfNode,
} from './dev-layout.ts';
import { type ChildExit, NodeChild } from './node-child.ts';

/** A node that has not stopped after this time is killed. */
const STOP_TIMEOUT_MS = 10_000;
/** Timeout for a membership change. The voters have 10 seconds to decide. */
const MEMBERSHIP_CHANGE_TIMEOUT_MS = 15_000;
const POLL_MS = 500;
/** Interval between polls for the wanted number of nodes. */
const SCALE_POLL_MS = 1_000;
/** The warnings that a node may log only because the other nodes are still starting. */
const ABSENT_MEMBER_EVENTS = [
  'started without news of the cluster',
  'not joined yet',
  'node suspect',
  'node down',
  'node slow',
  'not compared',
  'topology not changed',
  'serving while members are missing',
  'serving without a quorum for every slot',
  'serving before all copies are compared',
];

export interface DevOptions {
  readonly isVerbose: boolean;
  /** The values of the flags that every node gets, by the name of the flag. */
  readonly flags: Readonly<Record<string, string | undefined>>;
  /** The value of KVORUM_PASSWORD for the nodes. */
  readonly password: string | undefined;
}

interface StartListener {
  /** Called when every node has a process. Nodes that join start after the others are ready. */
  onStarted(): void;
  onReady(): void;
}

interface NodeProcess {
  readonly node: DevNode;
  readonly child: NodeChild;
}

export class DevCluster {
  readonly #layout: DevLayout;
  readonly #options: DevOptions;
  /** Maps node names to their processes, including processes that have exited by themselves. */
  readonly #started = new Map<string, NodeProcess>();
  readonly #allEnded = Promise.withResolvers<void>();
  /** Until the nodes are ready, their warnings about absent members are not shown. */
  #isReady = false;
  #isStopping = false;

  /** Starts the initial nodes. */
  constructor(layout: DevLayout, found: FoundNodes, options: DevOptions) {
    this.#layout = layout;
    this.#options = options;
    for (const node of found.nodes) this.#start(node, membershipFlags(found, node));
  }

  /** Returns the process id of a node; undefined if the node has not been started yet. */
  pidOf(name: string): number | undefined {
    return this.#started.get(name)?.child.pid;
  }

  /**
   * Runs `count` nodes; surplus nodes leave after `onReady`. Resolves with the exit code when all
   * nodes have exited.
   */
  async run(count: number, listener: StartListener): Promise<ExitCode> {
    warnOfIgnoredConfig(this.#options);
    const unhook = this.#stopOnSignals();
    this.#begin(count, listener).catch((error) => {
      if (this.#isStopping) return;
      printNote(`${styled(['red', 'bold'], 'error', process.stderr)} ${error.message}`);
      printNote(`  fix:  ${error.fix}`);
    });
    await this.#allEnded.promise;
    unhook();
    return this.#isStopping ? EXIT.ok : EXIT.failed;
  }

  async #begin(count: number, { onStarted, onReady }: StartListener): Promise<void> {
    const initial = Promise.all([...this.#started.values()].map(({ child }) => child.ready));
    const missing = Math.max(0, count - this.#started.size);
    if (missing > 0) await initial;
    const joining = Array.from({ length: missing }, () => this.add());
    onStarted();
    await Promise.all([initial, ...joining]);
    this.#isReady = true;
    if (this.#isStopping) return;
    onReady();
    const names = [...this.#started.keys()].sort((a, b) => numberOfNode(a) - numberOfNode(b));
    await Promise.all(names.slice(count).map((name) => this.remove(name, { isConfirmed: true })));
    if (this.#options.flags.scale !== undefined) await this.#autoscale();
  }

  /**
   * Starts and stops nodes one at a time, so that their number follows the autoscaler's decision.
   */
  async #autoscale(): Promise<void> {
    while (!this.#isStopping) {
      await sleep(SCALE_POLL_MS);
      try {
        const { wanted } = await this.#request<ScaleReport>('GET', '/v1/scale');
        const names = [...this.#started.keys()].sort((a, b) => numberOfNode(a) - numberOfNode(b));
        if (wanted > names.length) {
          const name = await this.add();
          printNote(
            `${name} has joined as process ${this.pidOf(name)}; the target is ${wanted} nodes`,
          );
        } else if (wanted < names.length) await this.remove(names.at(-1) as string);
      } catch (error) {
        // The next iteration tries again. A missing node has already been reported.
        if (!(error instanceof KvorumError)) throw error;
      }
    }
  }

  /**
   * Starts another node. Resolves with its name as soon as it serves requests; its slots migrate
   * afterwards. Rejects with BAD_OPTION if there are no ports for the node, and with UNREACHABLE if
   * it exits.
   */
  async add(): Promise<string> {
    let number = 1;
    while (this.#started.has(`n${number}`)) number += 1;
    const node = this.#layout.nodeNumbered(number);
    rmSync(node.directory, { recursive: true, force: true });
    makeDirectories(this.#layout.directory, [node]);
    const others = [...this.#started.values()].map((each) => each.node);
    const child = this.#start(node, joinFlags(node, others));
    const end = await Promise.race([child.ready, child.ended]);
    if (end === undefined) return node.name;
    throw new KvorumError('UNREACHABLE', `${node.name} did not start`, 'See its last log lines.');
  }

  /**
   * Lets a node leave, then stops it and erases its data. A node that has exited is declared lost.
   * `isConfirmed` means that the user asked for this number of nodes, even if keys then have too
   * few replicas. Rejects with the errors of `kvorum leave`.
   */
  async remove(name: string, { isConfirmed = false } = {}): Promise<void> {
    const { child, node } = this.#started.get(name) as NodeProcess;
    const isLost = child.hasEnded;
    printNote(`${name} ${isLost ? 'is declared lost' : 'leaves: its keys move to the others'}`);
    const leave = (force: boolean) => {
      const query = queryOf({ lost: isLost, force });
      return this.#request<TopologyReport>('DELETE', `/v1/members/${name}${query}`, name);
    };
    let topology = await leave(false).catch((error) => {
      if (!isConfirmed || !hasCode(error, 'CONFIRMATION_REQUIRED')) throw error;
      printNote(`without ${name}, ${error.message}`);
      return leave(true);
    });
    const hasLeft = () => {
      const state = topology.members.find((member) => member.name === name)?.state;
      return state === 'gone' || state === 'lost';
    };
    while (!hasLeft() && !this.#isStopping) {
      await sleep(POLL_MS);
      topology = await this.#request<TopologyReport>('GET', '/v1/topology', name);
    }
    if (this.#isStopping) return;
    this.#started.delete(name);
    child.signal('SIGTERM');
    await child.ended;
    rmSync(node.directory, { recursive: true, force: true });
    printNote(`${name} has left`);
  }

  /** Sends a request to a running node, preferably not to `except`. */
  async #request<Body>(method: 'GET' | 'DELETE', path: string, except?: string): Promise<Body> {
    const others = [...this.#started.values()].filter(({ node, child }) => {
      return node.name !== except && !child.hasEnded;
    });
    const target = others[0]?.node ?? this.#layout.nodeNumbered(numberOfNode(except ?? 'n1'));
    const url = new URL(path, `http://${target.httpAddress}`);
    return await requestJson({ url, method, timeoutMs: MEMBERSHIP_CHANGE_TIMEOUT_MS });
  }

  #start(node: DevNode, membership: readonly string[]): NodeChild {
    const { name } = node;
    const flags = startFlags(node, membership, this.#options);
    const onLine = (line: string) => {
      const isNoise = this.#isStopping || !(this.#isReady ? isWarning(line) : isStartWarning(line));
      if (isNoise && !this.#options.isVerbose) return;
      printNote(`${styled('dim', `${name} |`, process.stderr)} ${line}`);
    };
    const child = new NodeChild({ name, flags, password: this.#options.password, onLine });
    this.#started.set(name, { node, child });
    child.ended.then((end) => {
      // A child that is missing from the map was removed on purpose.
      if (this.#started.get(name)?.child === child) this.#reportExit(child, end);
      const children = [...this.#started.values()].map((each) => each.child);
      if (children.every((each) => each.hasEnded)) this.#allEnded.resolve();
    });
    return child;
  }

  #stopOnSignals(): () => void {
    const signalAll = (signal: NodeJS.Signals) => {
      for (const { child } of this.#started.values()) child.signal(signal);
    };
    return onStopSignals({
      onStop: () => {
        this.#isStopping = true;
        signalAll('SIGTERM');
        setTimeout(signalAll, STOP_TIMEOUT_MS, 'SIGKILL').unref();
      },
      onSecond: () => signalAll('SIGKILL'),
    });
  }

  #reportExit(child: NodeChild, end: ChildExit): void {
    if (this.#isStopping) return;
    const how = end.signal === null ? `exit code ${end.code}` : `signal ${end.signal}`;
    const others = [...this.#started.values()].filter((each) => !each.child.hasEnded).length;
    const error = styled(['red', 'bold'], 'error', process.stderr);
    printNote(`${error} node ${child.name} ended with ${how}; ${others} still running`);
    // The log of a node that got SIGKILL says nothing about its end.
    const lines = end.signal === 'SIGKILL' ? [] : child.lastLines;
    if (lines.length > 0) printNote('  Its last log lines:');
    for (const line of lines) printNote(`  ${line}`);
    printNote('  fix:  to restart it with its data, run this in another terminal:');
    // The shell refuses the command in a terminal that lacks the password.
    const password =
      this.#options.password === undefined ? '' : `KVORUM_PASSWORD=\${KVORUM_PASSWORD:?} `;
    printNote(`        ${password}kvorum start ${child.flags.map(asShellWord).join(' ')}`);
  }
}

/**
 * Validates the settings of the initial nodes, and rejects as `kvorum start` would. Resolves with
 * the id of the cluster that these nodes would create.
 */
export async function checkSettings(found: FoundNodes, options: DevOptions): Promise<ClusterId> {
  const [node] = found.nodes as readonly [DevNode];
  const words = startFlags(node, membershipFlags(found, node), options);
  const command = addSettingFlags(new Command().option('--config <file>'));
  const flags = command.parse(words, { from: 'user' }).opts();
  const config = await readNodeConfig(flags, { KVORUM_PASSWORD: options.password });
  preloadSecretFiles(config);
  return config.topology.clusterId;
}

/**
 * Returns the arguments of `kvorum start`. `membership` holds the flags that identify the cluster.
 */
function startFlags(
  { name, directory }: DevNode,
  membership: readonly string[],
  { flags }: DevOptions,
): string[] {
  return [
    '--node-id',
    name,
    '--data',
    directory,
    '--cluster-name',
    DEV_CLUSTER_NAME,
    ...membership,
    ...Object.entries(flags).flatMap(([flag, value]) =>
      value === undefined ? [] : [`--${flag}`, value],
    ),
  ];
}

/** The file of the variable describes a node of `kvorum start`, with its own addresses. */
function warnOfIgnoredConfig({ flags }: DevOptions): void {
  if (process.env.KVORUM_CONFIG === undefined || flags.config !== undefined) return;
  const warning = styled(['yellow', 'bold'], 'warning', process.stderr);
  printNote(`${warning} the nodes of kvorum dev ignore KVORUM_CONFIG`);
  printNote('  fix:  name their file with --config.');
}

function membershipFlags({ nodes, haveTopology }: FoundNodes, node: DevNode): string[] {
  return haveTopology ? joinFlags(node, nodes) : ['--cluster', clusterFlag(nodes)];
}

function asShellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns the flags of a node that learns the topology from its directory or from other nodes. */
function joinFlags(node: DevNode, nodes: readonly DevNode[]): string[] {
  const { clientAddress, dataCenter, httpAddress, peerAddress } = node;
  const others = nodes.filter(({ name }) => name !== node.name).map((each) => each.httpAddress);
  return [
    '--listen',
    clientAddress,
    '--http',
    httpAddress,
    '--peer',
    peerAddress,
    ...(dataCenter === undefined ? [] : ['--dc', dataCenter]),
    ...(others.length === 0 ? [] : ['--join', others.join(',')]),
  ];
}

/** Errors are left out, because they are printed when the node exits. */
function isStartWarning(line: string): boolean {
  if (!line.startsWith('{"level":"warn"')) return false;
  return !ABSENT_MEMBER_EVENTS.some((event) => line.includes(`"event":"${event}"`));
}

function isWarning(line: string): boolean {
  // A line that is not JSON comes from Node.js and not from our log, so it probably reports a
  // crash.
  return !line.startsWith('{"level":"info"');
}
