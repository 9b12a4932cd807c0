// Random histories of one active-active key, and the oracles that judge them:
//
//   specification   every copy shows what specification.ts computes from the commands it has seen
//   derivation      the table of every copy yields the value that the copy shows
//   laws            the merge is commutative, associative and idempotent
//   contexts        copies with equal contexts have equal tables, as digests assume
//   convergence     after anti-entropy, all primaries have seen everything

import { isDeepStrictEqual } from 'node:util';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { siblingOf } from '../../../src/dynamo/crdt/sibling-tables.ts';
import { SimRandom } from '../../world/sim-random.ts';
import { readValue } from './commands.ts';
import { type Copy, haveSameContext, type Primary, Replicas } from './replicas.ts';
import { RULES, type Rules, wholeTableOf } from './rules.ts';
import { type CollectionType, type Command, type KeyType, Outcome } from './specification.ts';

const STEPS = 60;
const TRIPLES = 12;
const NAMES = ['a', 'b', 'c'];
/** Most histories use few types, so that they have many conflicts within one type. */
const TYPE_MIXES: readonly (readonly KeyType[])[] = [
  ['string'],
  ['hash'],
  ['set'],
  ['zset'],
  ['string', 'hash'],
  ['string', 'hash', 'set', 'zset'],
];

export interface History {
  /** The steps, and the complaint of an oracle if there is one. */
  readonly steps: readonly string[];
  readonly violation: string | undefined;
  /** The number of dead copies that purges have erased. */
  readonly erasedCount: number;
}

export function runHistory(seed: number, defect: Partial<Rules> = {}): History {
  const search = new Search(new SimRandom(seed), { ...RULES, ...defect });
  let violation: string | undefined;
  try {
    search.run();
  } catch (error) {
    if (!(error instanceof Violation)) throw new Error(search.steps.join('\n'), { cause: error });
    violation = error.message;
  }
  return { steps: search.steps, violation, erasedCount: search.replicas.erasedCount };
}

class Violation extends Error {}

class Search {
  readonly steps: string[] = [];
  readonly replicas: Replicas;
  readonly #random: SimRandom;
  readonly #types: readonly KeyType[];

  constructor(random: SimRandom, rules: Rules) {
    this.#random = random;
    this.#types = this.#random.pick(TYPE_MIXES);
    const skewMs = this.#random.pick([0, 0, 30, 3_000]);
    this.replicas = new Replicas(rules, [0, skewMs, -skewMs, 0]);
  }

  run(): void {
    const { replicas } = this;
    const { copies, primaries } = replicas;
    for (let step = 0; step < STEPS; step++) {
      const checked = copies.length;
      replicas.nowMs += this.#random.pick([0, 0, 1, 10, 100]);
      this.#step();
      for (const copy of new Set(copies.slice(checked))) this.#checkCopy(copy);
    }
    for (let triple = 0; triple < TRIPLES; triple++) this.#checkLaws();
    this.#checkContexts();
    replicas.repair();
    for (const { copy } of primaries) this.#checkCopy(copy);
  }

