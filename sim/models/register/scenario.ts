// One run of the model: clients send their commands, while time passes, one clock steps, and a
// replica may crash.
//
// The history is checked against real time, which no step moves. So a time to live must last as
// long as it says, less the drift of cluster time and the initial difference between the nodes.

import { GAIN_RATE } from '../../../src/cluster/node/time/cluster-time.ts';
import {
  END_OF_TIME,
  formatCommand,
  type Instant,
  type KeyCommand,
  type KeyOperation,
  type KeyReply,
} from '../../../test/support/key-races/key-history.ts';
import { Cluster, type Task, type WaitingTask } from './cluster.ts';
import { ForeignPut } from './foreign-put.ts';
import type { Observations, ObservedOperation } from './judgement.ts';
import { type LeaderOptions, ModelLeader } from './leader.ts';
import { ModelLeases } from './lease.ts';
import { LeaseEvents, type LeaseSetup } from './lease-events.ts';
import { findWrongHolder } from './lease-oracle.ts';
import { type Put, readValue } from './node.ts';
import { ModelPut } from './put.ts';
import { ModelRead } from './read.ts';
import type { Rules } from './rules.ts';

export interface Request extends KeyCommand {
  /** The index of the node that gets the command. */
  readonly node: number;
  readonly path: 'put' | 'foreign put' | 'confirmed read' | 'quorum read' | 'leader';
}

/** What happens to the wall clock of one node. */
export interface ClockFaults {
  readonly node: number;
  readonly stepsMs: readonly number[];
  /** Whether the node restarts with each step. Only what it knows of time is lost. */
  readonly restarts: boolean;
}

export interface Setup extends LeaderOptions {
  readonly rules: Rules;
  /** The wall clocks at first. Each node's cluster time begins there, so some nodes may lag. */
  readonly clocksMs: readonly number[];
  readonly clockFaults: ClockFaults;
  /** The indexes of the leader, and of the replica that may crash. */
  readonly leader: number;
  readonly victim: number;
  /** Commands that reach all replicas before the others begin, and the time until then. */
  readonly prelude: readonly Request[];
  readonly pauseMs: number;
  readonly requests: readonly Request[];
  readonly leases?: LeaseSetup;
}

/** The ticks add up to a request timeout, so that no batch outlives its expiry marks. */
export const TICK_MS = 1_000;
const TICKS = 3;

export class Scenario {
  readonly cluster: Cluster;
  readonly puts = new Map<Request, ModelPut>();
  readsSentToLeader = 0;
  readonly #foreignPuts = new Map<Request, Put>();
  readonly #operations = new Map<Request, ObservedOperation>();
  readonly #leader: ModelLeader;
  readonly #startClocksMs: readonly number[];
  #order = 0;
  #wrongHolder: string | undefined;

