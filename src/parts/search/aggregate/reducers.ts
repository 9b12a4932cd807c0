// The reducers of GROUPBY. All are exact, also those that Redis estimates. A reducer of numbers
// skips the rows in which its property is missing or is not a number.

import type { RandomIndexes } from '../../datatypes/random-indexes.ts';
import { afterSteps, type MaybeSteps, sortInSteps } from '../../datatypes/steps.ts';
import { abbreviate, OptionReader, refuse, refuseUnsupported } from '../option-reader.ts';
import type { MapKey, MapKeys } from './map-keys.ts';
import {
  type Cell,
  compareForSorting,
  identify,
  isList,
  measureCell,
  readCell,
  toNumber,
  type Value,
} from './values.ts';

/** The limit of Redis. */
export const SAMPLE_SIZE_MAX = 1_000;
/** An entry of a map or a set, with its average spare capacity. */
const ENTRY_BYTES = 48;
/** A number in a growing array, and in the copies that sorting makes. */
const COLLECTED_NUMBER_BYTES = 24;

export interface ReducerContext {
  readonly random: RandomIndexes;
  readonly mapKeys: MapKeys;
  /** Counts the memory that accumulators keep. A negative number releases bytes. */
  hold(bytes: number): void;
  /** Counts the work of visiting a value. */
  visit(value: Value): void;
}

/** The state of a reducer for one group. */
export interface Accumulator {
  add(cells: readonly Cell[]): void;
  finish(): MaybeSteps<Value>;
}

export interface Reducer {
  /** Whether its result depends on the order of the rows. */
  readonly needsOrder: boolean;
  begin(context: ReducerContext): Accumulator;
}

/** Reads the arguments of a reducer. `readSlot` reads the name of a property, and finds it. */
type ReducerParser = (reader: OptionReader, readSlot: () => number) => Reducer['begin'];

const PARSERS = new Map(
  Object.entries<ReducerParser>({
    COUNT: (reader) => (reader.isAtEnd ? count : refuse('Count accepts 0 values only')),
    COUNT_DISTINCT: (_, readSlot) => countDistinct(readSlot()),
    COUNT_DISTINCTISH: (_, readSlot) => countDistinct(readSlot()),
    SUM: (_, readSlot) => sum(readSlot(), (total) => total),
    AVG: (_, readSlot) => sum(readSlot(), (total, size) => total / size),
    MIN: (_, readSlot) => fold(readSlot(), Math.min),
    MAX: (_, readSlot) => fold(readSlot(), Math.max),
    STDDEV: (_, readSlot) => measureDeviation(readSlot()),
    QUANTILE: parseQuantile,
    TOLIST: (_, readSlot) => listDistinct(readSlot()),
    FIRST_VALUE: parseFirstValue,
    RANDOM_SAMPLE: parseSample,
  }),
);
const UNSUPPORTED = ['COLLECT', 'HLL', 'HLL_SUM'];
const ORDERED = ['FIRST_VALUE', 'TOLIST'];

export function parseReducer(
  spelling: string,
  words: readonly Buffer[],
  findSlot: (name: string) => number,
): Reducer {
  const name = spelling.toUpperCase();
  if (UNSUPPORTED.includes(name)) refuseUnsupported(`the reducer ${name}`);
  const parse = PARSERS.get(name) ?? refuse(`No such reducer: ${abbreviate(spelling)}`);
  const reader = new OptionReader(words);
  const begin = parse(reader, () => {
    if (reader.isAtEnd) refuse(`Missing arguments for ${name}`);
    return findSlot(reader.readText(name).replace(/^@/, ''));
  });
  if (!reader.isAtEnd) {
    const { position } = reader;
    const word = abbreviate(reader.readText(name));
    refuse(`Unknown argument \`${word}\` at position ${position} for ${name}`);
  }
  return { needsOrder: ORDERED.includes(name), begin };
}

/** Visits the elements of a list, or a single value. */
function forEachElement(cell: Cell, context: ReducerContext, visit: (value: Value) => void): void {
  const value = readCell(cell);
  if (value === undefined) return;
  for (const element of isList(value) ? value : [value]) {
    context.visit(element);
    visit(element);
  }
}

function readNumber(cell: Cell, context: ReducerContext): number | undefined {
  if (typeof cell === 'number') return cell;
  const value = readCell(cell) ?? null;
  context.visit(value);
  return toNumber(value);
}

function count(): Accumulator {
  let size = 0;
  return {
    add() {
      size += 1;
    },
    finish: () => size,
  };
}

function countDistinct(slot: number): Reducer['begin'] {
  return (context) => {
    const seen = new Set<MapKey>();
    return {
      add(cells) {
        const value = readCell(cells[slot]) ?? null;
        if (value === null) return;
        context.visit(value);
        const identity = identify(value);
        const key = context.mapKeys.toKey(identity);
        if (!seen.has(key)) context.hold(ENTRY_BYTES + measureCell(identity));
        seen.add(key);
      },
      finish: () => seen.size,
    };
  };
}

