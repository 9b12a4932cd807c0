// Checks whether a history of transactions is strictly serializable: whether they could have run
// one at a time, each between its invocation and its response, with the results that they returned.
//
// The general problem is NP-complete, so the keys are used in ways that reveal the order of their
// versions: a list is only appended to, a counter is only incremented, and a claim is set only if
// it is absent. That yields all dependencies between transactions, and the history is strictly
// serializable if they form no cycle. Source: Kingsbury, Alvaro: "Elle" (VLDB 2020).
//
//   not exactly once           an acknowledged write is missing, a refused write is there, or a
//                              write was applied twice
//   torn                       only some writes of a transaction were applied
//   uncommitted                a read returned a version that is not in the key's final history
//   not strictly serializable  the dependencies form a cycle, or a transaction contradicts itself

/** One command of a transaction. Its `result` is known if the transaction is acknowledged. */
export type Step =
  /** GET of a list or a claim. An absent key is the empty string. */
  | { readonly kind: 'read'; readonly key: string; readonly result?: string }
  /** GET of a counter. */
  | { readonly kind: 'count'; readonly key: string; readonly result?: number }
  /** APPEND of the transaction's element, which returns the new length. */
  | { readonly kind: 'append'; readonly key: string; readonly result?: number }
  | { readonly kind: 'increment'; readonly key: string; readonly result?: number }
  /** SET NX of the transaction's element, which returns whether the key was absent. */
  | { readonly kind: 'claim'; readonly key: string; readonly result?: boolean };

export interface Transaction {
  /** A unique number. The transaction writes each key at most once, with elementOf(id). */
  readonly id: number;
  readonly steps: readonly Step[];
  /** `refused` means that the reply guarantees that nothing was written. */
  readonly outcome: 'ok' | 'refused' | 'unknown';
  readonly startMs: number;
  readonly endMs: number;
  /** The ids of transactions that were pipelined before this one, and must precede it. */
  readonly follows?: readonly number[];
  /**
   * Whether this is a quorum read. It must see what was acknowledged before it, but may see a
   * concurrent write that a later read misses.
   */
  readonly isWeak?: boolean;
}

export function elementOf(id: number): string {
  return `${id},`;
}

/**
 * Returns the violations in a history. `finals` has the value of every key after all transactions;
 * an absent key is the empty string.
 */
export function findAnomalies(
  history: readonly Transaction[],
  finals: ReadonlyMap<string, string>,
): string[] {
  const checker = new Checker(history, finals);
  const applied = history.filter((transaction) => checker.checkEffects(transaction));
  checker.checkCounters(applied);
  // Dependencies are meaningful only if the versions of every key are known.
  if (checker.findings.length === 0) checker.checkOrder(applied);
  return checker.findings;
}

/** The version of a key that a step read, and whether the step wrote the next version. */
interface Access {
  readonly key: string;
  readonly version: number;
  readonly isWrite: boolean;
}

class Checker {
  readonly findings: string[] = [];
  readonly #history: readonly Transaction[];
  readonly #finals: ReadonlyMap<string, string>;

  constructor(history: readonly Transaction[], finals: ReadonlyMap<string, string>) {
    this.#history = history;
    this.#finals = finals;
  }

  /** Checks that a transaction's writes match its outcome. Returns whether it has taken effect. */
  checkEffects(transaction: Transaction): boolean {
    const { id, outcome, steps } = transaction;
    const countIn = ({ key }: Step) => this.#writersOf(key).filter((each) => each === id).length;
    for (const step of steps) {
      if (step.kind !== 'append' && step.kind !== 'claim') continue;
      const count = countIn(step);
      const isDue = outcome === 'ok' && step.result !== false;
      if (outcome === 'unknown' ? count <= 1 : count === Number(isDue)) continue;
      this.#report('not exactly once', transaction, `occurs ${count} times in ${step.key}`);
    }
    if (outcome !== 'unknown') return outcome === 'ok';
    const isSeen = steps.some((step) => step.kind !== 'read' && countIn(step) > 0);
    const missing = steps.find((step) => step.kind === 'append' && countIn(step) === 0);
    if (isSeen && missing) this.#report('torn', transaction, `is missing in ${missing.key}`);
    return isSeen;
  }

