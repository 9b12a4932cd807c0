// Checks the laws of a merge function on sample values:
//
//   commutative    a · b = b · a
//   associative    (a · b) · c = a · (b · c)
//   idempotent     (a · b) · b = a · b, and so (a · a) · a = a · a
//
// The last law says that merging a value a second time changes nothing. It allows a · a to differ
// from a: functions on sets and JSON normalize their input, for example by sorting it.
//
// The laws do not forbid losing data: a function that returns {} for all values satisfies them. So
// a function must also return different results for some of the values.
//
// A function need not accept every value. If it throws on both sides of a law, that law is not
// checked; if it throws on one side only, the law is broken. It must accept all recorded values. A
// family of generated values counts only if the function accepts all of them, because a function
// written for objects returns irrelevant results for most numbers and lists too.

import { KvorumError, messageOf } from '../base/errors.ts';
import type { Clock, Jobs } from '../host/host.ts';
import { canonicalJson, isRecord, parseJson } from './canonical-json.ts';
import { GuestModules } from './guest-modules.ts';
import type { BrokenLaw, Law, LawVerdict } from './law-verdict.ts';
import type { MergeFunction, MergeInput } from './merge-function.ts';
import { badMerge } from './module-function.ts';

/** Number of random triples that are checked per family, in addition to all pairs. */
const TRIPLES_PER_FAMILY = 300;
const SHOWN_CHARACTERS_MAX = 120;

export function lawVerdict(fn: MergeFunction, families: readonly Family[], dice: Dice): LawVerdict {
  const trial = new Trial(fn);
  for (const { kind, values } of families) {
    const taken = values.filter((each) => trial.takes(each));
    const isWhole = taken.length === values.length;
    if (kind === 'recorded' && !isWhole) break;
    if (kind === 'generated' && !isWhole) continue;
    const broken = brokenByPairs(trial, taken) ?? brokenByTriples(trial, taken, dice);
    if (broken !== undefined) return broken;
  }
  const constant = trial.constant();
  if (constant !== undefined) return { kind: 'constant', value: constant };
  if (trial.count > 0) return { kind: 'lawful', triedCount: trial.count };
  return { kind: 'untried', why: trial.firstRefusal ?? 'there were no values' };
}

/** A value, or the merge of two expressions. */
type Expression = MergeInput | readonly [Expression, Expression];

class Trial {
  count = 0;
  /** The first value that the function rejected, and its error. */
  firstRefusal: string | undefined;
  #lastFailure = '';
  readonly #taken = new Set<string>();
  /** The distinct results of merging each accepted value with itself. */
  readonly #made = new Set<string>();
  readonly #fn: MergeFunction;

  constructor(fn: MergeFunction) {
    this.#fn = fn;
  }

  takes(value: MergeInput): boolean {
    const made = this.#valueOf([value, value]);
    if (made !== undefined) {
      this.#taken.add(latin1(value.value));
      this.#made.add(latin1(made));
      return true;
    }
    this.firstRefusal ??= `${this.#lastFailure} (for ${shown(value.value)})`;
    return false;
  }

  /** Returns the function's result if it is the same for all values; otherwise undefined. */
  constant(): string | undefined {
    const [made, ...others] = this.#made;
    const isConstant = made !== undefined && others.length === 0 && this.#taken.size > 1;
    return isConstant ? shown(Buffer.from(made, 'latin1')) : undefined;
  }

  /** Checks one law on some values. Returns the two sides if they differ, otherwise undefined. */
  broken(law: Law, values: readonly MergeInput[], left: Expression, right: Expression) {
    const [a, b] = [this.#valueOf(left), this.#valueOf(right)];
    if (a === undefined && b === undefined) return undefined;
    this.count += 1;
    if (a !== undefined && b !== undefined && Buffer.compare(a, b) === 0) return undefined;
    const shownValues = values.map(({ value }) => shown(value));
    return { kind: 'broken', law, values: shownValues, left: shown(a), right: shown(b) } as const;
  }

  /** Evaluates an expression. Returns undefined if the function throws. */
  #valueOf(expression: Expression): Uint8Array | undefined {
    try {
      return this.#fn.close(this.#stateOf(expression));
    } catch (error) {
      this.#lastFailure = messageOf(error);
      return undefined;
    }
  }

  #stateOf(expression: Expression): unknown {
    if ('value' in expression) return this.#fn.open(expression);
    const [a, b] = expression;
    return this.#fn.merge(this.#stateOf(a), this.#stateOf(b));
  }
}

