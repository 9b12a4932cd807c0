// The side of a supervised process: reports its status, takes connections, and makes and answers
// the calls between the processes of its machine.
//
// The process also keeps its membership in line with the configured number of processes. It decides
// by its own topology, which is at least as new as its last request to join:
//
//   surplus, still a member                   it asks the cluster to let it leave
//   surplus, has left                         it stops, and the supervisor deletes its data
//   wanted, has left, but its machine stays   it stops, and joins again when it is restarted

import { randomUUID } from 'node:crypto';
import type { Socket } from 'node:net';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { Log } from '../../../base/host/host.ts';
import { keepInputFiles } from '../../../base/host/input-files.ts';
import { machineOf } from '../../../base/process-names.ts';
import type { JoiningNode } from '../../../cluster/node/control/members/member-changes.ts';
import type { Node } from '../../../cluster/node/node.ts';
import { isPresent } from '../../../cluster/topology/topology.ts';
import type { MachinePorts } from '../../../redis/services/sentinel/sentinel-report.ts';
import type { MachineView, Stage } from '../../../server/reports/process-view.ts';
import type { ProcessPlace } from '../../config/process-config.ts';
import type { DefaultPorts } from '../default-ports-file.ts';
import {
  type Call,
  type CallMessage,
  type MachineStatus,
  type ResultMessage,
  STATUS_INTERVAL_MS,
  SUPERVISOR,
  type ToProcess,
  type ToSupervisor,
  type UserLoad,
} from './messages.ts';

/** A scrape leaves out a process that takes longer. Scrapers wait for ten seconds by default. */
const METRICS_TIMEOUT_MS = 2_000;

/** The current run of the node in this process. */
export interface LinkedNode {
  readonly stage: Stage;
  readonly hasStarted: boolean;
  readonly node: Node | undefined;
  readonly isListening: boolean;
  readonly defaultPorts: DefaultPorts | undefined;
  describeWait(): string | undefined;
  acceptClient(socket: Socket): void;
  renderMetrics(): Promise<string>;
}

export interface JoinResult {
  /** The topology, as encodeTopology() writes it. */
  readonly topology: string;
  readonly clusterUuid: string | undefined;
}

/** Applies the user files that this process keeps. */
type UserLoader = (known: UserLoad['records']) => Promise<void>;

export class SupervisorLink implements MachineView {
  readonly place: ProcessPlace;
  /** The ports on which the supervisor listens. */
  ports: MachinePorts = {};
  isWaitingToJoin = false;
  readonly #name: string;
  readonly #log: Log;
  readonly #stopDue = Promise.withResolvers<string>();
  readonly #calls = new Map<string, (result: ResultMessage) => void>();
  #running: LinkedNode | undefined;
  /** The status of the whole machine, which only the first process receives. */
  #machine: MachineStatus | undefined;
  /** Undefined until the process reads its users for the first time. */
  #loadUsers: UserLoader | undefined;
  #isRetiring = false;
  #hasLeft = false;

