// Runs the processes of a machine as one unit. Each process is an ordinary node
// (config/process-config.ts). The supervisor stores nothing and sees no request: it accepts the
// connections to the shared ports, and passes their descriptors to the processes in turn.
//
//   start    the first process and all with a subdirectory; new processes once the first serves
//   ready    when each of them has begun to serve
//   exit of a process that has never served, with an error   the machine stops, with that code
//   exit of a surplus process that has left the cluster      its subdirectory is deleted
//   any other exit                                           the process is started again
//
// SO_REUSEPORT would save the hand-over. But it exists only on some systems, spreads few
// connections unevenly, and lets a second machine bind the same port without an error.

import type { ChildProcess } from 'node:child_process';
import { createServer, type Server, type Socket } from 'node:net';
import { messageOf } from '../../../base/errors.ts';
import type { Clock, Log } from '../../../base/host/host.ts';
import { keepInputFiles } from '../../../base/host/input-files.ts';
import { CONNECTING_CLIENTS_MAX } from '../../../base/host/network/connection-budget.ts';
import { listenOn } from '../../../base/host/network/listen-error.ts';
import { readOpenFileLimit } from '../../../base/host/open-file-limit.ts';
import { splitAddress } from '../../../base/ids.ts';
import { nameProcess } from '../../../base/process-names.ts';
import { SOCKET_OPTIONS } from '../../../server/resp/connection/tcp-listener.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import {
  listWantedProcesses,
  type ProcessPlace,
  processConfigs,
} from '../../config/process-config.ts';
import { SentinelListeners } from '../sentinel-listeners.ts';
import {
  type CallMessage,
  type ProcessStatus,
  type ResultMessage,
  SUPERVISOR,
} from './messages.ts';
import { removeProcessDirectory } from './process-directories.ts';
import { type ProcessExit, SupervisedProcess } from './supervised-process.ts';

/** The supervisor keeps these files for itself and for each process, so that it can restart one. */
const RESERVED_FILES = { own: 48, perProcess: 4 };

export interface SupervisorOptions {
  readonly config: NodeConfig;
  /** The numbers of the further processes that have a subdirectory. */
  readonly stored: readonly number[];
  readonly clock: Clock;
  readonly log: Log;
  spawn(place: ProcessPlace): ChildProcess;
  /** Called once, when every process has begun to serve. */
  onReady(): void;
  /**
   * Called once, when the machine is ready, or when only new processes are missing because too few
   * other machines run to admit them.
   */
  onStarted?(): void;
}

export class Supervisor {
  readonly #options: SupervisorOptions;
  readonly #processes = new Map<number, SupervisedProcess>();
  readonly #firstHasServed = Promise.withResolvers<void>();
  #server: Server | undefined;
  readonly #sentinelListeners: SentinelListeners;
  readonly #waiting: Socket[] = [];
  /**
   * Connections per port, for round-robin distribution. Each port is counted separately, because a
   * client alternates between a sentinel and its master.
   */
  readonly #connectionCounts = new Map<number | undefined, number>();
  readonly #openFilesMax = readOpenFileLimit();
  #hasStarted = false;
  #isReady = false;
  #isStopping = false;
  #exitCode = 0;