function brokenByPairs(trial: Trial, family: readonly MergeInput[]): BrokenLaw | undefined {
  for (const a of family) {
    for (const b of family) {
      const broken =
        trial.broken('commutative', [a, b], [a, b], [b, a]) ??
        trial.broken('idempotent', [a, b], [[a, b], b], [a, b]);
      if (broken !== undefined) return broken;
    }
  }
  return undefined;
}

function brokenByTriples(
  trial: Trial,
  family: readonly MergeInput[],
  dice: Dice,
): BrokenLaw | undefined {
  if (family.length === 0) return undefined;
  const one = () => family[dice() % family.length] as MergeInput;
  for (let n = 0; n < TRIPLES_PER_FAMILY; n++) {
    const [a, b, c] = [one(), one(), one()];
    const broken = trial.broken('associative', [a, b, c], [[a, b], c], [a, [b, c]]);
    if (broken !== undefined) return broken;
  }
  return undefined;
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('latin1');
}

/** Formats a value for a message: as text if it is printable UTF-8, otherwise in hexadecimal. */
function shown(value: Uint8Array | undefined): string {
  if (value === undefined) return 'an error';
  const text = Buffer.from(value).toString('utf8');
  const isText = !/[\p{Cc}\uFFFD]/u.test(text);
  const whole = isText ? text : `0x${Buffer.from(value).toString('hex')}`;
  return whole.length <= SHOWN_CHARACTERS_MAX ? whole : `${whole.slice(0, SHOWN_CHARACTERS_MAX)}…`;
}

export interface Candidate {
  /** Name of the function in messages. */
  readonly name: string;
  /** URL of the module. */
  readonly module: string;
  /** Recorded values, as they were stored. If there are none, values are generated. */
  readonly recorded: readonly Uint8Array[];
  /** The source of the recorded values, for messages. */
  readonly recordedIn: string;
  /** Name of the file for recorded values, whether or not it exists. */
  readonly corpusName: string;
}

const EQUATIONS: Readonly<Record<BrokenLaw['law'], readonly [string, string]>> = {
  commutative: ['merge(a, b)', 'merge(b, a)'],
  associative: ['merge(merge(a, b), c)', 'merge(a, merge(b, c))'],
  idempotent: ['merge(merge(a, b), b)', 'merge(a, b)'],
};

/**
 * Checks a merge function before it is used. It must satisfy the laws on the values recorded next
 * to its module, or on generated values if there are none. This is not a proof, but it catches
 * functions that count, concatenate or prefer their first argument.
 *
 * Returns the number of law checks. Rejects with BAD_MERGE if the module is unusable, accepts no
 * values or returns a constant, and with UNLAWFUL_MERGE and a counter-example if it breaks a law.
 */
export async function register(
  host: { readonly guests: Jobs; readonly clock: Clock },
  { name, module, recorded, recordedIn, corpusName }: Candidate,
): Promise<number> {
  const verdict = await new GuestModules(host).tryLaws(module, recorded);
  switch (verdict.kind) {
    case 'lawful':
      return verdict.triedCount;
    case 'broken':
      throw unlawful(name, verdict, corpusName);
    case 'constant': {
      const values = recorded.length > 0 ? `the values of ${recordedIn}` : 'generated values';
      const why = `the merge function ${name} makes ${verdict.value} of all ${values}`;
      throw badMerge(`${why}: nothing is left of them`, correctIt(corpusName));
    }
    case 'untried': {
      const values = recorded.length > 0 ? `a value of ${recordedIn}` : 'all generated values';
      const why = `the merge function ${name} throws on ${values}: ${verdict.why}`;
      throw badMerge(why, correctIt(corpusName));
    }
    case 'failed':
    case 'late':
    case 'unbegun': {
      const why = `the merge function ${name} cannot be used: ${verdict.why}`;
      throw badMerge(why, 'Correct the module; kvorum keyspace check tries it.');
    }
  }
}

function correctIt(corpusName: string): string {
  return `Correct it; values that it is made for stand in ${corpusName}, one a line.`;
}

function unlawful(
  name: string,
  { law, values, left, right }: BrokenLaw,
  corpusName: string,
): KvorumError {
  const [leftText, rightText] = EQUATIONS[law];
  const named = values.map((value, index) => `${'abc'[index]} = ${value}`).join(', ');
  const sides = `${leftText} is ${left}, but ${rightText} is ${right}`;
  const message = `the merge function ${name} is not ${law}: for ${named}, ${sides}`;
  const fix = `Make the two equal; if no such value occurs, put those that do into ${corpusName}.`;
  return new KvorumError('UNLAWFUL_MERGE', message, fix);
}

/** A random number generator that returns an integer from 0 to 2^32 - 1. */
export type Dice = () => number;

/**
 * A set of values that may be merged with each other. A `varied` family has recorded values and
 * variations of them.
 */
