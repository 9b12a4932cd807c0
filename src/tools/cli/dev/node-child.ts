// One run of a node of a development cluster: its process, its state and its last log lines.

import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Writable } from 'node:stream';
import { badOption, KvorumError } from '../../../base/errors.ts';
import {
  withoutRunnerFlags,
  withoutRunnerVariables,
} from '../../../base/host/inherited-options.ts';
import { INHERIT_FILES_FLAG, passInputFiles } from '../../../base/host/input-files.ts';
import { createIpcCall, type IpcCall } from '../../../base/host/ipc-calls.ts';
import type { DevNodeReport } from '../../../server/api/dev.ts';
import { withoutSettings } from '../../autoscale/command-provider.ts';
import type { DevNode } from './dev-layout.ts';
import type { NodeObservation, NodeUpdate } from './dev-node.ts';
import { startWatchdog, type Watchdog } from './watchdog.ts';

/** Number of output lines kept to show why a node exited. */
const LAST_LINES = 15;
const READY_EVENT = '{"event":"ready",';

interface NodeChildOptions {
  readonly node: DevNode;
  /** The flags, which are those of `kvorum start`. */
  readonly flags: readonly string[];
  readonly password: string | undefined;
  readonly inheritedPipe: Writable | undefined;
  /** Receives every log line of the node unchanged. */
  readonly onLine: (line: string) => void;
}

export interface ChildExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/**
 * The child has its own process group, so that Ctrl-C reaches it only once, through its parent. Its
 * IPC channel closes however the parent exits, and it then stops.
 */
export class NodeChild {
  readonly node: DevNode;
  readonly flags: readonly string[];
  /** Resolves when the node reports that it is ready; otherwise it stays pending. */
  readonly ready: Promise<void>;
  readonly ended: Promise<ChildExit>;
  readonly update: IpcCall<NodeUpdate, NodeObservation>;
  readonly lastLines: string[] = [];
  hasEnded = false;
  #state: DevNodeReport['state'] = 'starting';
  readonly #process: ChildProcess;
  /** Resumes a paused node if this process is killed, so that the node can stop. */
  #watchdog: Watchdog | undefined;

  constructor({ node, flags, password, inheritedPipe, onLine }: NodeChildOptions) {
    this.node = node;
    this.flags = flags;
    const program = [
      ...withoutRunnerFlags(process.execArgv),
      process.argv[1] as string,
      'dev-node',
      INHERIT_FILES_FLAG,
    ];
    const child = spawn(process.execPath, [...program, ...flags, '--stop-with-parent', '--json'], {
      detached: true,
      env: {
        ...withoutRunnerVariables(withoutSettings(process.env)),
        KVORUM_PASSWORD: password,
        SKIP_KVORUM_WARM_UP: '1',
      },
      stdio: ['pipe', 'pipe', 'pipe', 'ipc', inheritedPipe?.writable ? inheritedPipe : 'ignore'],
    });
    passInputFiles(child);
    this.#process = child;
    this.update = createIpcCall(child);
    this.ready = new Promise((resolve) => {
      if (child.stdout === null) return;
      // A module that NODE_OPTIONS preloads can print before the node does.
      createInterface({ input: child.stdout }).on('line', (line) => {
        if (line.includes(READY_EVENT)) resolve();
      });
    });
    this.ready.then(() => {
      if (this.#state === 'starting') this.#state = 'running';
    });
    this.ended = new Promise((resolve) => {
      child.once('error', () => resolve({ code: null, signal: null }));
      child.once('close', (code, signal) => resolve({ code, signal }));
    });
    this.ended.then(() => {
      this.hasEnded = true;
      if (this.#state !== 'killed' && this.#state !== 'lost') this.#state = 'exited';
      this.#watchdog?.cancel();
    });
    if (child.stderr === null) return;
    createInterface({ input: child.stderr }).on('line', (line) => {
      this.lastLines.push(line);
      if (this.lastLines.length > LAST_LINES) this.lastLines.shift();
      onLine(line);
    });
  }

  get state(): DevNodeReport['state'] {
    return this.#state;
  }

  /** The process id, or undefined if the process could not be started. */
  get pid(): number | undefined {
    return this.#process.pid;
  }

  /** Rejects with UNREACHABLE if the node ends before it is ready. */
  async untilReady(): Promise<void> {
    const end = await Promise.race([this.ready, this.ended]);
    if (end === undefined) return;
    const cause = end.signal === null ? this.lastLines.join('\n') : `it got ${end.signal}`;
    const why = `${this.node.name} did not start: ${cause}`;
    throw new KvorumError('UNREACHABLE', why, 'Remove the cause, and start it again.');
  }

  /** Resolves when the process has ended. */
  async kill(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    if (this.hasEnded) return;
    this.#process.kill(signal);
    if (this.#state === 'paused') this.resume();
    if (this.#state !== 'lost') this.#state = 'killed';
    await this.ended;
  }

  /** Kills the process of a node that will never run again. */
  async lose(): Promise<void> {
    const killed = this.kill();
    this.#state = 'lost';
    await killed;
  }

  /** Throws BAD_OPTION unless the node is running or paused. */
  pause(): void {
    if (this.#state === 'paused') return;
    if (this.#state !== 'running') throw this.#notRunningError('pause');
    if (process.platform === 'win32') {
      throw badOption('Windows cannot pause a process', 'Isolate or kill the node.');
    }
    this.#watchdog = startWatchdog(['kill', '-CONT', String(this.pid)]);
    this.#process.kill('SIGSTOP');
    this.#state = 'paused';
  }

  /** Throws BAD_OPTION unless the node is running or paused. */
  resume(): void {
    if (this.#state === 'running') return;
    if (this.#state !== 'paused') throw this.#notRunningError('resume');
    this.#process.kill('SIGCONT');
    this.#watchdog?.cancel();
    this.#state = 'running';
  }

  #notRunningError(action: string): KvorumError {
    const fix = this.#state === 'starting' ? 'Wait until it has started.' : 'Restart it.';
    return badOption(`cannot ${action} ${this.node.name}, which is not running`, fix);
  }
}
