// Runs a development cluster in the terminal of `kvorum dev` until a signal stops it. It prints the
// warnings and exits of the nodes, and adds or removes nodes as --nodes and --scale demand.

import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { asShellWord } from '../../../cluster/node/conditions/shell-word.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import type { ScaleReport } from '../../../cluster/node/control/scaling/scaler.ts';
import { queryOf, requestJson } from '../../admin/http-request.ts';
import { EXIT, type ExitCode } from '../terminal/exit-code.ts';
import { printNote, styled } from '../terminal/output.ts';
import { DevCluster } from './dev-cluster.ts';
import type { FoundNodes } from './dev-data.ts';
import { eraseNodes } from './dev-directory.ts';
import type { DevLayout } from './dev-layout.ts';
import type { ChildExit, NodeChild } from './node-child.ts';
import type { DevOptions } from './node-flags.ts';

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

interface ForegroundOptions extends DevOptions {
  readonly distanceMs: number;
  readonly isVerbose: boolean;
  readonly controlUrl: string;
}

interface StartListener {
  /** Called when every node has a process. Nodes that join start after the others are ready. */
  onStarted(): void;
  onReady(): void;
}

export class ForegroundCluster {
  readonly cluster: DevCluster;
  readonly #directory: string;
  readonly #options: ForegroundOptions;
  readonly #allEnded = Promise.withResolvers<void>();
  /** Until the nodes are ready, their warnings about absent members are not shown. */
  #isReady = false;

  /** Starts the initial nodes. */
  constructor(layout: DevLayout, found: FoundNodes, options: ForegroundOptions) {
    this.#directory = layout.directory;
    this.#options = options;
    this.cluster = new DevCluster(layout, {
      ...options,
      loginEnvironment: process.env,
      onLine: (name, line) => this.#printLine(name, line),
      onExit: (child, end) => this.#reportExit(child, end),
    });
    this.cluster.start(found);
  }

