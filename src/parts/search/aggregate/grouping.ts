// The stage of GROUPBY. A row with lists in its key properties belongs to one group for each
// combination of their elements. The groups leave in the order of their keys, so that all nodes
// return the same pages.

import { type Steps, sortInSteps, stepsOf } from '../../datatypes/steps.ts';
import { COSTS } from '../work-meter.ts';
import { type MapKey, MapKeys } from './map-keys.ts';
import type { Grouping } from './plan.ts';
import type { Accumulator, ReducerContext } from './reducers.ts';
import { Row, type RowStream, type StageContext } from './rows.ts';
import {
  type Cell,
  compareForSorting,
  identify,
  isList,
  measureCell,
  readCell,
  type Value,
} from './values.ts';

/** The objects of a group with its entry in the map, and the closures of one accumulator. */
const GROUP_BYTES = 200;
const ACCUMULATOR_BYTES = 320;

interface Group {
  readonly keys: readonly Cell[];
  readonly accumulators: readonly Accumulator[];
}

export function* groupRows(input: RowStream, stage: Grouping, context: StageContext): RowStream {
  const { meter } = context;
  const table = new GroupTable(stage, context);
  for (const item of input) {
    if (!(item instanceof Row)) yield item;
    else {
      const keys = stage.slots.map((slot) => item.cells[slot] ?? null);
      if (keys.some(isList)) yield* table.addCombinations(keys, item);
      else table.add(keys, item);
    }
  }
  const groups = yield* table.listGroups();
  context.total = groups.length;
  context.isCutShort = false;
  for (const [rank, { keys, accumulators }] of groups.entries()) {
    const cells = [...keys];
    for (const accumulator of accumulators) cells.push(yield* stepsOf(accumulator.finish()));
    yield new Row('', rank, cells);
    meter.charge(COSTS.visit * (1 + cells.length));
    if (meter.isStepOver()) yield;
  }
  table.release();
}

class GroupTable implements ReducerContext {
  readonly random: ReducerContext['random'];
  readonly mapKeys = new MapKeys();
  readonly #stage: Grouping;
  readonly #context: StageContext;
  readonly #groups = new Map<Value | MapKey | undefined, Group>();
  #bytes = 0;

  constructor(stage: Grouping, context: StageContext) {
    this.random = context.random;
    this.#stage = stage;
    this.#context = context;
  }

  hold(bytes: number): void {
    this.#bytes += bytes;
    this.#context.memory.add(bytes);
  }

  release(): void {
    this.hold(-this.#bytes);
  }

  visit(value: Value): void {
    this.#context.meter.charge(measureCell(value));
  }

  add(keys: readonly Cell[], { cells }: Row): void {
    const values = keys.map((key) => readCell(key) ?? null);
    for (const value of values) this.visit(value);
    // A single key needs no text of its own.
    const identity = values.length === 1 ? values[0] : identify(values);
    const mapKey = typeof identity === 'string' ? this.mapKeys.toKey(identity) : identity;
    let group = this.#groups.get(mapKey);
    if (group === undefined) {
      const accumulators = this.#stage.reducers.map(({ begin }) => begin(this));
      group = { keys: [...keys], accumulators };
      this.hold(GROUP_BYTES + ACCUMULATOR_BYTES * accumulators.length);
      for (const key of [...keys, identity]) this.hold(measureCell(key));
      this.#groups.set(mapKey, group);
    }
    this.#context.meter.charge(COSTS.visit * (1 + group.accumulators.length));
    for (const accumulator of group.accumulators) accumulator.add(cells);
  }

  /** An empty list counts as null. */
  *addCombinations(keys: readonly Cell[], row: Row): Steps<void> {
    const choices = keys.map((key): readonly Cell[] => {
      const elements = isList(key) ? (key as readonly unknown[]).flat(Infinity) : [key];
      return elements.length === 0 ? [null] : (elements as Cell[]);
    });
    const chosen = choices.map(() => 0);
    for (let last = 0; last >= 0;) {
      this.add(
        choices.map((elements, at) => elements[chosen[at] as number]),
        row,
      );
      last = choices.findLastIndex((elements, at) => (chosen[at] as number) < elements.length - 1);
      if (last >= 0) chosen.fill(0, last + 1)[last] = (chosen[last] as number) + 1;
      if (this.#context.meter.isStepOver()) yield;
    }
  }

  listGroups(): Steps<Group[]> {
    const groups = [...this.#groups.values()];
    this.#groups.clear();
    return sortInSteps(groups, compareGroups);
  }
}

/** Numbers come first, then strings, and then null. */
function compareGroups(one: Group, other: Group): number {
  for (let at = 0; at < one.keys.length; at++) {
    const left = readCell(one.keys[at]) ?? null;
    const right = readCell(other.keys[at]) ?? null;
    const order = rankType(left) - rankType(right) || compareForSorting(left, right);
    if (order !== 0) return order;
  }
  return 0;
}

function rankType(value: Value): number {
  if (typeof value === 'number') return Number(Number.isNaN(value));
  return value === null ? 3 : 2;
}