  constructor({
    clockFaults,
    clocksMs,
    holdsCommits,
    leader,
    leases,
    offersEntries,
    pauseMs,
    prelude,
    requests,
    rules,
    victim,
  }: Setup) {
    const cluster = new Cluster(clocksMs, rules);
    for (const node of cluster.nodes) node.leases = new ModelLeases(cluster, node);
    this.cluster = cluster;
    this.#startClocksMs = clocksMs;
    this.#leader = new ModelLeader(cluster, cluster.replicas[leader]!, {
      holdsCommits,
      offersEntries,
    });
    for (const request of prelude) this.#runAlone(this.#record(request));
    cluster.passTime(pauseMs);
    if (leases !== undefined) this.#startLeases(leases);
    for (const [index, request] of requests.entries()) {
      cluster.run(this.#record(request), `${prelude.length + index} (${formatCommand(request)})`);
    }
    cluster.run(this.#passTime(), 'time');
    cluster.run(this.#stepClock(clockFaults), 'clock');
    cluster.run(this.#crash(victim), 'fault');
  }

  resume(waiting: WaitingTask): void {
    this.cluster.resume(waiting);
    this.#wrongHolder ??= findWrongHolder(this.cluster, this.#leader.committedEntries);
  }

  observe(): Observations {
    const operations = [...this.#operations].map(([request, operation]) => {
      return { ...operation, hasMissedAcceptance: this.puts.get(request)?.hasMissedAcceptance };
    });
    return { operations, finalReads: this.#readRepairedCopies(), wrongHolder: this.#wrongHolder };
  }

  /** Reads each replica as if all faults had ended, and it had all entries and all other copies. */
  #readRepairedCopies(): KeyOperation[] {
    const { nodes, replicas, rules } = this.cluster;
    const objects = [...this.#leader.entries, ...replicas.map(({ copy }) => copy)];
    const nowMs = Math.max(...nodes.map((node) => node.nowMs));
    const sent = this.#now();
    return replicas.map(({ copy }) => {
      const reply = readValue(objects.reduce(rules.mergeIntoCopy, copy), nowMs);
      return { command: { name: 'GET', value: 0 }, sent, replied: sent, reply };
    });
  }

  #startLeases(setup: LeaseSetup): void {
    const { cluster } = this;
    const events = new LeaseEvents(cluster, this.#leader, setup);
    if (setup.holder !== undefined)
      this.#runAlone(events.run({ kind: 'request', node: setup.holder }));
    for (const [index, event] of setup.events.entries())
      cluster.run(events.run(event), `lease event ${index}`);
  }

  #runAlone(task: Task): void {
    const { cluster } = this;
    const findNext = () => cluster.listReady().find(({ step }) => step.kind !== 'timeout');
    cluster.run(task);
    for (let next = findNext(); next !== undefined; next = findNext()) cluster.resume(next);
  }

  *#record(command: Request): Task {
    const node = this.cluster.nodes[command.node]!;
    yield { kind: 'command', text: `${node.name} begins it (${command.path})`, node };
    const sent = this.#now();
    this.#operations.set(command, { command, sent, replied: END_OF_TIME, reply: undefined });
    this.cluster.openCount += 1;
    const reply = yield* this.#serve(command);
    this.cluster.openCount -= 1;
    if (reply === undefined) return;
    const abandonedPuts = this.#listOperationsOf(this.cluster.listTakenPuts());
    this.#operations.set(command, { command, sent, replied: this.#now(), reply, abandonedPuts });
  }

  #listOperationsOf(puts: readonly Put[]): KeyOperation[] {
    return [...this.puts, ...this.#foreignPuts]
      .filter(([, put]) => puts.includes(put))
      .map(([request]) => this.#operations.get(request)!);
  }

  *#serve(request: Request): Task<KeyReply | undefined> {
    const node = this.cluster.nodes[request.node]!;
    if (request.path === 'put') {
      const put = new ModelPut(this.cluster, node, request);
      this.puts.set(request, put);
      return yield* put.run();
    }
    if (request.path === 'foreign put') {
      const put = new ForeignPut(this.cluster, node);
      this.#foreignPuts.set(request, put);
      return yield* put.run(request);
    }
    if (request.path !== 'leader') {
      const reply = yield* new ModelRead(this.cluster, node).run(request.path === 'confirmed read');
      if (reply !== 'ask-leader') return reply;
      this.readsSentToLeader += 1;
    }
    return yield* this.#leader.run(request, node);
  }

  *#passTime(): Task {
    for (let tick = 0; tick < TICKS; tick++) {
      yield { kind: 'tick', text: `${TICK_MS} ms pass` };
      this.cluster.passTime(TICK_MS);
    }
  }

  *#stepClock({ node: index, restarts, stepsMs }: ClockFaults): Task {
    const node = this.cluster.nodes[index]!;
    for (const stepMs of stepsMs) {
      const text = `the clock of ${node.name} steps by ${stepMs} ms`;
      yield { kind: 'clock', text: restarts ? `${text} in a restart` : text };
      node.clockMs += stepMs;
      if (restarts) node.restartTime(this.cluster.peersOf(node)[0]!);
    }
  }

  *#crash(victim: number): Task {
    const node = this.cluster.replicas[victim]!;
    yield { kind: 'crash', text: `${node.name} crashes` };
    node.isUp = false;
  }

  #now(): Instant {
    const elapsedMs = this.cluster.nodes[0]!.monotonicMs;
    const driftMs = Math.ceil(GAIN_RATE * elapsedMs);
    return {
      order: ++this.#order,
      slowestMs: Math.min(...this.#startClocksMs) + elapsedMs - driftMs,
      fastestMs: Math.max(...this.#startClocksMs) + elapsedMs + driftMs,
    };
  }
}
