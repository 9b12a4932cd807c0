// One process of a machine, as its supervisor sees it: a child process that is started again
// whenever it exits, and killed if it hangs.

import type { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import type { Clock, Log, Timer } from '../../../base/host/host.ts';
import {
  type ProcessStatus,
  STATUS_INTERVAL_MS,
  type ToProcess,
  type ToSupervisor,
} from './messages.ts';

/** The pause before a restart doubles from the minimum to the maximum. */
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 10_000;
/** After a run of this length the pause is the minimum again. */
const STABLE_RUN_MS = 30_000;
/**
 * After this many missed status messages a process gets no new connections. Intervals are counted
 * instead of time, so that a pause of the whole machine does not count.
 */
const SILENT_INTERVALS = 3;
/** A process that misses this many status messages is killed, as by the chart's liveness probe. */
const HUNG_INTERVALS = 60;

export interface ProcessExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export interface SupervisedProcessOptions {
  readonly name: string;
  readonly clock: Pick<Clock, 'after' | 'monotonicMs'>;
  readonly log: Log;
  /** Starts the child process, with an IPC channel. */
  spawn(): ChildProcess;
  onMessage(message: Exclude<ToSupervisor, { kind: 'accepted' }>): void;
  /** Decides whether the process is started again after it has exited by itself. */
  shouldRestart(exit: ProcessExit): boolean;
}

export class SupervisedProcess {
  readonly name: string;
  /** Resolves when the process has exited and will not be started again. */
  readonly ended: Promise<ProcessExit>;
  /** The latest status of the current or last run; undefined until it has sent a status. */
  status: ProcessStatus | undefined;
  /** Whether any run has served. */
  hasServed = false;
  readonly #options: SupervisedProcessOptions;
  readonly #end: (exit: ProcessExit) => void;
  /** The connections that the process has not confirmed yet, by id. */
  readonly #unconfirmed = new Map<number, Socket>();
  #nextId = 0;
  #child: ChildProcess | undefined;
  /** The watchdog while the process runs, and otherwise the timer of its restart. */
  #timer: Timer | undefined;
  #missedIntervals = 0;
  #pauseMs = PAUSE_MS_MIN;
  #isStopping = false;

  constructor(options: SupervisedProcessOptions) {
    const { promise, resolve } = Promise.withResolvers<ProcessExit>();
    this.name = options.name;
    this.ended = promise;
    this.#options = options;
    this.#end = resolve;
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  /** The number of connections that the supervisor keeps open for the process. */
  get unconfirmedCount(): number {
    return this.#unconfirmed.size;
  }

  /** Whether the process would handle a connection now. */
  get isListening(): boolean {
    const isResponsive = this.#child !== undefined && this.#missedIntervals < SILENT_INTERVALS;
    return isResponsive && this.status?.isListening === true;
  }

  start(): void {
    const { clock, log, name, onMessage, spawn } = this.#options;
    const startedMs = clock.monotonicMs();
    const child = spawn();
    this.#child = child;
    this.status = undefined;
    this.#missedIntervals = 0;
    log.info('process started', { process: name, pid: child.pid });
    child.on('message', (message: ToSupervisor) => {
      if (message.kind === 'accepted') return this.#release(message.id);
      if (message.kind === 'status') {
        this.status = message;
        this.hasServed ||= message.isServing;
        this.#missedIntervals = 0;
      }
      onMessage(message);
    });
    child.on('error', ({ message: why }) => log.error('process failed', { process: name, why }));
    // Unlike `exit`, this event follows the last message, and also a failure to start.
    child.once('close', (code, signal) => {
      this.#handleExit({ code, signal }, clock.monotonicMs() - startedMs);
    });
    this.#watch(child);
  }

  /** Sends a message, which is lost if the process is not running. */
  send(message: ToProcess): void {
    if (this.#child?.connected) this.#child.send(message, () => undefined);
  }

  /** Passes a connection on to the process. */
  handOver(socket: Socket): void {
    if (!this.#child?.connected) {
      socket.destroy();
      return;
    }
    const id = this.#nextId++;
    this.#unconfirmed.set(id, socket);
    // Without `keepOpen`, Node.js would never close a connection whose receiver dies meanwhile.
    const message: ToProcess = { kind: 'connection', id };
    this.#child.send(message, socket, { keepOpen: true }, () => undefined);
  }

  /** Asks the process to close cleanly. It is not started again. */
  stop(): void {
    this.#isStopping = true;
    if (this.#child !== undefined) this.send({ kind: 'stop' });
    else {
      this.#timer?.cancel();
      this.#end({ code: 0, signal: null });
    }
  }

  /** Closes the supervisor's descriptors of this connection and of all earlier connections. */
  #release(lastId: number): void {
    for (const [id, socket] of this.#unconfirmed) {
      if (id > lastId) return;
      this.#unconfirmed.delete(id);
      socket.destroy();
    }
  }

  #watch(child: ChildProcess): void {
    const { clock, log, name } = this.#options;
    this.#timer = clock.after(STATUS_INTERVAL_MS, () => {
      // Loading the program may take any time on a busy machine.
      if (this.status !== undefined) this.#missedIntervals += 1;
      if (this.#missedIntervals < HUNG_INTERVALS) return this.#watch(child);
      log.error('process hangs, and is killed', { process: name, pid: child.pid });
      child.kill('SIGKILL');
    });
  }

  #handleExit(exit: ProcessExit, ranMs: number): void {
    const { clock, log, name, shouldRestart } = this.#options;
    this.#child = undefined;
    this.#timer?.cancel();
    this.#release(this.#nextId);
    if (this.#isStopping || !shouldRestart(exit)) {
      this.#end(exit);
      return;
    }
    const pauseMs = ranMs >= STABLE_RUN_MS ? PAUSE_MS_MIN : this.#pauseMs;
    this.#pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX);
    const cause = exit.signal ?? `exit code ${exit.code}`;
    log.warn('process ended, and is restarted', { process: name, why: cause, pauseMs });
    this.#timer = clock.after(pauseMs, () => this.start());
  }
}