  /** Throws BAD_OPTION if any process cannot be configured. */
  constructor(options: SupervisorOptions) {
    this.#options = options;
    const { clock, config, log, spawn, stored } = options;
    this.#sentinelListeners = new SentinelListeners(config, {
      log,
      createServer: () => this.#createServer(),
      onOpened: () => {
        for (const number of this.#processes.keys()) this.#sendPorts(number);
      },
    });
    const numbers = [...new Set([...listWantedProcesses(config), ...stored])];
    processConfigs(config, numbers);
    for (const number of numbers) {
      const process = new SupervisedProcess({
        name: nameProcess(config.member.name, number),
        clock,
        log,
        spawn: () => spawn({ number, wanted: config.processes, running: this.#processes.size }),
        onMessage: (message) => this.#handleMessage(number, message),
        shouldRestart: (exit) => this.#shouldRestart(number, exit),
      });
      this.#processes.set(number, process);
    }
  }

  /**
   * Resolves with the exit code of the machine, when all processes have ended. Rejects with
   * a listenError() if a shared address cannot be bound.
   */
  async run(): Promise<number> {
    if (this.#options.config.processes > 1) await this.#listen();
    try {
      await this.#sentinelListeners.open();
    } catch (error) {
      this.#closeServers();
      throw error;
    }
    if (this.#isStopping) this.#closeServers();
    else await Promise.all([...this.#processes].map((each) => this.#runProcess(...each)));
    return this.#exitCode;
  }

  /** Says why a process waits, if any does. */
  describeWait(): string | undefined {
    for (const { name, status } of this.#processes.values()) {
      if (status === undefined) return `${name}: Starting`;
      if (status.wait !== undefined) return `${name}: ${status.wait}`;
    }
    return undefined;
  }

  stop(): void {
    this.#isStopping = true;
    this.#closeServers();
    for (const process of this.#processes.values()) process.stop();
  }

  async #runProcess(number: number, process: SupervisedProcess): Promise<void> {
    const { config, log, stored } = this.#options;
    const fields = { process: process.name };
    const isSurplus = number > config.processes;
    if (isSurplus) log.info('surplus process hands over its keys', fields);
    // A machine that cannot start must not gain a subdirectory, which would change its next start.
    if (number > 1 && !stored.includes(number)) {
      await Promise.race([this.#firstHasServed.promise, process.ended]);
    }
    if (!this.#isStopping) process.start();
    const { code } = await process.ended;
    if (code !== 0) this.#exitCode ||= code ?? 1;
    if (!isSurplus || !process.status?.hasLeft) return;
    this.#processes.delete(number);
    await removeProcessDirectory(config.dataDirectory, number).then(
      () => log.info('surplus process removed', fields),
      (error) => log.warn('directory not removed', { ...fields, why: messageOf(error) }),
    );
  }

  #shouldRestart(number: number, { code }: ProcessExit): boolean {
    const { config, log } = this.#options;
    const { hasServed, name, status } = this.#processes.get(number) as SupervisedProcess;
    if (number > config.processes && status?.hasLeft && code === 0) return false;
    if (hasServed || code === null || code === 0) return true;
    // A taken port or a foreign directory ends a single process too, and a restart would not help.
    log.error('process cannot start, so all stop', { process: name, code });
    this.#exitCode ||= code > 0 ? code : 1;
    this.stop();
    return false;
  }

  #handleMessage(from: number, message: ProcessStatus | CallMessage | ResultMessage): void {
    if (message.kind === 'call' && message.to === SUPERVISOR) this.#relayToAll(message);
    else if (message.kind !== 'status') this.#processes.get(message.to)?.send(message);
    else if (!this.#isStopping) {
      if (this.#processes.get(1)?.hasServed) this.#firstHasServed.resolve();
      if (message.defaultPorts) void this.#sentinelListeners.applyDefaults(message.defaultPorts);
      this.#sendPorts(from);
      this.#publishStatus();
      this.#handOverConnections();
    }
  }

  #relayToAll(message: CallMessage): void {
    const { call, from, id } = message;
    // A process that is not running inherits the files when it starts.
    if (call.topic === 'load-users') keepInputFiles(call.files);
    const running = [...this.#processes].filter(([, { isRunning }]) => isRunning);
    const result = running.map(([number]) => number);
    this.#processes.get(from)?.send({ kind: 'result', from: SUPERVISOR, to: from, id, result });
    for (const [to, process] of running) process.send({ ...message, to });
  }

  #publishStatus(): void {
    const processes = [...this.#processes];
    const wasReady = this.#isReady;
    this.#isReady ||= processes.every(([, { hasServed }]) => hasServed);
    const listening = processes.flatMap(([number, { isListening }]) => (isListening ? number : []));
    this.#processes.get(1)?.send({ kind: 'machine', isReady: this.#isReady, listening });
    if (this.#isReady && !wasReady) this.#options.onReady();
    const hasStarted = processes.every(([, { hasServed, status }]) => {
      return hasServed || status?.isWaitingToJoin;
    });
    if (hasStarted && !this.#hasStarted) this.#options.onStarted?.();
    this.#hasStarted ||= hasStarted;
  }

  #sendPorts(to: number): void {
    const { processes, member } = this.#options.config;
    const shared = processes > 1 ? splitAddress(member.clientAddress).port : undefined;
    const ports = { ...this.#sentinelListeners.ports, shared };
    this.#processes.get(to)?.send({ kind: 'ports', ports });
  }

  #closeServers(): void {
    if (this.#server?.listening) this.#server.close();
    this.#sentinelListeners.close();
    for (const socket of this.#waiting.splice(0)) socket.destroy();
  }

  #createServer(): Server {
    return createServer({ ...SOCKET_OPTIONS, pauseOnConnect: true }, (socket) => {
      socket.on('error', () => socket.destroy());
      if (this.#hasRoomForConnection()) this.#waiting.push(socket);
      else socket.destroy();
      this.#handOverConnections();
    });
  }

  #hasRoomForConnection(): boolean {
    let files = RESERVED_FILES.own + this.#waiting.length;
    for (const { unconfirmedCount } of this.#processes.values()) {
      files += RESERVED_FILES.perProcess + unconfirmedCount;
    }
    return this.#waiting.length < CONNECTING_CLIENTS_MAX && files < this.#openFilesMax;
  }

  async #listen(): Promise<void> {
    const { config, log } = this.#options;
    const server = this.#createServer();
    await listenOn(server, config.clientBind, {
      flag: '--listen',
      backlog: CONNECTING_CLIENTS_MAX,
    });
    server.on('error', (thrown) => log.warn('accept-failed', { reason: messageOf(thrown) }));
    this.#server = server;
  }

  #handOverConnections(): void {
    const takers = this.#waiting.length === 0 ? [] : this.#chooseTakers();
    if (takers.length === 0) return;
    for (const socket of this.#waiting.splice(0)) {
      const count = this.#connectionCounts.get(socket.localPort) ?? 0;
      this.#connectionCounts.set(socket.localPort, count + 1);
      takers[count % takers.length]?.handOver(socket);
    }
  }

  /** Returns the processes that take new connections. If there are none, the connections wait. */
  #chooseTakers(): SupervisedProcess[] {
    const { config, stored } = this.#options;
    const wanted = [...this.#processes].filter(([number]) => number <= config.processes);
    if (!this.#isReady) {
      // Clients reconnect at once after a restart, and would all stay with the fastest process. A
      // new process is left out, because it may have to wait for the cluster.
      const known = wanted.flatMap(([number, process]) => {
        return number === 1 || stored.includes(number) ? process : [];
      });
      return known.every(({ isListening }) => isListening) ? known : [];
    }
    const listening = wanted.flatMap(([, process]) => (process.isListening ? process : []));
    const serving = listening.filter(({ status }) => status?.isServing && !status.hasLeft);
    return serving.length > 0 ? serving : listening;
  }
}
