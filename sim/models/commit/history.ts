// The data of the commit model, what its clients have seen, and the two oracles of safety.
//
// A value is a string to which each derived write appends its name. A plain SET starts a new value,
// which wins over all values that descend from the old value, whenever they are applied.

import type { Outcome } from '../../../src/log/commit/coordinator.ts';

export const KEYS = ['a', 'b', 'c'] as const;
export type Key = (typeof KEYS)[number];
export type Values = Partial<Record<Key, string>>;

/** The value of the plain SET, of which a schedule has at most one. */
export const BLIND_VALUE = 'set;';

/** One attempt of a transaction, or a single command. */
export interface Operation {
  readonly name: string;
  readonly reads: Values;
  readonly writes: Values;
  readonly start: number;
  /** Infinity until the client learns that the operation is committed. */
  end: number;
  outcome: Outcome;
  /**
   * Whether only later operations on its key must follow it. A plain SET takes no lock, and comes
   * after a concurrent transaction key by key.
   */
  isOrderedByKey: boolean;
  /** The keys whose writes have reached the replicas, with repetitions. */
  readonly applied: Key[];
}

export interface Writes {
  readonly name: string;
  readonly values: Values;
}

export function keysOf(values: Values): Key[] {
  return Object.keys(values) as Key[];
}

export function merge(older: string, newer: string): string {
  return older.startsWith(BLIND_VALUE) && !newer.startsWith(BLIND_VALUE) ? older : newer;
}

export class History {
  /** What a majority of the replicas of each key has. */
  readonly values: Record<Key, string> = { a: '', b: '', c: '' };
  readonly operations = new Map<string, Operation>();
  #time = 0;
  #flushTime = 0;

  begin(label: string): Operation {
    const operation: Operation = {
      name: `${label}.${this.operations.size}`,
      reads: {},
      writes: {},
      start: ++this.#time,
      end: Infinity,
      outcome: 'unknown',
      isOrderedByKey: false,
      applied: [],
    };
    this.operations.set(operation.name, operation);
    return operation;
  }

  end(operation: Operation, outcome: Outcome): void {
    operation.outcome = outcome;
    if (outcome === 'committed') operation.end = ++this.#time;
  }

  apply({ name, values }: Writes): void {
    for (const key of keysOf(values)) {
      this.values[key] = merge(this.values[key], values[key] as string);
      this.operations.get(name)?.applied.push(key);
    }
  }

  get(key: Key): void {
    const operation = this.begin('GET');
    operation.reads[key] = this.values[key];
    operation.isOrderedByKey = this.values[key] === BLIND_VALUE;
    this.end(operation, 'committed');
  }

  set(key: Key): void {
    const operation = this.begin('SET');
    operation.writes[key] = BLIND_VALUE;
    operation.isOrderedByKey = true;
    this.apply({ name: operation.name, values: operation.writes });
    this.end(operation, 'committed');
  }

  flush(): void {
    const operation = this.begin('FLUSH');
    for (const key of KEYS) operation.writes[key] = '';
    Object.assign(this.values, operation.writes);
    this.end(operation, 'committed');
    this.#flushTime = this.#time;
  }

  /** Describes an operation that has not taken effect once and whole, or against its outcome. */
  findTornOperation(): string | undefined {
    for (const operation of this.operations.values()) {
      const { applied, outcome, start, writes } = operation;
      if (applied.length === 0 && outcome !== 'committed') continue;
      const isComplete = start < this.#flushTime || applied.length === keysOf(writes).length;
      if (outcome === 'aborted' || !isComplete || new Set(applied).size < applied.length) {
        return `${describe(operation)} is ${outcome}, and has written [${applied}]`;
      }
    }
    return undefined;
  }

  /** Describes the history, unless some order of its operations explains all reads and the end. */
  findAnomaly(): string | undefined {
    const effective = [...this.operations.values()].filter(({ applied, outcome }) => {
      return outcome === 'committed' || applied.length > 0;
    });
    if (this.#hasOrder(effective, { a: '', b: '', c: '' })) return undefined;
    return `${effective.map(describe).join(', ')} end with ${JSON.stringify(this.values)}`;
  }

  #hasOrder(remaining: readonly Operation[], values: Values): boolean {
    if (remaining.length === 0) return KEYS.every((key) => values[key] === this.values[key]);
    return remaining.some((next, index) => {
      if (remaining.some((other) => mustPrecede(other, next))) return false;
      if (keysOf(next.reads).some((key) => next.reads[key] !== values[key])) return false;
      return this.#hasOrder(remaining.toSpliced(index, 1), { ...values, ...next.writes });
    });
  }
}

function mustPrecede(earlier: Operation, later: Operation): boolean {
  if (earlier.end > later.start) return false;
  const uses = ({ reads, writes }: Operation, key: Key) => key in reads || key in writes;
  return !earlier.isOrderedByKey || KEYS.some((key) => uses(earlier, key) && uses(later, key));
}

function describe({ name, reads, writes }: Operation): string {
  return `${name} ${JSON.stringify(reads)} → ${JSON.stringify(writes)}`;
}