export interface Family {
  readonly kind: 'recorded' | 'varied' | 'generated';
  readonly values: readonly MergeInput[];
}

const PER_FAMILY = 12;
/** Maximum number of recorded values, because all pairs are checked. */
const RECORDED_MAX = 60;
const VARIED_MAX = 30;
const WORDS = ['milk', 'eggs', 'bread', 'tea', 'salt', 'Öl', ''];
const FIELDS = ['a', 'b', 'name', 'count'];

/**
 * A linear congruential generator (Press et al.: "Numerical Recipes", 3rd ed., 2007, section 7.1).
 */
export function diceFrom(seed: number): Dice {
  let state = seed >>> 0;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    // The low bits of such a generator are hardly random, so the halves are swapped.
    return ((state >>> 16) | (state << 16)) >>> 0;
  };
}

/**
 * Returns the values on which the laws are checked. Recorded values are best, because they show
 * what the application really stores; if there are any, only they and small variations of them are
 * used. Otherwise values of common shapes are generated. Each shape is a separate family, because a
 * function never has to merge a number with a list.
 */
export function sampleFamilies(recorded: readonly Uint8Array[], dice: Dice): Family[] {
  if (recorded.length > 0) {
    return [
      { kind: 'recorded', values: timed(recorded.slice(0, RECORDED_MAX)) },
      { kind: 'varied', values: timed(withVariations(recorded, dice)) },
    ];
  }
  return SHAPES.map((shape) => {
    const values = timed(Array.from({ length: PER_FAMILY }, () => shape(dice)));
    return { kind: 'generated', values };
  });
}

/** Gives each value a different time, in an order on which a function cannot rely. */
function timed(values: readonly Uint8Array[]): MergeInput[] {
  return values.map((value, index) => ({ value, time: 1 + ((index * 7) % values.length) }));
}

const SHAPES: readonly ((dice: Dice) => Buffer)[] = [
  (dice) => json(recordOf(dice, scalar)),
  (dice) => json(recordOf(dice, count)),
  (dice) => json(recordOf(dice, () => listOf(dice, word))),
  (dice) => json({ items: listOf(dice, word), at: count(dice) }),
  (dice) => json(listOf(dice, word)),
  (dice) => json(listOf(dice, count)),
  (dice) => json(number(dice)),
  (dice) => json(word(dice)),
  (dice) => Buffer.from(listOf(dice, word).join(',')),
  (dice) => Buffer.from(listOf(dice, (each) => each() % 256)),
];

function json(value: unknown): Buffer {
  return Buffer.from(canonicalJson(value));
}

function word(dice: Dice): string {
  return WORDS[dice() % WORDS.length] as string;
}

/**
 * Generates a non-negative number, because most numbers in objects and lists are prices, amounts or
 * times.
 */
function count(dice: Dice): number {
  return dice() % 3 === 0 ? (dice() % 2000) / 8 : dice() % 10;
}

function number(dice: Dice): number {
  return count(dice) - 100 * (dice() % 2);
}

function scalar(dice: Dice): unknown {
  return [word, count, () => dice() % 2 === 0][dice() % 3]?.(dice);
}

/** Generates a list of up to four distinct elements. */
function listOf<T>(dice: Dice, one: (dice: Dice) => T): T[] {
  return [...new Set(Array.from({ length: dice() % 5 }, () => one(dice)))];
}

function recordOf(dice: Dice, one: (dice: Dice) => unknown): Record<string, unknown> {
  const names = FIELDS.filter(() => dice() % 2 === 0);
  return Object.fromEntries(names.map((name) => [name, one(dice)]));
}

function withVariations(recorded: readonly Uint8Array[], dice: Dice): Uint8Array[] {
  const values = recorded.slice(0, VARIED_MAX / 2);
  for (let n = 0; values.length < VARIED_MAX && n < VARIED_MAX; n++) {
    const varied = variationOf(recorded[n % recorded.length] as Uint8Array, dice);
    if (varied !== undefined) values.push(varied);
  }
  return values;
}

/** Returns a value of the same shape with different content; undefined if the value is not JSON. */
function variationOf(value: Uint8Array, dice: Dice): Uint8Array | undefined {
  try {
    return json(varied(parseJson(value), dice));
  } catch {
    return undefined;
  }
}

function varied(value: unknown, dice: Dice): unknown {
  if (typeof value === 'number') return value + (dice() % 3);
  if (typeof value === 'boolean') return dice() % 2 === 0;
  if (Array.isArray(value)) {
    const left = dice() % (value.length + 1);
    return value.filter((_, index) => index !== left).map((each) => varied(each, dice));
  }
  if (!isRecord(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [name, varied(each, dice)]),
  );
}
