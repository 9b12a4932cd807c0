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

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { Clock, Jobs } from '../../base/host/host.ts';
import { canonicalJson, isRecord, parseJson } from './canonical-json.ts';
import type { BrokenLaw, Law, LawVerdict } from './law-verdict.ts';
import type { MergeFunction, MergeInput } from './merge-function.ts';
import { badMerge } from './module-function.ts';
import { UserModuleRunner } from './user-module-runner.ts';

/** Number of random triples that are checked per family, in addition to all pairs. */
const TRIPLES_PER_FAMILY = 300;
const SHOWN_CHARACTERS_MAX = 120;

export function checkMergeLaws(
  fn: MergeFunction,
  families: readonly Family[],
  rng: Uint32Rng,
): LawVerdict {
  const trial = new Trial(fn);
  for (const { kind, values } of families) {
    const accepted = values.filter((each) => trial.accepts(each));
    const acceptsAll = accepted.length === values.length;
    if (kind === 'recorded' && !acceptsAll) break;
    if (kind === 'generated' && !acceptsAll) continue;
    const broken = brokenByPairs(trial, accepted) ?? brokenByTriples(trial, accepted, rng);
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
  readonly #accepted = new Set<string>();
  /** The distinct results of merging each accepted value with itself. */
  readonly #results = new Set<string>();
  readonly #fn: MergeFunction;

  constructor(fn: MergeFunction) {
    this.#fn = fn;
  }

  accepts(value: MergeInput): boolean {
    const result = this.#valueOf([value, value]);
    if (result !== undefined) {
      this.#accepted.add(latin1(value.value));
      this.#results.add(latin1(result));
      return true;
    }
    this.firstRefusal ??= `${this.#lastFailure} (for ${formatValue(value.value)})`;
    return false;
  }

  /** Returns the function's result if it is the same for all values; otherwise undefined. */
  constant(): string | undefined {
    const [result, ...others] = this.#results;
    const isConstant = result !== undefined && others.length === 0 && this.#accepted.size > 1;
    return isConstant ? formatValue(Buffer.from(result, 'latin1')) : undefined;
  }

  /** Checks one law on some values. Returns the two sides if they differ, otherwise undefined. */
  broken(law: Law, values: readonly MergeInput[], left: Expression, right: Expression) {
    const a = this.#valueOf(left);
    const b = this.#valueOf(right);
    if (a === undefined && b === undefined) return undefined;
    this.count += 1;
    if (a !== undefined && b !== undefined && Buffer.compare(a, b) === 0) return undefined;
    const shownValues = values.map(({ value }) => formatValue(value));
    return {
      kind: 'broken',
      law,
      values: shownValues,
      left: formatValue(a),
      right: formatValue(b),
    } as const;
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
  rng: Uint32Rng,
): BrokenLaw | undefined {
  if (family.length === 0) return undefined;
  const one = () => family[rng() % family.length] as MergeInput;
  for (let n = 0; n < TRIPLES_PER_FAMILY; n++) {
    const a = one();
    const b = one();
    const c = one();
    const broken = trial.broken('associative', [a, b, c], [[a, b], c], [a, [b, c]]);
    if (broken !== undefined) return broken;
  }
  return undefined;
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('latin1');
}

/** Formats a value for a message: as text if it is printable UTF-8, otherwise in hexadecimal. */
function formatValue(value: Uint8Array | undefined): string {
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
export async function validateMergeFunction(
  host: { readonly guests: Jobs; readonly clock: Clock },
  { name, module, recorded, recordedIn, corpusName }: Candidate,
): Promise<number> {
  const verdict = await new UserModuleRunner(host).checkLaws(module, recorded);
  switch (verdict.kind) {
    case 'lawful':
      return verdict.triedCount;
    case 'broken':
      throw unlawful(name, verdict, corpusName);
    case 'constant': {
      const values = recorded.length > 0 ? `the values of ${recordedIn}` : 'generated values';
      const why = `the merge function ${name} returns ${verdict.value} for all ${values}`;
      throw badMerge(`${why}, which discards their content`, adviseOnCorpus(corpusName));
    }
    case 'untried': {
      const values = recorded.length > 0 ? `a value of ${recordedIn}` : 'all generated values';
      const why = `the merge function ${name} throws on ${values}: ${verdict.why}`;
      throw badMerge(why, adviseOnCorpus(corpusName));
    }
    case 'failed':
    case 'late':
    case 'unbegun': {
      const why = `the merge function ${name} cannot be used: ${verdict.why}`;
      throw badMerge(why, 'Fix the module, and test it with kvorum keyspace check.');
    }
  }
}

function adviseOnCorpus(corpusName: string): string {
  return `Fix the function, or add sample values to ${corpusName}, one per line.`;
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
  const fix =
    'Make both results equal. If such values never occur, add realistic sample values to ' +
    `${corpusName}.`;
  return new KvorumError('UNLAWFUL_MERGE', message, fix);
}

/** A random number generator that returns an integer from 0 to 2^32 - 1. */
export type Uint32Rng = () => number;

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
export function createUint32Rng(seed: number): Uint32Rng {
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
export function sampleFamilies(recorded: readonly Uint8Array[], rng: Uint32Rng): Family[] {
  if (recorded.length > 0) {
    return [
      { kind: 'recorded', values: withTimes(recorded.slice(0, RECORDED_MAX)) },
      { kind: 'varied', values: withTimes(withVariations(recorded, rng)) },
    ];
  }
  return SHAPES.map((shape) => {
    const values = withTimes(Array.from({ length: PER_FAMILY }, () => shape(rng)));
    return { kind: 'generated', values };
  });
}

/** Gives each value a different time, in an order on which a function cannot rely. */
function withTimes(values: readonly Uint8Array[]): MergeInput[] {
  return values.map((value, index) => ({ value, time: 1 + ((index * 7) % values.length) }));
}

const SHAPES: readonly ((rng: Uint32Rng) => Buffer)[] = [
  (rng) => json(recordOf(rng, scalar)),
  (rng) => json(recordOf(rng, count)),
  (rng) => json(recordOf(rng, () => listOf(rng, word))),
  (rng) => json({ items: listOf(rng, word), at: count(rng) }),
  (rng) => json(listOf(rng, word)),
  (rng) => json(listOf(rng, count)),
  (rng) => json(number(rng)),
  (rng) => json(word(rng)),
  (rng) => Buffer.from(listOf(rng, word).join(',')),
  (rng) => Buffer.from(listOf(rng, (each) => each() % 256)),
];

function json(value: unknown): Buffer {
  return Buffer.from(canonicalJson(value));
}

function word(rng: Uint32Rng): string {
  return WORDS[rng() % WORDS.length] as string;
}

/**
 * Generates a non-negative number, because most numbers in objects and lists are prices, amounts or
 * times.
 */
function count(rng: Uint32Rng): number {
  return rng() % 3 === 0 ? (rng() % 2000) / 8 : rng() % 10;
}

function number(rng: Uint32Rng): number {
  return count(rng) - 100 * (rng() % 2);
}

function scalar(rng: Uint32Rng): unknown {
  return [word, count, () => rng() % 2 === 0][rng() % 3]?.(rng);
}

/** Generates a list of up to four distinct elements. */
function listOf<T>(rng: Uint32Rng, one: (rng: Uint32Rng) => T): T[] {
  return [...new Set(Array.from({ length: rng() % 5 }, () => one(rng)))];
}

function recordOf(rng: Uint32Rng, one: (rng: Uint32Rng) => unknown): Record<string, unknown> {
  const names = FIELDS.filter(() => rng() % 2 === 0);
  return Object.fromEntries(names.map((name) => [name, one(rng)]));
}

function withVariations(recorded: readonly Uint8Array[], rng: Uint32Rng): Uint8Array[] {
  const values = recorded.slice(0, VARIED_MAX / 2);
  for (let n = 0; values.length < VARIED_MAX && n < VARIED_MAX; n++) {
    const varied = variationOf(recorded[n % recorded.length] as Uint8Array, rng);
    if (varied !== undefined) values.push(varied);
  }
  return values;
}

/** Returns a value of the same shape with different content; undefined if the value is not JSON. */
function variationOf(value: Uint8Array, rng: Uint32Rng): Uint8Array | undefined {
  try {
    return json(varied(parseJson(value), rng));
  } catch {
    return undefined;
  }
}

function varied(value: unknown, rng: Uint32Rng): unknown {
  if (typeof value === 'number') return value + (rng() % 3);
  if (typeof value === 'boolean') return rng() % 2 === 0;
  if (Array.isArray(value)) {
    const left = rng() % (value.length + 1);
    return value.filter((_, index) => index !== left).map((each) => varied(each, rng));
  }
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, varied(each, rng)]));
}
