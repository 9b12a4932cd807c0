// Makes the processes of a machine act as one Redis server. A command that reads or changes the
// state of a process is a topic here: it runs on every process, and its results are merged.
//
//   the shared address, HTTP     the command covers all processes
//   the own port of a process    it covers that process, because cluster clients add up the replies
//
// A read leaves out a process that does not respond. A change fails unless every live process has
// confirmed it. A process that starts takes over the pause and the monitors of the others.

import { KvorumError } from '../../../base/errors.ts';
import { splitAddress } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { processNumberOf } from '../../../base/process-names.ts';
import type { Peer, ServerLink } from '../../../cluster/node/server-link.ts';
import type { Store } from '../../../cluster/node/store.ts';
import {
  type ResultOf,
  runTopic,
  TopicCall,
  type TopicRequest,
} from '../../../dynamo/protocol/calls/topic-call.ts';
import { ACCESS_LOG_ENTRIES_MAX } from '../../auth/access-log.ts';
import { resetCounters } from '../../diagnostics/counters.ts';
import type { PauseRequest } from '../../diagnostics/diagnostics.ts';
import type { Session } from '../../sessions/session.ts';
import { readMemoryUsage } from './memory-usage.ts';
import { readSlowLogPage } from './merged-logs.ts';
import { listOtherProcesses, type MonitoredServer, MonitorRelay } from './monitor-relay.ts';
import {
  combineFigures,
  type Figures,
  measureProcess,
  type ProcessState,
} from './process-figures.ts';

export const MACHINE_CALL = new TopicCall<Topics>('machine');
/** A busy process gets this long to confirm a change. */
const CHANGE_TIMEOUT_MS = 5_000;
/** Clients send INFO when they connect, so a node that hangs must not delay it for long. */
const KEY_COUNT_TIMEOUT_MS = 500;
/** FUNCTION STATS shortens the arguments of a call to these limits, so that they fit a frame. */
const SHOWN_WORDS_MAX = 1_000;
const SHOWN_WORD_BYTES_MAX = 1_024;

/** How a server identifies itself to its clients. */
export interface ServerIdentity {
  readonly port: number;
  readonly processId: number;
}

export interface RunningFunction {
  readonly name: string;
  /** The arguments of FCALL after the name, as byte strings. */
  readonly words: readonly string[];
  readonly forMs: number;
}

/** The parts of a command's call that decide which processes it covers. */
interface Caller {
  readonly session: Session;
  readonly transaction?: unknown;
}

interface MachineOptions {
  readonly store: Store;
  readonly servers: ServerLink;
  /** The shared port and the supervisor, if the machine has several processes. */
  readonly shared?: ServerIdentity | undefined;
}

type Server = ProcessState & MonitoredServer & { readonly port: number };
type Topics = ReturnType<typeof defineTopics>;

function defineTopics(server: Server, store: Store, monitors: MonitorRelay) {
  const { access, clock, counters, diagnostics, scripts } = server;
  const { latency, slowLog } = diagnostics;
  return {
    figures: () => measureProcess(server, store),
    heap: () => readMemoryUsage(),
    resetFigures: confirming(() => {
      resetCounters(counters);
      access.denials.resetCounts();
    }),
    slowLog: (count: number) => readSlowLogPage(slowLog, count),
    slowLogLength: () => slowLog.length,
    resetSlowLog: confirming(() => slowLog.clear()),
    accessLog: () => access.denials.latest(ACCESS_LOG_ENTRIES_MAX),
    resetAccessLog: confirming(() => access.denials.clear()),
    latency: () => [...latency.events],
    resetLatency: confirming((names: readonly string[]) => {
      for (const name of names) latency.events.delete(name);
    }),
    runningFunctions(): RunningFunction[] {
      const running = scripts.slow.runningFunction;
      if (running === undefined) return [];
      const { functionName = '', keys, args } = running.job;
      const words = [String(keys.length), ...keys, ...args].slice(0, SHOWN_WORDS_MAX);
      const shown = words.map((word) => word.slice(0, SHOWN_WORD_BYTES_MAX));
      return [{ name: functionName, words: shown, forMs: running.forMs }];
    },
    pause: confirming(({ ms, isForWrites }: PauseRequest) => {
      // The flags of a function decide whether it is paused. Until they are read, it is paused.
      scripts.libraries.list(store.libraries).catch(() => undefined);
      diagnostics.pause(clock, ms, isForWrites);
    }),
    resume: confirming(() => diagnostics.resume()),
    state: () => ({
      pause: diagnostics.remainingPause(clock),
      hasMonitors: monitors.hasMonitors(),
    }),
  };
}

/** Makes `change` return true, so that the caller can tell success from a lost request. */
function confirming<Argument = undefined>(change: (argument: Argument) => void) {
  return (argument: Argument) => {
    change(argument);
    return true;
  };
}

/**
 * Returns a function whose concurrent calls share the next run, because thousands of clients may
 * connect at once, each with an INFO.
 */