  /** Checks each counter against the increments that were applied, or may have been. */
  checkCounters(applied: readonly Transaction[]): void {
    const keysOf = ({ steps }: Transaction) =>
      steps.filter(({ kind }) => kind === 'increment').map(({ key }) => key);
    // An append would have shown whether its transaction was applied.
    const open = this.#history.filter((each) => {
      const isHidden = each.steps.every(({ kind }) => kind !== 'append');
      return each.outcome === 'unknown' && isHidden && !applied.includes(each);
    });
    const [certain, possible] = [applied.flatMap(keysOf), open.flatMap(keysOf)];
    for (const key of new Set(this.#history.flatMap(keysOf))) {
      const least = certain.filter((each) => each === key).length;
      const most = least + possible.filter((each) => each === key).length;
      const final = Number(this.#finalOf(key));
      if (final >= least && final <= most) continue;
      this.findings.push(`not exactly once: ${key} is ${final} after ${least} to ${most} INCRs`);
    }
  }

  checkOrder(applied: readonly Transaction[]): void {
    const accesses = applied.map((each) => [each, this.#accessesOf(each)] as const);
    const writers = new Map<string, Transaction>();
    for (const [transaction, own] of accesses) {
      for (const { key, version } of own.filter(({ isWrite }) => isWrite)) {
        const name = `${key} ${version + 1}`;
        const other = writers.get(name);
        if (other) this.#report('not exactly once', transaction, `and #${other.id} wrote ${name}`);
        writers.set(name, transaction);
      }
    }
    // An increment with an unknown outcome has an unknown position, so its version stands for it.
    const writerOf = (key: string, version: number) => {
      const id = writers.get(`${key} ${version}`)?.id;
      return id === undefined ? `version ${version} of ${key}` : `#${id}`;
    };
    const graph = new DependencyGraph();
    const lastVersions = new Map<string, number>();
    for (const [{ id }, own] of accesses) {
      for (const { key, version } of own) {
        graph.add(writerOf(key, version), `#${id}`, `wrote the ${key} seen by`);
        graph.add(`#${id}`, writerOf(key, version + 1), `saw ${key} before`);
        lastVersions.set(key, Math.max(version, lastVersions.get(key) ?? 0));
      }
    }
    for (const [key, last] of lastVersions) {
      for (let version = 0; version <= last; version++) {
        graph.add(writerOf(key, version), writerOf(key, version + 1), `wrote ${key} before`);
      }
    }
    addTimeOrder(graph, applied);
    const cycle = graph.findCycle();
    if (cycle !== undefined) this.findings.push(`not strictly serializable: ${cycle}`);
  }

  /** Returns the accesses whose versions are known, and checks that they fit each other. */
  #accessesOf(transaction: Transaction): Access[] {
    const accesses = transaction.steps.flatMap((step) => this.#accessOf(transaction, step) ?? []);
    const current = new Map<string, number>();
    for (const { key, version, isWrite } of accesses) {
      if ((current.get(key) ?? version) !== version) {
        this.#report('not strictly serializable', transaction, `saw ${key} change while it ran`);
      }
      current.set(key, version + Number(isWrite));
    }
    return accesses;
  }

  #accessOf(transaction: Transaction, step: Step): Access | undefined {
    const { key } = step;
    const final = this.#finalOf(key);
    const check = (isCommitted: boolean) => {
      if (!isCommitted) this.#report('uncommitted', transaction, `got ${step.result} for ${key}`);
    };
    if (step.kind === 'append' || step.kind === 'claim') {
      const writers = this.#writersOf(key);
      const version = writers.indexOf(transaction.id);
      if (step.result === false) check(writers.length > 0);
      if (version < 0)
        return step.result === false ? { key, version: 1, isWrite: false } : undefined;
      const { length } = writers
        .slice(0, version + 1)
        .map(elementOf)
        .join('');
      if (step.kind === 'append') check((step.result ?? length) === length);
      return { key, version, isWrite: true };
    }
    if (step.result === undefined) return undefined;
    if (step.kind === 'read') {
      check(final.startsWith(step.result));
      return { key, version: step.result.split(',').length - 1, isWrite: false };
    }
    check(step.result <= Number(final));
    const isWrite = step.kind === 'increment';
    return { key, version: step.result - Number(isWrite), isWrite };
  }

  #finalOf(key: string): string {
    const final = this.#finals.get(key);
    if (final === undefined) throw new Error(`the final value of ${key} is unknown`);
    return final;
  }

  /** Returns the ids in a list or claim, in order. */
  #writersOf(key: string): number[] {
    return this.#finalOf(key).split(',').slice(0, -1).map(Number);
  }

  #report(oracle: string, { id, outcome, startMs }: Transaction, what: string): void {
    this.findings.push(`${oracle}: #${id} (${outcome}, begun at ${startMs} ms) ${what}`);
  }
}

