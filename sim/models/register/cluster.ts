// The nodes of the model, and the tasks that run on them. A task is a generator. It yields wherever
// the product waits, and the search decides which task goes on. A message is a task that moves to
// another node, so messages overtake each other freely, and a lost message is a task that stops.

import { isSameDot } from '../../../src/dynamo/causality/dot.ts';
import { subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { ModelNode, merge, type Put } from './node.ts';
import type { Rules } from './rules.ts';

export interface Step {
  /** A `write` is a message that changes a copy or a log. */
  readonly kind:
    | 'command'
    | 'message'
    | 'write'
    | 'verdict'
    | 'local'
    | 'timeout'
    | 'tick'
    | 'clock'
    | 'lease'
    | 'crash';
  readonly text: string;
  /** The node that must be up for the step. */
  readonly node?: ModelNode;
  readonly isReady?: () => boolean;
}

export type Task<Result = void> = Generator<Step, Result, void>;

type Link = readonly [from: ModelNode, to: ModelNode];

export interface WaitingTask {
  readonly name: string;
  readonly task: Task;
  readonly step: Step;
}

export class Cluster {
  /** The last node has no replica. */
  readonly nodes: readonly ModelNode[];
  readonly replicas: readonly ModelNode[];
  readonly rules: Rules;
  readonly waiting: WaitingTask[] = [];
  readonly abandonedPuts: Put[] = [];
  /** The number of commands that have begun, and have no reply yet. */
  openCount = 0;
  /** The abandoned puts that a task has taken while only one replica had them. */
  readonly #takenPuts: { readonly taskName: string; readonly put: Put }[] = [];
  #runningName = '';

  constructor(clocksMs: readonly number[], rules: Rules) {
    this.rules = rules;
    this.nodes = clocksMs.map((clockMs, at) => new ModelNode({ clockMs, number: at + 1 }, rules));
    this.replicas = this.nodes.slice(0, 3);
  }

  peersOf(node: ModelNode): ModelNode[] {
    return this.replicas.filter((replica) => replica !== node);
  }

  /** Lets time pass on all clocks. Each node then reads the wall clocks of the others. */
  passTime(ms: number): void {
    for (const node of this.nodes) {
      node.clockMs += ms;
      node.monotonicMs += ms;
    }
    for (const node of this.nodes) {
      for (const sender of this.nodes) node.readClockOf(sender);
    }
  }

  listReady(): WaitingTask[] {
    return this.waiting.filter(
      ({ step }) => step.node?.isUp !== false && step.isReady?.() !== false,
    );
  }

  /** Runs a task up to its next step. By default, it is named after the task that starts it. */
  run(task: Task, name = this.#runningName): void {
    this.#runningName = name;
    const { done, value } = task.next();
    if (!done) this.waiting.push({ name, task, step: value });
  }

  resume(waiting: WaitingTask): void {
    this.waiting.splice(this.waiting.indexOf(waiting), 1);
    this.run(waiting.task, waiting.name);
  }

  /** Ends what a node was doing. Its tentative puts become ordinary copies. */
  endTasksOn(node: ModelNode): void {
    const ended = this.waiting.filter(({ step }) => {
      return step.node === node && ['local', 'timeout', 'verdict'].includes(step.kind);
    });
    for (const waiting of ended) this.waiting.splice(this.waiting.indexOf(waiting), 1);
    for (const put of node.puts) if (put.state === 'tentative') this.abandon(put);
  }

  abandon(put: Put): void {
    put.state = 'abandoned';
    this.abandonedPuts.push(put);
  }

  /** Returns the node's copy without a tentative value. */
  *takeCopy(node: ModelNode): Task<StoredObject> {
    const { lastPut, leases } = node;
    let { copy } = node;
    if (leases.isWithholding) yield* waitForGrantEnd(node);
    if (lastPut?.state === 'tentative' && this.rules.awaitsTentativePuts) {
      yield* waitUntil(node, 'has the outcome of its put', () => lastPut.state !== 'tentative');
      copy = merge(copy, lastPut.object);
    }
    const put = this.abandonedPuts.find(({ object }) => {
      return copy.siblings.some(({ dot }) => isSameDot(dot, object.siblings[0]!.dot));
    });
    if (put === undefined || this.#isOnMajority(put)) return copy;
    this.#takenPuts.push({ taskName: this.#runningName, put });
    return this.rules.showAbandonedPut(copy);
  }

  /** Returns the abandoned puts that the running task has taken, and that no peer has yet. */
  listTakenPuts(): Put[] {
    return this.#takenPuts
      .filter(({ put, taskName }) => taskName === this.#runningName && !this.#isOnMajority(put))
      .map(({ put }) => put);
  }

  #isOnMajority({ object, outrankingPeers = [] }: Put): boolean {
    const storing = this.replicas.filter((node) => {
      return subsumes(node.copy, object) && !outrankingPeers.includes(node);
    });
    return storing.length >= 2;
  }
}

/** Moves the task to another node, in a message that carries the sender's time. */
export function* send([from, to]: Link, what: string, kind: Step['kind'] = 'message'): Task {
  if (from === to) return;
  const sentMs = from.nowMs;
  yield { kind, text: `${to.name} gets ${what} from ${from.name}`, node: to };
  to.noteTime(sentMs);
}

export function* waitUntil(node: ModelNode, what: string, isReady: () => boolean): Task {
  if (!isReady()) yield { kind: 'local', text: `${node.name} ${what}`, node, isReady };
}

export function waitForGrantEnd(node: ModelNode): Task {
  return waitUntil(node, 'sees its grant end', node.leases.watchGrant());
}

/** Waits for the entries that mark the key at present, and for no later entries. */
export function waitForMarks(node: ModelNode): Task {
  const { loggedCount } = node;
  return waitUntil(node, 'has passed its marks', () => node.appliedCount >= loggedCount);
}