function shareRuns<Result>(run: () => MaybePromise<Result>): () => Promise<Result> {
  let latest: Promise<unknown> = Promise.resolve();
  let next: Promise<Result> | undefined;
  const begin = () => {
    next = undefined;
    return run();
  };
  return () => {
    next ??= latest.then(begin, begin);
    latest = next;
    return next;
  };
}

export class Machine {
  readonly monitors: MonitorRelay;
  readonly #server: Server;
  readonly #servers: ServerLink;
  readonly #shared: ServerIdentity | undefined;
  readonly #topics: Topics;
  readonly #measureMachine = shareRuns(() => this.#collectFigures('all'));
  readonly #measureCluster = shareRuns(() => this.#collectClusterFigures());

  constructor(server: Server, { store, servers, shared }: MachineOptions) {
    this.#server = server;
    this.#servers = servers;
    this.#shared = shared;
    this.monitors = new MonitorRelay(server, servers);
    this.#topics = defineTopics(server, store, this.monitors);
    servers.handle(MACHINE_CALL, MACHINE_CALL.dispatchTo(this.#topics));
  }

  /** Returns the other processes that a command covers. */
  othersFor(caller: Caller | 'all'): readonly Peer[] {
    return caller === 'all' || this.isShared(caller) ? listOtherProcesses(this.#servers) : [];
  }

  /** Whether a command is addressed to the machine. A script cannot wait for other processes. */
  isShared({ session, transaction }: Caller): boolean {
    if (this.#shared === undefined || transaction !== undefined) return false;
    return splitAddress(session.localAddress).port !== this.#server.port;
  }

  identityFor(caller: Caller): ServerIdentity {
    const shared = this.isShared(caller) ? this.#shared : undefined;
    return shared ?? { port: this.#server.port, processId: process.pid };
  }

  countProcesses(caller: Caller): number {
    return 1 + this.othersFor(caller).length;
  }

  /** Returns the results of the processes that respond, in the order of their numbers. */
  read<Topic extends keyof Topics>(
    caller: Caller | 'all',
    call: TopicRequest<Topics, Topic>,
  ): MaybePromise<ResultOf<Topics, Topic>[]> {
    const others = this.othersFor(caller);
    const own = runTopic(this.#topics, call) as ResultOf<Topics, Topic>;
    if (others.length === 0) return [own];
    const request = MACHINE_CALL.encodeTopic(call);
    return this.#servers.requestFromEach(others, request).then((outcomes) => {
      return [{ peer: { name: this.#servers.name }, response: own }, ...outcomes]
        .sort((a, b) => processNumberOf(a.peer.name) - processNumberOf(b.peer.name))
        .flatMap(({ response }) => (response === undefined ? [] : [response]));
    });
  }

  /** Applies a change. Rejects with INDETERMINATE unless every live process confirms it. */
  change<Topic extends keyof Topics>(
    caller: Caller | 'all',
    call: TopicRequest<Topics, Topic>,
  ): MaybePromise<void> {
    const others = this.othersFor(caller);
    runTopic(this.#topics, call);
    if (others.length === 0) return;
    const request = MACHINE_CALL.encodeTopic(call);
    const confirmations = others.map(async ({ isAlive, name, number }) => {
      // A process that seems to be down gets the change too, because it may just have started.
      const result = this.#servers.request(number, request, CHANGE_TIMEOUT_MS);
      if (!isAlive || (await result) !== undefined) return;
      const why = `the process ${name} has not confirmed the command`;
      throw new KvorumError('INDETERMINATE', why, 'The command is safe to retry.');
    });
    return Promise.all(confirmations).then(() => undefined);
  }

  /** Returns figures that are measured after this call. */
  measure(caller: Caller): MaybePromise<Figures> {
    // A sentinel reports no sums, and must answer while another process hangs.
    if (caller.session.role === 'sentinel') return this.#topics.figures();
    return this.isShared(caller) ? this.#measureMachine() : this.#collectFigures(caller);
  }

  /** Adds up the keys that the nodes own. It leaves out a node that does not respond. */
  async countClusterKeys(): Promise<Figures['databases']> {
    return (await this.#measureCluster()).databases;
  }

  #collectFigures(caller: Caller | 'all'): MaybePromise<Figures> {
    return thenOrNow(this.read(caller, { topic: 'figures' }), combineFigures);
  }

  async #collectClusterFigures(): Promise<Figures> {
    const request = MACHINE_CALL.encodeTopic({ topic: 'figures' });
    const others = await this.#servers.broadcast(request, { budgetMs: KEY_COUNT_TIMEOUT_MS });
    return combineFigures([this.#topics.figures(), ...(others ?? [])]);
  }

  /** Takes over the pause and the monitors of the other processes. Call it before serving. */
  async catchUp(): Promise<void> {
    const request = MACHINE_CALL.encodeTopic({ topic: 'state' });
    const requests = this.othersFor('all').map(async ({ number }) => {
      const state = await this.#servers.request(number, request);
      if (state?.pause) this.#topics.pause(state.pause);
      if (state?.hasMonitors) this.monitors.addSubscriber(number);
    });
    await Promise.all(requests);
  }
}