/** Adds real-time and pipeline order. A chain of instants keeps the number of edges linear. */
function addTimeOrder(graph: DependencyGraph, applied: readonly Transaction[]): void {
  const acknowledged = applied.filter(({ outcome }) => outcome === 'ok');
  const events = [
    ...applied.map(({ id, startMs }) => ({ id, atMs: startMs, isEnd: false })),
    ...acknowledged.flatMap(({ id, endMs, isWeak }) =>
      isWeak ? [] : { id, atMs: endMs, isEnd: true },
    ),
  ].sort((a, b) => a.atMs - b.atMs || Number(a.isEnd) - Number(b.isEnd));
  let latest: string | undefined;
  for (const { id, atMs, isEnd } of events) {
    if (!isEnd) {
      if (latest !== undefined) graph.add(latest, `#${id}`, 'is before the start of');
      continue;
    }
    const instant = `${atMs} ms`;
    graph.add(`#${id}`, instant, 'ended at');
    if (latest !== undefined) graph.add(latest, instant, '<');
    latest = instant;
  }
  const ids = new Set(acknowledged.map(({ id }) => id));
  for (const { id, follows = [] } of acknowledged) {
    for (const earlier of follows)
      if (ids.has(earlier)) graph.add(`#${earlier}`, `#${id}`, 'was sent before');
  }
}

class DependencyGraph {
  /** Maps each node to its successors, each with the reason for the edge. */
  readonly #edges = new Map<string, Map<string, string>>();

  add(from: string, to: string, why: string): void {
    if (from === to) return;
    for (const node of [from, to]) if (!this.#edges.has(node)) this.#edges.set(node, new Map());
    this.#successorsOf(from).set(to, why);
  }

  /** Describes one cycle, or returns undefined if there is none. */
  findCycle(): string | undefined {
    const finished = new Set<string>();
    for (const root of this.#edges.keys()) {
      // A depth-first search without recursion, because paths are as long as the history.
      const path = new Map([[root, this.#successorsOf(root).keys()]]);
      const stack = finished.has(root) ? [] : [root];
      for (let node = stack.at(-1); node !== undefined; node = stack.at(-1)) {
        const next = path.get(node)?.next().value;
        if (next === undefined) {
          finished.add(node);
          path.delete(node);
          stack.pop();
        } else if (path.has(next)) return this.#shortestCycleThrough(next);
        else if (!finished.has(next)) {
          path.set(next, this.#successorsOf(next).keys());
          stack.push(next);
        }
      }
    }
    return undefined;
  }

  #shortestCycleThrough(start: string): string {
    const paths = new Map([[start, start]]);
    for (const [node, path] of paths) {
      for (const [next, why] of this.#successorsOf(node)) {
        if (next === start) return `${path} ${why} ${next}`.replace(/( < [\d.]+ ms)+/g, '$1');
        if (!paths.has(next)) paths.set(next, `${path} ${why} ${next}`);
      }
    }
    throw new Error(`${start} is on no cycle`);
  }

  #successorsOf(node: string): Map<string, string> {
    return this.#edges.get(node) as Map<string, string>;
  }
}