  constructor(place: ProcessPlace, { name, log }: { name: string; log: Log }) {
    this.place = place;
    this.#name = name;
    this.#log = log;
    // A supervisor that was killed takes its processes with it at once, as if the machine had one
    // process. Its successor needs their ports and directories.
    const exit = () => {
      log.error('exiting', { why: 'the supervisor is gone' });
      process.exit(1);
    };
    if (!process.connected) exit();
    process.on('disconnect', exit);
    process.on('message', (message: ToProcess, socket) => this.#handle(message, socket as Socket));
    process.channel?.unref();
    setInterval(() => {
      this.#followConfiguration();
      this.reportStatus();
    }, STATUS_INTERVAL_MS).unref();
  }

  /** Resolves with the reason when the process has to close cleanly. */
  get stopDue(): Promise<string> {
    return this.#stopDue.promise;
  }

  get isStarting(): boolean {
    return this.place.number === 1 && this.#machine?.isReady !== true;
  }

  attach(running: LinkedNode): void {
    this.#running = running;
  }

  setUserLoader(load: UserLoader): void {
    this.#loadUsers = load;
  }

  /**
   * Resolves when no process of the machine has older users. Rejects with INDETERMINATE; a silent
   * process then still applies the users when it resumes or restarts.
   */
  async loadUsersEverywhere(load: UserLoad, timeoutMs: number): Promise<void> {
    await this.#call(SUPERVISOR, { topic: 'load-users', ...load }, timeoutMs).catch((error) => {
      const why = `not all processes have loaded the users: ${messageOf(error)}`;
      throw new KvorumError('INDETERMINATE', why, 'Send ACL LOAD again.', error);
    });
  }

  reportStatus(): void {
    const { defaultPorts, hasStarted = false, isListening = false } = this.#running ?? {};
    const membership = { isWaitingToJoin: this.isWaitingToJoin, hasLeft: this.#hasLeft };
    const progress = { isListening, isServing: hasStarted, wait: this.#running?.describeWait() };
    this.#send({ kind: 'status', ...progress, ...membership, defaultPorts });
  }

  /** Asks the first process for membership. Rejects with NO_ANSWER, or like members.join(). */
  requestJoin(node: JoiningNode, timeoutMs: number): Promise<JoinResult> {
    return this.#call(1, { topic: 'join', node }, timeoutMs);
  }

  /**
   * Stops this surplus process, whose directory has no member's data, unless the cluster counts it
   * as a member. Resolves only if it is a member. Rejects like requestJoin().
   */
  async stopUnlessMember(timeoutMs: number): Promise<void> {
    if (await this.#call<boolean>(1, { topic: 'membership', name: this.#name }, timeoutMs)) return;
    this.#hasLeft = true;
    this.reportStatus();
    this.#stopDue.resolve('it is not a member');
    await new Promise(() => undefined);
  }

  async collectOtherMetrics(): Promise<string[]> {
    const numbers = this.#machine?.listening.filter((number) => number !== 1) ?? [];
    const results = await Promise.allSettled(
      numbers.map((number) => this.#call<string>(number, { topic: 'metrics' }, METRICS_TIMEOUT_MS)),
    );
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  }

  #followConfiguration(): void {
    const { number, wanted } = this.place;
    const { node, stage } = this.#running ?? {};
    if (number === 1 || node === undefined || stage !== 'serving') return;
    const membershipOf = (name: string) => {
      const { membership = 'in' } = node.topology.members.find((each) => each.name === name) ?? {};
      return membership === 'standby' ? 'in' : membership;
    };
    const own = membershipOf(this.#name);
    this.#hasLeft = own === 'gone';
    if (number <= wanted) {
      const isMachineStaying = membershipOf(machineOf(this.#name)) === 'in';
      if (this.#hasLeft && isMachineStaying) this.#stopDue.resolve('it has to join again');
    } else if (this.#hasLeft) this.#stopDue.resolve('it has handed over its keys');
    else if (own === 'in' && !this.#isRetiring) void this.#retire(node);
  }

  async #retire(node: Node): Promise<void> {
    this.#isRetiring = true;
    try {
      const { kind } = await node.members.retireProcess();
      if (kind !== 'decided') this.#log.warn('not leaving yet', { why: NO_MAJORITY });
    } catch (error) {
      this.#log.warn('not leaving yet', { why: messageOf(error) });
    }
    this.#isRetiring = false;
  }

  #handle(message: ToProcess, socket: Socket | undefined): void {
    switch (message.kind) {
      case 'connection':
        this.#send({ kind: 'accepted', id: message.id });
        // The socket is missing if it has failed while it was waiting in the supervisor.
        if (socket !== undefined) this.#running?.acceptClient(socket);
        return;
      case 'ports':
        this.ports = message.ports;
        return;
      case 'machine':
        this.#machine = message;
        return;
      case 'stop':
        this.#stopDue.resolve('the machine stops');
        return;
      case 'call':
        void this.#answer(message);
        return;
      case 'result':
        this.#calls.get(message.id)?.(message);
    }
  }

  async #answer({ call, from, id, to }: CallMessage): Promise<void> {
    const reply = { kind: 'result', from: to, to: from, id } as const;
    try {
      this.#send({ ...reply, result: await this.#perform(call) });
    } catch (error) {
      // As with an HTTP request, an unexpected error fails only the call.
      const { code, message, fix } =
        error instanceof KvorumError
          ? error
          : new KvorumError('UNREACHABLE', messageOf(error), 'Try again.');
      this.#send({ ...reply, error: { code, message, fix } });
    }
  }

  #perform(call: Call): Promise<unknown> | undefined {
    if (call.topic === 'load-users') {
      keepInputFiles(call.files);
      return this.#loadUsers?.(call.records);
    }
    const running = this.#running;
    if (running === undefined) throw startingError(this.#name);
    switch (call.topic) {
      case 'join':
        return this.#admit(running, call.node);
      case 'membership':
        return this.#isMember(running, call.name);
      case 'metrics':
        return running.renderMetrics();
    }
  }

  async #isMember({ node, stage }: LinkedNode, name: string): Promise<boolean> {
    if (node === undefined || stage !== 'serving') throw startingError(this.#name);
    // The process may have asked to join in an earlier run, without learning the outcome.
    if ((await node.members.settleRequests()).kind !== 'decided') throw noMajorityError();
    return node.topology.members.some((member) => member.name === name && isPresent(member));
  }

  async #admit({ node, stage }: LinkedNode, joining: JoiningNode): Promise<JoinResult> {
    // This process waits for its known members before it serves, so only new members have to wait.
    const isKnown = stage === 'starting' && node?.members.isKnown(joining.name);
    if (node === undefined || (stage !== 'serving' && !isKnown)) throw startingError(this.#name);
    const outcome = await node.members.join(joining);
    if (outcome.kind !== 'decided') throw noMajorityError();
    const { clusterUuid } = node.cluster.status();
    return { topology: outcome.topology.toString(), clusterUuid };
  }

  #call<Result>(to: number, call: Call, timeoutMs: number): Promise<Result> {
    const id = randomUUID();
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    let awaited = [to];
    const timer = setTimeout(() => {
      const silent = awaited[0] === SUPERVISOR ? 'the supervisor' : `process ${awaited.join(', ')}`;
      const why = `${silent} of this machine did not answer within ${timeoutMs} ms`;
      reject(new KvorumError('NO_ANSWER', why, 'Read its log.'));
    }, timeoutMs);
    this.#calls.set(id, ({ error, from, result }) => {
      awaited =
        from === SUPERVISOR ? (result as number[]) : awaited.filter((each) => each !== from);
      if (error !== undefined) reject(new KvorumError(error.code, error.message, error.fix));
      else if (awaited.length === 0) resolve(result as Result);
    });
    this.#send({ kind: 'call', from: this.place.number, to, id, call });
    return promise.finally(() => {
      clearTimeout(timer);
      this.#calls.delete(id);
    });
  }

  #send(message: ToSupervisor): void {
    // A failure means that the supervisor is gone, which the event `disconnect` handles.
    process.send?.(message, undefined, undefined, () => undefined);
  }
}

const NO_MAJORITY = 'too few voters have agreed';

function noMajorityError(): KvorumError {
  return new KvorumError('INDETERMINATE', NO_MAJORITY, 'Start the nodes that are down.');
}

function startingError(name: string): KvorumError {
  return new KvorumError('UNREACHABLE', `${name} does not serve yet`, 'Wait for it.');
}