  /**
   * Runs `count` nodes; surplus nodes leave after `onReady`. Resolves with the exit code when all
   * nodes have exited.
   */
  async run(count: number, listener: StartListener): Promise<ExitCode> {
    warnOfIgnoredConfig(this.#options);
    const unhook = this.#stopOnSignals();
    this.#begin(count, listener).catch((error) => {
      if (this.cluster.isStopping) return;
      printNote(`${styled(['red', 'bold'], 'error', process.stderr)} ${error.message}`);
      printNote(`  fix:  ${error.fix}`);
    });
    await this.#allEnded.promise;
    unhook();
    return this.cluster.isStopping ? EXIT.ok : EXIT.failed;
  }

  async #begin(count: number, { onStarted, onReady }: StartListener): Promise<void> {
    const initial = Promise.all(this.cluster.children.map((child) => child.ready));
    const missing = Math.max(0, count - this.cluster.names.length);
    if (missing > 0) await initial;
    const joining = Array.from({ length: missing }, () => this.cluster.add());
    onStarted();
    await Promise.all([initial, ...joining]);
    this.#isReady = true;
    if (this.cluster.isStopping) return;
    onReady();
    const { names } = this.cluster;
    await Promise.all(names.slice(count).map((name) => this.#remove(name, { isConfirmed: true })));
    if (this.#options.flags.scale !== undefined) await this.#autoscale();
  }

  /**
   * Starts and stops nodes one at a time, so that their number follows the autoscaler's decision.
   */
  async #autoscale(): Promise<void> {
    while (!this.cluster.isStopping) {
      await sleep(SCALE_POLL_MS);
      try {
        const { wanted } = await this.#request<ScaleReport>('GET', '/v1/scale');
        const { names } = this.cluster;
        if (wanted > names.length) {
          const name = await this.cluster.add();
          const { pid } = this.cluster.childOf(name);
          printNote(`${name} has joined as process ${pid}; the target is ${wanted} nodes`);
        } else if (wanted < names.length) await this.#remove(names.at(-1) as string);
      } catch (error) {
        // The next iteration tries again. A missing node has already been reported.
        if (!(error instanceof KvorumError)) throw error;
      }
    }
  }

  /**
   * Lets a node leave, then stops it and erases its data. A node that has exited is declared lost.
   * `isConfirmed` means that the user asked for this number of nodes, even if keys then have too
   * few replicas. Rejects with the errors of `kvorum leave`.
   */
  async #remove(name: string, { isConfirmed = false } = {}): Promise<void> {
    const isLost = this.cluster.childOf(name).hasEnded;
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
    while (!hasLeft() && !this.cluster.isStopping) {
      await sleep(POLL_MS);
      topology = await this.#request<TopologyReport>('GET', '/v1/topology', name);
    }
    if (this.cluster.isStopping) return;
    const { directory } = this.cluster.childOf(name).node;
    await this.cluster.remove(name);
    await eraseNodes([directory].filter(existsSync)).catch((error) => {
      printNote(`the directory of ${name} stays: ${messageOf(error)}`);
    });
    printNote(`${name} has left`);
  }

  /** Sends a request to a running node, preferably not to `except`. */
  async #request<Body>(method: 'GET' | 'DELETE', path: string, except?: string): Promise<Body> {
    const { children } = this.cluster;
    const other = children.find(({ node, state }) => node.name !== except && state === 'running');
    const target = (other ?? (children[0] as NodeChild)).node;
    const url = new URL(path, `http://${target.httpAddress}`);
    return await requestJson({ url, method, timeoutMs: MEMBERSHIP_CHANGE_TIMEOUT_MS });
  }

  #printLine(name: string, line: string): void {
    const isRelevant = this.#isReady ? isWarning(line) : isStartWarning(line);
    const isNoise = this.cluster.isStopping || !isRelevant || isReportOfKill(line);
    if (isNoise && !this.#options.isVerbose) return;
    printNote(`${styled('dim', `${name} |`, process.stderr)} ${line}`);
  }

  #stopOnSignals(): () => void {
    const stop = (signal: 'SIGKILL' | 'SIGTERM') => {
      this.cluster.stop(signal).then(this.#allEnded.resolve);
    };
    return onStopSignals({
      onStop: () => {
        stop('SIGTERM');
        setTimeout(stop, STOP_TIMEOUT_MS, 'SIGKILL').unref();
      },
      onSecond: () => stop('SIGKILL'),
    });
  }

  #reportExit(child: NodeChild, end: ChildExit): void {
    const { name } = child.node;
    const how = end.signal === null ? `exit code ${end.code}` : `signal ${end.signal}`;
    const others = this.cluster.children.filter((each) => !each.hasEnded).length;
    const error = styled(['red', 'bold'], 'error', process.stderr);
    printNote(`${error} node ${name} ended with ${how}; ${others} still running`);
    // The log of a node that got SIGKILL says nothing about its end.
    const lines = end.signal === 'SIGKILL' ? [] : child.lastLines;
    if (lines.length > 0) printNote('  Its last log lines:');
    for (const line of lines) printNote(`  ${line}`);
    printNote('  fix:  to restart it with its data, run this in another terminal:');
    if (this.cluster.children.every(({ state }) => state === 'exited' || state === 'lost')) {
      this.#allEnded.resolve();
    } else {
      printNote(`        kvorum dev restart ${name} --data ${asShellWord(this.#directory)}`);
      printNote('        or, to run it in that terminal:');
    }
    // The shell refuses the command in a terminal that lacks the password.
    const password =
      this.#options.password === undefined ? '' : `KVORUM_PASSWORD=\${KVORUM_PASSWORD:?} `;
    printNote(`        ${password}kvorum start ${child.flags.map(asShellWord).join(' ')}`);
  }
}

/** The file of the variable describes a node of `kvorum start`, with its own addresses. */
function warnOfIgnoredConfig({ flags }: DevOptions): void {
  if (process.env.KVORUM_CONFIG === undefined || flags.config !== undefined) return;
  const warning = styled(['yellow', 'bold'], 'warning', process.stderr);
  printNote(`${warning} the nodes of kvorum dev ignore KVORUM_CONFIG`);
  printNote('  fix:  name their file with --config.');
}

/** Killing nodes is routine here, and an unexpected exit has been printed when it happened. */
function isReportOfKill(line: string): boolean {
  return line.includes('"event":"previous run aborted"') && line.includes('no-exit-');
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
