// The orders in which the operations of a history may have taken effect. Redis has three rules:
//
// 1. The operations of a connection take effect in their order.
// 2. An operation takes effect before every operation that is sent after its reply.
// 3. When a key has an element, its longest blocked client is served before anything else happens.
//
// Each of the EXCUSES relaxes a rule, and has a line in docs/concepts/guarantees.md.

import type { History, Operation } from './history.ts';
import { awaitedKeysOf, keysOf, type State } from './redis-model.ts';

/** Maps each excuse to the words with which its line in the guarantees begins. */
export const EXCUSES = {
  'plain-pipeline': 'Consecutive plain commands run side by side.',
  'racing-set': 'A plain `SET` does not wait for commands that race with it.',
  'reserved-key': 'Across groups, a blocked client is served a moment after the push.',
} as const;

export type Excuse = keyof typeof EXCUSES;

export function listExcuses(keyspace: { isLinearizable: boolean; isSpread: boolean }): Excuse[] {
  const excuses: Excuse[] = keyspace.isSpread ? ['reserved-key'] : [];
  if (!keyspace.isLinearizable) excuses.push('plain-pipeline', 'racing-set');
  return excuses;
}

export class OrderRules {
  readonly #history: History;
  readonly #excuses: ReadonlySet<Excuse>;

  constructor(history: History, excuses: readonly Excuse[]) {
    this.#history = history;
    this.#excuses = new Set(excuses);
  }

  /**
   * Yields the history, and then each variant in which MGET or EXISTS reads the value of a racing
   * SET by a separate GET. The other keys of such a read remain one atomic operation.
   */
  *listVariants(from = 0): Generator<History> {
    const operation = this.#history[from];
    if (operation === undefined) return yield [];
    const splits = this.#listSplits(operation);
    for (const rest of this.listVariants(from + 1)) {
      for (const parts of splits) yield [...parts, ...rest];
    }
  }

  /** Applies the first two rules. */
  mustPrecede(earlier: Operation, later: Operation): boolean {
    if (earlier.partOf !== undefined && earlier.partOf === later.partOf) return false;
    const excuses = this.#excuses;
    const between = this.#listPipelined(earlier, later);
    if (between.length === 0 && earlier.repliedAt > later.sentAt) return false;
    if (excuses.has('plain-pipeline') && between.length > 0 && between.every(isPlain)) {
      return shareKey(earlier, later) && (isPlainSet(earlier) || isPlainSet(later));
    }
    if (shareKey(earlier, later)) return true;
    const set = this.#findSetOf(earlier);
    return !(excuses.has('racing-set') && set && this.#hasRivalUntil(set, later));
  }

  /** Applies the third rule. `blocked` has the clients that still wait, the longest first. */
  overtakesBlocked(next: Operation, blocked: readonly Operation[], state: State): boolean {
    const readyKeys = blocked.flatMap(awaitedKeysOf).filter((key) => state.has(key));
    if (readyKeys.length === 0) return false;
    if (this.#excuses.has('reserved-key')) {
      return (
        !isBlocking(next) && listKeysWithoutPushes(next).some((key) => readyKeys.includes(key))
      );
    }
    return !readyKeys.some((key) => {
      return blocked.find((each) => awaitedKeysOf(each).includes(key)) === next;
    });
  }

  /** Returns the ways to split an operation. The first way leaves it whole. */
  #listSplits(read: Operation): History[] {
    const splits: History[] = [[read]];
    if (!this.#excuses.has('racing-set') || !isReadOfKeys(read)) return splits;
    for (const set of this.#history.filter(isPlainSet)) {
      if (!this.#hasRivalUntil(set, read, read)) continue;
      for (const [remainder, ...gets] of [...splits]) {
        const parts = splitRead({ ...remainder!, partOf: read }, set);
        if (parts !== undefined) splits.push([...parts, ...gets]);
      }
    }
    return splits;
  }

  /** Returns the part of a pipeline from `first` to `last`, or nothing if there is no such part. */
  #listPipelined(first: Operation, last: Operation): History {
    if (first === last || first.connection !== last.connection) return [];
    if (first.sentAt !== last.sentAt) return [];
    return this.#history.slice(this.#history.indexOf(first), this.#history.indexOf(last) + 1);
  }

  /** Returns the operation if it is a plain SET, or the plain SET whose value it has got. */
  #findSetOf(operation: Operation): Operation | undefined {
    if (isPlainSet(operation)) return operation;
    if (!isGet(operation)) return undefined;
    return this.#history.find((set) => isPlainSet(set) && set.commands[0]![2] === operation.reply);
  }

  /** Whether a command for the leader races with the SET, and still runs when `later` is sent. */
  #hasRivalUntil(set: Operation, later: Operation, ignored?: Operation): boolean {
    return this.#history.some((rival) => {
      if (rival === ignored || !race(set, rival) || rival.repliedAt < later.sentAt) return false;
      // A plain command may go to the leader together with the rest of its pipeline.
      return this.#history.some((each) => each.sentAt === rival.sentAt && !isPlain(each));
    });
  }
}

function isPlainSet({ commands: [words], isTransaction }: Operation): boolean {
  return !isTransaction && words![0] === 'SET' && words!.length === 3;
}

function isGet({ commands: [words], isTransaction }: Operation): boolean {
  return !isTransaction && words![0] === 'GET';
}

/** A GET that is part of another read keeps the place of that read in its pipeline. */
function isPlain(operation: Operation): boolean {
  return isPlainSet(operation) || (isGet(operation) && operation.partOf === undefined);
}

function isReadOfKeys({ commands: [words], isTransaction }: Operation): boolean {
  return !isTransaction && (words![0] === 'MGET' || words![0] === 'EXISTS');
}

/**
 * Returns the read without the key of the SET, and a GET that returns the value of the SET. Returns
 * undefined if the reply cannot show that value. The count of EXISTS may stem from any of its keys.
 */
function splitRead(read: Operation, set: Operation): History | undefined {
  const [, key, value] = set.commands[0]!;
  const [name, ...keys] = read.commands[0]!;
  const at = keys.indexOf(key!);
  if (at < 0) return undefined;
  const get = { ...read, commands: [['GET', key!]], reply: value! };
  const remainder = { ...read, commands: [[name!, ...keys.toSpliced(at, 1)]] };
  const { reply } = read;
  if (typeof reply === 'number') return [{ ...remainder, reply: reply - 1 }, get];
  if (!Array.isArray(reply) || reply[at] !== value) return undefined;
  return [{ ...remainder, reply: reply.toSpliced(at, 1) }, get];
}

function isBlocking({ commands: [words], isTransaction }: Operation): boolean {
  return !isTransaction && (words![0] === 'BLPOP' || words![0] === 'BLMOVE');
}

/** A move pushes to its second key. */
function listKeysWithoutPushes({ commands }: Operation): readonly string[] {
  return commands.flatMap((words) => {
    if (words[0] === 'RPUSH') return [];
    return words[0]!.endsWith('LMOVE') ? words.slice(1, 2) : keysOf({ commands: [words] });
  });
}

function shareKey(a: Operation, b: Operation): boolean {
  const keys = keysOf(a);
  return keysOf(b).some((key) => keys.includes(key));
}

function race(a: Operation, b: Operation): boolean {
  const overlap = a.sentAt < b.repliedAt && b.sentAt < a.repliedAt;
  return overlap && a.connection !== b.connection && shareKey(a, b);
}