  #step(): void {
    const { replicas } = this;
    const { copies, primaries } = replicas;
    const primary = this.#random.pick(primaries);
    const other = this.#random.pick(primaries);
    const command = this.#command();
    const majority = primaries.filter((each) => each !== other);
    const actions: Record<string, [weight: number, act: () => void]> = {
      write: [35, () => replicas.writeDirectly(primary, command)],
      backdated: [2, () => replicas.writeDirectly(primary, command, { isBackdated: true })],
      logged: [7, () => replicas.writeThroughLog(primary, command, majority)],
      crashes: [1, () => replicas.writeAfterCrashes(primary, command)],
      outside: [2, () => this.#writeFromOutside(primary)],
      receive: [22, () => replicas.deliver(primary, other.copy)],
      late: [8, () => copies.length > 0 && replicas.deliver(primary, this.#random.pick(copies))],
      repair: [2, () => replicas.repair()],
      restart: [4, () => replicas.restart(primary)],
      strip: [5, () => replicas.strip(primary)],
      close: [4, () => replicas.close(primary)],
      purge: [8, () => this.#purge()],
    };
    let draw = this.#below(100);
    const [name, [, act]] = Object.entries(actions).find(([, [weight]]) => (draw -= weight) < 0)!;
    const nodes = `${primaries.indexOf(primary) + 1} (${primaries.indexOf(other) + 1})`;
    const checked = copies.length;
    this.steps.push(`${replicas.nowMs % 1e6} ${name} ${nodes} ${JSON.stringify(command)}`);
    act();
    if (copies.length === checked && name !== 'restart' && name !== 'purge') this.steps.pop();
  }

  #purge(): void {
    do this.replicas.advancePurge();
    while (this.#random.chance(0.6));
  }

  #writeFromOutside(primary: Primary): void {
    const type = this.#random.pick(this.#types);
    const expiresAt = this.#expiry();
    const command: Command =
      type === 'string'
        ? { kind: 'set', value: 'outside', expiresAt }
        : { kind: 'store', type, names: NAMES };
    this.replicas.writeFromOutside(primary, command, expiresAt);
  }

  #command(): Command {
    const type = this.#random.pick(this.#types);
    const draw = this.#below(100);
    if (draw < 10) return { kind: 'delete' };
    if (draw < 28) return { kind: 'expire', expiresAt: this.#expiry() };
    const amount = this.#random.pick([1, 2, 5, -3, 0.25]);
    const number = String(100 * this.#below(9));
    const value = this.#below(4) === 0 ? `text${number}` : number;
    if (type !== 'string')
      return this.#collectionCommand(type, { amount, value: type === 'hash' ? value : number });
    return draw < 55
      ? { kind: 'set', value, expiresAt: this.#expiry() }
      : { kind: 'add', type, name: '', amount };
  }

  #collectionCommand(
    type: CollectionType,
    { amount, value }: { amount: number; value: string },
  ): Command {
    const name = this.#random.pick(NAMES);
    const draw = this.#below(100);
    if (draw < 4) return { kind: 'store', type, names: [name] };
    if (draw < 35) return { kind: 'remove', type, name };
    if (draw < 65 && type !== 'set') return { kind: 'add', type, name, amount };
    return { kind: 'write', type, name, value: type === 'set' ? '' : value };
  }

  #expiry(): number {
    const lifeMs = this.#random.pick([0, 0, 15, 120, 400]);
    return lifeMs === 0 ? 0 : this.replicas.nowMs + lifeMs;
  }

  #checkCopy({ object, seen }: Copy): void {
    const { nowMs } = this.replicas;
    const shown = readValue(object, nowMs);
    const expected = new Outcome(seen).read();
    const isLive =
      expected !== undefined && (expected.expiresAt === 0 || expected.expiresAt > nowMs);
    checkEqual(shown, isLive ? expected : undefined, 'specification');
    const siblings = object.siblings.map((sibling) => siblingOf(wholeTableOf(sibling)));
    checkEqual(readValue({ ...object, siblings }, nowMs), shown, 'derivation');
  }

  #checkLaws(): void {
    const { replicas } = this;
    if (replicas.copies.length === 0) return;
    const a = this.#random.pick(replicas.copies);
    const b = this.#random.pick(replicas.copies);
    const c = this.#random.pick(replicas.copies);
    const both = replicas.merge(a, b);
    const all = replicas.merge(both, c);
    this.#checkSame(both, replicas.merge(b, a), 'commutativity');
    this.#checkSame(all, replicas.merge(a, replicas.merge(b, c)), 'associativity');
    this.#checkSame(all, replicas.merge(all, b), 'idempotence');
    this.#checkCopy(all);
    replicas.copies.push(both, all);
  }

  #checkContexts(): void {
    const distinct: Copy[] = [];
    for (const copy of this.replicas.copies) {
      const same = distinct.find(({ object }) => haveSameContext(object, copy.object));
      if (same === undefined) distinct.push(copy);
      else this.#checkSame(same, copy, 'contexts');
    }
  }

  #checkSame({ object: a }: Copy, { object: b }: Copy, oracle: string): void {
    const { nowMs } = this.replicas;
    checkEqual(readValue(a, nowMs), readValue(b, nowMs), oracle);
    // A purge may have erased one of two dead copies.
    if (a.siblings.length === 0 || b.siblings.length === 0) return;
    checkEqual(itemsOf(a), itemsOf(b), oracle);
  }

  #below(limit: number): number {
    return Math.floor(this.#random.unit() * limit);
  }
}

/** Returns the table of a copy without what a stub has lost. */
function itemsOf({ siblings }: StoredObject) {
  const { entries, resets, versions } = wholeTableOf(siblings[0]!);
  return {
    versions: versions.map(({ actor, counter }) => ({ actor, counter })),
    entries: entries.map((entry) =>
      entry.type === 'string' ? { ...entry, value: undefined } : entry,
    ),
    resets,
  };
}

function checkEqual(actual: unknown, expected: unknown, oracle: string): void {
  if (isDeepStrictEqual(actual, expected)) return;
  throw new Violation(
    `${oracle}: ${JSON.stringify(actual)} instead of ${JSON.stringify(expected)}`,
  );
}