function sum(slot: number, conclude: (total: number, size: number) => number): Reducer['begin'] {
  return (context) => {
    let total = 0;
    let size = 0;
    return {
      add(cells) {
        const number = readNumber(cells[slot], context);
        if (number === undefined) return;
        total += number;
        size += 1;
      },
      finish: () => (size === 0 ? Number.NaN : conclude(total, size)),
    };
  };
}

/** Without arguments, `choose` returns the result for a group without numbers. */
function fold(slot: number, choose: (...numbers: number[]) => number): Reducer['begin'] {
  return (context) => {
    let chosen = choose();
    return {
      add(cells) {
        const number = readNumber(cells[slot], context);
        if (number !== undefined && !Number.isNaN(number)) chosen = choose(chosen, number);
      },
      finish: () => chosen,
    };
  };
}

/** Computes the standard deviation of a sample by Welford's method. */
function measureDeviation(slot: number): Reducer['begin'] {
  return (context) => {
    let size = 0;
    let mean = 0;
    let squares = 0;
    const add = (value: Value) => {
      const number = toNumber(value);
      if (number === undefined) return;
      const distance = number - mean;
      size += 1;
      mean += distance / size;
      squares += distance * (number - mean);
    };
    return {
      add: (cells) => forEachElement(cells[slot], context, add),
      finish: () => (size > 1 ? Math.sqrt(squares / (size - 1)) : 0),
    };
  };
}

/** The result is the least number that is not below the given fraction of all numbers. */
function parseQuantile(reader: OptionReader, readSlot: () => number): Reducer['begin'] {
  const slot = readSlot();
  const fraction = reader.readNumber('QUANTILE');
  if (fraction < 0 || fraction > 1) refuse('Percentage must be between 0.0 and 1.0');
  // A third argument sets the resolution of Redis' estimate.
  if (!reader.isAtEnd) reader.readCount('QUANTILE');
  return (context) => {
    const numbers: number[] = [];
    const add = (value: Value) => {
      const number = toNumber(value);
      if (number === undefined || Number.isNaN(number)) return;
      context.hold(COLLECTED_NUMBER_BYTES);
      numbers.push(number);
    };
    return {
      add: (cells) => forEachElement(cells[slot], context, add),
      finish: () =>
        afterSteps(sortInSteps(numbers, compareForSorting), (sorted: number[]) => {
          return sorted[Math.max(0, Math.ceil(fraction * sorted.length) - 1)] ?? Number.NaN;
        }),
    };
  };
}

function listDistinct(slot: number): Reducer['begin'] {
  return (context) => {
    const values = new Map<MapKey, Value>();
    const add = (value: Value) => {
      const identity = identify(value);
      const key = context.mapKeys.toKey(identity);
      if (values.has(key)) return;
      context.hold(ENTRY_BYTES + measureCell(identity) + measureCell(value));
      values.set(key, value);
    };
    return {
      add: (cells) => forEachElement(cells[slot], context, add),
      finish: () => [...values.values()],
    };
  };
}

/** Reads `property [BY property [ASC | DESC]]`. Rows without the second property come last. */
function parseFirstValue(reader: OptionReader, readSlot: () => number): Reducer['begin'] {
  const slot = readSlot();
  const rankSlot = reader.skip('BY') ? readSlot() : undefined;
  const sign = rankSlot !== undefined && !reader.skip('ASC') && reader.skip('DESC') ? -1 : 1;
  return (context) => {
    let first: Value | undefined;
    let firstRank: Value = null;
    let bytes = 0;
    return {
      add(cells) {
        const rank = rankSlot === undefined ? null : (readCell(cells[rankSlot]) ?? null);
        context.visit(rank);
        const isBetter =
          rank !== null && (firstRank === null || sign * compareForSorting(rank, firstRank) < 0);
        if (first !== undefined && !isBetter) return;
        first = readCell(cells[slot]) ?? null;
        firstRank = rank;
        context.hold(-bytes);
        bytes = measureCell(first) + measureCell(rank);
        context.hold(bytes);
      },
      finish: () => first ?? null,
    };
  };
}

/** Keeps a reservoir, so that each row is equally likely to be in the sample. */
function parseSample(reader: OptionReader, readSlot: () => number): Reducer['begin'] {
  const slot = readSlot();
  const size = reader.readCount('RANDOM_SAMPLE');
  if (size > SAMPLE_SIZE_MAX) refuse('Sample size too large');
  return (context) => {
    const sample: Value[] = [];
    let seen = 0;
    return {
      add(cells) {
        const value = readCell(cells[slot]);
        if (value === undefined) return;
        seen += 1;
        const at = seen <= size ? seen - 1 : (context.random.withRepeats(seen, 1)[0] as number);
        if (at >= size) return;
        context.hold(measureCell(value) - (at < sample.length ? measureCell(sample[at]) : 0));
        sample[at] = value;
      },
      finish: () => sample,
    };
  };
}
