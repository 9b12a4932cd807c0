import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import { isThorough, seedsFrom } from '../../../../test/support/inputs/test-repeats.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { NO_DROPS } from '../drop-map.ts';
import { slotIndexOf, type TableInfo } from '../table-entry.ts';
import {
  type CompactionPlan,
  type PlanOptions,
  planCompaction,
  type TablesToPlan,
} from './compaction-plan.ts';
import { planFreeing } from './freeing-plan.ts';
import { keyAt, spanOf } from './key-region.ts';

/**
 * Tables of 10 bytes, fan-out 4, last level 5. In the drawings a letter is a table, and a column is
 * an eighth of the slots.
 */
const OPTIONS: PlanOptions = { fanOut: 4, tableBytesTarget: 10, lastLevel: 5 };
const EIGHTH = 16_384 / 8;

/**
 * Parses a drawing into tables. For example, `0 aaaaaaaa` is a level-0 table over all slots. Each
 * table has 10 bytes unless `bytes` says otherwise.
 */
function parseTables(drawing: string, bytes: Readonly<Record<string, number>> = {}): TableInfo[] {
  const tables: TableInfo[] = [];
  for (const line of drawing.trim().split('\n')) {
    const [level, row = ''] = line.trim().split(' ');
    for (const name of new Set(row.replaceAll('.', ''))) {
      const first = row.indexOf(name) * EIGHTH;
      const last = (row.lastIndexOf(name) + 1) * EIGHTH - 1;
      tables.push({
        number: name.charCodeAt(0),
        level: Number(level),
        bytes: bytes[name] ?? 10,
        entries: 1,
        removals: 0,
        values: [],
        firstKey: keyAt(first),
        lastKey: keyAt(last),
        sequenceMin: 0,
        sequenceMax: 0,
        droppedUpTo: 0,
      });
    }
  }
  return tables;
}

function bytesOfEach(names: string, bytes: number): Record<string, number> {
  return Object.fromEntries([...names].map((name) => [name, bytes]));
}

function planOf(sound: readonly TableInfo[], others: Partial<TablesToPlan> = {}) {
  return planCompaction({ sound, suspects: [], ...others }, OPTIONS);
}

function inputsOf(plan: CompactionPlan | undefined): string {
  const names = plan?.inputs.map(({ number }) => String.fromCharCode(number)) ?? [];
  return names.sort().join('');
}

/** Returns `level:column` for each output. */
function outputsOf(plan: CompactionPlan | undefined): string {
  const outputs = plan?.outputs.map(({ from, level }) => `${level}:${slotIndexOf(from) / EIGHTH}`);
  return outputs?.join(' ') ?? '';
}

interface Case {
  readonly name: string;
  readonly levels: string;
  readonly bytes?: Readonly<Record<string, number>>;
  readonly kind: CompactionPlan['kind'] | 'nothing';
  readonly inputs?: string;
  readonly outputs?: string;
}

const CASES: readonly Case[] = [
  { name: 'a single flushed table is not compacted', levels: '0 aaaaaaaa', kind: 'nothing' },
  {
    name: 'two flushed tables form the last level',
    levels: `0 aaaaaaaa
             0 bbbbbbbb`,
    kind: 'bottom',
    inputs: 'ab',
    outputs: '5:0 5:4',
  },
  {
    name: 'a small table above a large last level is not compacted',
    levels: `0 aaaaaaaa
             5 ABCDEFGH`,
    kind: 'nothing',
  },
  {
    name: 'four flushed tables become a run just above the last level, split to match it',
    levels: `0 aaaaaaaa
             0 bbbbbbbb
             0 cccccccc
             0 dddddddd
             5 ABCDEFGH`,
    bytes: bytesOfEach('ABCDEFGH', 30),
    kind: 'flushed',
    inputs: 'abcd',
    outputs: '4:0 4:2 4:4 4:6',
  },
  {
    name: 'an output goes one level above an overlapping run, elsewhere as deep as possible',
    levels: `0 aaaaaaaa
             0 bbbbbbbb
             0 cccccccc
             0 dddddddd
             4 ..xx....
             5 ABCDEFGH`,
    bytes: bytesOfEach('ABCDEFGH', 30),
    kind: 'flushed',
    inputs: 'abcd',
    outputs: '4:0 3:2 4:4 4:6',
  },
  {
    name: 'four similar runs are merged only in the region where they overlap',
    levels: `1 aabbccdd
             2 eeffgghh
             3 iijjkkll
             4 mm......
             5 ABCDEFGH`,
    bytes: bytesOfEach('ABCDEFGH', 70),
    kind: 'tier',
    inputs: 'aeim',
    outputs: '4:0 4:0.5 4:1 4:1.5',
  },
  {
    name: "at a quarter of the last level's size, the most top-heavy region is merged down",
    levels: `3 aabb....
             4 ccddeeff
             5 ABCDEFGH`,
    bytes: { c: 30 },
    kind: 'bottom',
    inputs: 'ABac',
    outputs: '5:0 5:0.5 5:1 5:1.5',
  },
  {
    name: "an upper table that extends beyond the step's region is not merged",
    levels: `3 aaaabbbb
             4 ccddeeff
             5 ABCDEFGH`,
    bytes: { ...bytesOfEach('ABCDEFGH', 30), c: 40 },
    kind: 'bottom',
    inputs: 'ABc',
    outputs: '5:0 5:0.25 5:0.5 5:0.75 5:1 5:1.25 5:1.5 5:1.75',
  },
  {
    name: 'a table that covers too much of the last level is split before the bottom step',
    levels: `3 aaaaaaaa
             4 bbbbbbbb
             5 ABCDEFGH`,
    bytes: { ...bytesOfEach('ABCDEFGH', 18), a: 20, b: 20 },
    kind: 'split',
    inputs: 'b',
    outputs: '4:0 4:4',
  },
];

for (const { name, levels, bytes, kind, inputs = '', outputs = '' } of CASES) {
  test(name, () => {
    const plan = planOf(parseTables(levels, bytes));
    equal(plan?.kind ?? 'nothing', kind);
    equal(inputsOf(plan), inputs);
    equal(outputsOf(plan), outputs);
  });
}

test('when levels run out, everything above the last level becomes one run', () => {
  const levels = `0 aaaaaaaa
                  0 bbbbbbbb
                  0 cccccccc
                  0 dddddddd
                  1 eeeeeeee
                  5 ABCDEFGH`;
  const bytes = bytesOfEach('ABCDEFGH', 70);
  const plan = planOf(parseTables(levels, bytes));
  equal(inputsOf(plan), 'abcde');
  ok(plan?.outputs.every(({ level }) => level === 4));
});

test('removals count towards the bottom step with the size of the data they free', () => {
  const levels = `4 aaaaaaaa
                  5 ABCDEFGH`;
  const tables = (removals: number) =>
    parseTables(levels, { a: 3 }).map((table) => {
      return table.level === 4 ? { ...table, removals } : { ...table, entries: 10 };
    });
  equal(planOf(tables(16)), undefined);
  equal(inputsOf(planOf(tables(17))), 'ABCDEFGHa');
});

test('removals are dropped at the bottom level unless a suspect table overlaps', () => {
  const sound = parseTables(
    `0 aaaaaaaa
     0 bbbbbbbb
     0 cccccccc
     0 dddddddd
     5 ..CDEF..`,
    bytesOfEach('CDEF', 60),
  );
  const bottoms = (suspects: readonly TableInfo[]) =>
    planOf(sound, { suspects })?.outputs.map(({ from, isBottom }) => {
      return isBottom ? slotIndexOf(from) / EIGHTH : '-';
    });
  deepEqual(bottoms([]), [0, '-', '-', 6]);
  deepEqual(bottoms(parseTables('3 ......s.')), [0, '-', '-', '-']);
  deepEqual(bottoms(parseTables('5 s.......')), ['-', '-', '-', 6]);
});

/**
 * A simulated store with entries of one byte, which carries out what the planner decides. A
 * negative sequence is a removal.
 */
class Model {
  readonly #options: PlanOptions;
  readonly #expected = new Map<number, number>();
  /** File numbers of the corrupt tables. */
  readonly #suspects = new Set<number>();
  #drops = NO_DROPS;
  readonly #tables = new Map<number, { info: TableInfo; entries: Map<number, number> }>();
  #number = 1;
  #sequence = 1;
  bytesFlushed = 0;
  bytesWritten = 0;
  stepBytesMax = 0;

  constructor(options: PlanOptions) {
    this.#options = options;
  }

  get infos(): TableInfo[] {
    return [...this.#tables.values()].map(({ info }) => info);
  }

  get bytes(): number {
    return this.infos.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  flush(places: ReadonlySet<number>, isRemoved: (place: number) => boolean = () => false): void {
    const entries = new Map<number, number>();
    for (const place of places) {
      const sequence = this.#sequence++;
      entries.set(place, isRemoved(place) ? -sequence : sequence);
      this.#expected.set(place, entries.get(place) as number);
    }
    this.#add(entries, 0);
    this.bytesFlushed += entries.size;
  }

  /**
   * Runs one compaction step and returns false if none was due. `roomBytes` is the free disk space,
   * given only while space is low.
   */
  step(roomBytes?: number): boolean {
    const isSuspect = ({ number }: TableInfo) => this.#suspects.has(number);
    const sound = this.infos.filter((info) => !isSuspect(info));
    const suspects = this.infos.filter(isSuspect);
    const drops = this.#drops;
    const plan =
      roomBytes === undefined
        ? planCompaction({ sound, suspects }, this.#options)
        : planFreeing({ sound, suspects }, this.#options, roomBytes);
    if (plan === undefined) return false;
    const merged = new Map<number, number>();
    for (const { number } of plan.inputs) {
      const table = this.#tables.get(number);
      ok(table !== undefined && this.#tables.delete(number));
      for (const [place, sequence] of table.entries) {
        const other = merged.get(place) ?? 0;
        merged.set(place, Math.abs(other) > Math.abs(sequence) ? other : sequence);
      }
    }
    const read = plan.inputs.reduce((sum, { bytes }) => sum + bytes, 0);
    this.stepBytesMax = Math.max(this.stepBytesMax, read);
    const cuts = plan.outputs.map((output) => ({ place: slotIndexOf(output.from), ...output }));
    const cutOf = (place: number) => cuts.findLastIndex((each) => each.place <= place);
    const kept = [...merged].filter(([place, sequence]) => {
      if (drops.hides(keyAt(place), Math.abs(sequence))) return false;
      return sequence > 0 || !cuts[cutOf(place)]?.isBottom;
    });
    const parts = Map.groupBy(
      kept.sort(([a], [b]) => a - b),
      ([place]) => cutOf(place),
    );
    const firstNumber = this.#number;
    for (const [index, part] of parts) {
      while (part.length > 0) {
        this.#add(new Map(part.splice(0, plan.tableBytesMax)), cuts[index]?.level as number);
      }
    }
    ok(this.#number - firstNumber <= plan.numbersCount);
    this.bytesWritten += kept.length;
    this.#drops = drops.neededBy(this.infos);
    return true;
  }

  /** Drops a slot range and, like the engine, deletes tables whose entries are all dropped. */
  drop(from: number, to: number): void {
    const [fromSlot, toSlot] = [from as Slot, to as Slot];
    const keyspace = 0 as KeyspaceNumber;
    this.#drops = this.#drops.with([{ keyspace, fromSlot, toSlot, sequence: this.#sequence++ }]);
    for (let place = from; place <= to; place++) this.#expected.delete(place);
    for (const info of this.infos) {
      if (this.#drops.hidesTable(info)) this.#tables.delete(info.number);
    }
    this.#drops = this.#drops.neededBy(this.infos);
  }

  get hasDrops(): boolean {
    return !this.#drops.isEmpty;
  }

  markSuspect(number: number): void {
    this.#suspects.add(number);
  }

  /**
   * Checks the invariants: tables of a level above 0 do not overlap, the lower level is newer for
   * each key, and every key has the right value.
   */
  check(): void {
    const newest = new Map<number, { level: number; sequence: number }>();
    const inOrder = [...this.#tables.values()].sort((a, b) => b.info.level - a.info.level);
    for (const { info, entries } of inOrder) {
      if (this.#suspects.has(info.number)) continue;
      for (const [place, sequence] of entries) {
        const { level, sequence: older = 0 } = newest.get(place) ?? {};
        ok(Math.abs(sequence) > Math.abs(older), `${place} is newer at a lower level`);
        ok(level !== info.level || info.level === 0, `level ${info.level} overlaps itself`);
        newest.set(place, { level: info.level, sequence });
      }
    }
    for (const number of this.#suspects) {
      for (const [place, sequence] of this.#tables.get(number)?.entries ?? []) {
        const found = newest.get(place)?.sequence ?? 0;
        if (Math.abs(sequence) > Math.abs(found)) newest.set(place, { level: -1, sequence });
      }
    }
    for (const place of new Set([...this.#expected.keys(), ...newest.keys()])) {
      const sequence = newest.get(place)?.sequence ?? 0;
      const found = this.#drops.hides(keyAt(place), Math.abs(sequence)) ? 0 : sequence;
      equal(Math.max(0, found), Math.max(0, this.#expected.get(place) ?? 0), `place ${place}`);
    }
  }

  /** Returns the maximum number of tables that overlap at any key. */
  depth(): number {
    const spans = this.infos.map(spanOf);
    const depthAt = (at: number) => spans.filter(({ from, to }) => from <= at && at < to).length;
    return Math.max(...spans.map(({ from }) => depthAt(from)));
  }

  #add(entries: Map<number, number>, level: number): void {
    const places = [...entries.keys()].sort((a, b) => a - b);
    const info: TableInfo = {
      number: this.#number++,
      level,
      bytes: entries.size,
      entries: entries.size,
      removals: [...entries.values()].filter((sequence) => sequence < 0).length,
      values: [],
      firstKey: keyAt(places[0] as number),
      lastKey: keyAt(places.at(-1) as number),
      sequenceMin: 0,
      sequenceMax: Math.max(...[...entries.values()].map(Math.abs)),
      droppedUpTo: this.#sequence - 1,
    };
    this.#tables.set(info.number, { info, entries });
  }
}

interface Load {
  readonly name: string;
  /**
   * Number of keys. Each key has its own slot, so the keys cover one keyspace and part of the next.
   */
  readonly keys: number;
  readonly flushes: number;
  /** Selects the next key to write, 0 <= key < keys. */
  readonly nextKey: (random: SimRandom, written: number) => number;
}

/**
 * Expected write amplification: 1 for the flush, 1 for each of two or three tiers, and at most 1 +
 * fanOut for the last level; often less.
 */
const WRITE_AMPLIFICATION_MAX = 6;
const SPACE_AMPLIFICATION_MAX = 1.3;
/**
 * Maximum number of runs that overlap at one key: three tiers of three, the last level, and one
 * more during a merge.
 */
const DEPTH_MAX = 12;
/** Size of the largest step, in tables of full size. */
const STEP_MAX = 16;

const FLUSH = 128;
const LOADS: readonly Load[] = [
  {
    name: 'uniform overwrites of many keys',
    keys: 20_000,
    flushes: 900,
    nextKey: (random, written) => (written < 20_000 ? written : random.between(0, 19_999)),
  },
  {
    name: 'uniform overwrites of few keys',
    keys: 1_000,
    flushes: 400,
    nextKey: (random) => random.between(0, 999),
  },
  {
    name: 'a tenth of the slots gets nearly all writes',
    keys: 20_000,
    flushes: 700,
    nextKey: (random) =>
      random.chance(0.9) ? random.between(0, 1_999) : random.between(0, 19_999),
  },
];

const SEEDS = seedsFrom(1, isThorough ? 2 : 1);
const RUNS = LOADS.flatMap((load) => SEEDS.map((seed) => ({ load, seed })));

for (const { load, seed } of RUNS) {
  test(`${load.name}, seed ${seed}: amplification and steps are bounded`, () => {
    const options: PlanOptions = { fanOut: 4, tableBytesTarget: FLUSH, lastLevel: 20 };
    const model = new Model(options);
    const random = new SimRandom(`load ${seed}`);
    const live = new Set<number>();
    let written = 0;
    let depth = 0;
    for (let flush = 0; flush < load.flushes; flush++) {
      const places = new Set<number>();
      while (places.size < FLUSH) places.add(load.nextKey(random, written++));
      for (const place of places) live.add(place);
      model.flush(places);
      for (let steps = 0; model.step(); steps++) ok(steps < 200, 'compaction terminates');
      depth = Math.max(depth, model.depth());
      if (flush % 50 === 0) model.check();
    }
    model.check();
    const writeAmplification = 1 + model.bytesWritten / model.bytesFlushed;
    const space = model.bytes / live.size;
    const step = model.stepBytesMax / FLUSH;
    const figures = [writeAmplification, space, depth, step].map((figure) => figure.toFixed(2));
    const report = `write, space, depth, step: ${figures.join(', ')}`;
    ok(writeAmplification <= WRITE_AMPLIFICATION_MAX, report);
    ok(space <= SPACE_AMPLIFICATION_MAX, report);
    ok(depth <= DEPTH_MAX, report);
    ok(step <= STEP_MAX, report);
  });
}

test('removed keys never reappear despite suspect tables, and their space is freed', () => {
  for (let seed = 0; seed < 8; seed++) {
    const options: PlanOptions = { fanOut: 4, tableBytesTarget: FLUSH, lastLevel: 20 };
    const model = new Model(options);
    const random = new SimRandom(`removals ${seed}`);
    for (let flush = 0; flush < 200; flush++) {
      const places = new Set<number>();
      while (places.size < FLUSH) places.add(random.between(0, 2_999));
      const removedOf = flush < 150 ? 3 : 1;
      model.flush(places, () => random.between(1, removedOf) === 1);
      if (seed % 2 === 1 && random.chance(0.02)) model.markSuspect(random.pick(model.infos).number);
      while (model.step());
      if (flush % 10 === 0) model.check();
    }
    model.check();
    if (seed % 2 === 1) continue;
    model.flush(new Set(Array.from({ length: 3_000 }, (_, place) => place)), () => true);
    while (model.step());
    model.check();
    equal(model.bytes, 0, 'nothing is left after all keys are removed');
  }
});

test('when space is low, small steps reclaim the space of removed keys', () => {
  const keys = 8_000;
  const options: PlanOptions = { fanOut: 4, tableBytesTarget: FLUSH, lastLevel: 20 };
  const roomBytes = 8 * FLUSH;
  for (let seed = 0; seed < 4; seed++) {
    const model = new Model(options);
    const random = new SimRandom(`short ${seed}`);
    // In half of the cases there was never enough space for a normal step.
    const room = seed % 2 === 0 ? undefined : roomBytes;
    for (let from = 0; from < 2 * keys; from += FLUSH) {
      model.flush(new Set(Array.from({ length: FLUSH }, (_, i) => (from + i * 61) % keys)));
      while (model.step(room));
    }
    const before = model.bytes;
    // Removing a tenth of the keys is too little to trigger a normal step.
    const removed = new Set<number>();
    while (removed.size < keys / 10) removed.add(random.between(0, keys - 1));
    model.flush(removed, () => true);
    model.stepBytesMax = 0;
    for (let steps = 0; model.step(roomBytes); steps++) ok(steps < 500, 'compaction terminates');
    model.check();
    ok(model.stepBytesMax <= roomBytes, `${model.stepBytesMax} bytes in a step`);
    ok(model.bytes < 0.93 * before, `${before} bytes, then ${model.bytes}`);
  }
});

test('dropped keys never reappear despite suspect tables, and drops are forgotten', () => {
  for (let seed = 0; seed < 8; seed++) {
    const options: PlanOptions = { fanOut: 4, tableBytesTarget: FLUSH, lastLevel: 20 };
    const model = new Model(options);
    const random = new SimRandom(`drops ${seed}`);
    for (let flush = 0; flush < 200; flush++) {
      const places = new Set<number>();
      while (places.size < FLUSH) places.add(random.between(0, 2_999));
      model.flush(places, () => random.chance(0.2));
      if (random.chance(0.2)) {
        const from = random.between(0, 2_900);
        model.drop(from, from + random.pick([0, 10, 99]));
      }
      if (seed % 2 === 1 && random.chance(0.02)) model.markSuspect(random.pick(model.infos).number);
      while (model.step());
      if (flush % 10 === 0) model.check();
    }
    model.check();
    model.drop(0, 3_000);
    model.check();
    equal(model.bytes, 0, 'nothing is left after all slots are dropped');
    ok(!model.hasDrops);
  }
});

test('no compaction is planned for zero tables or a single table', () => {
  equal(planOf([]), undefined);
  equal(planOf(parseTables('5 aaaaaaaa')), undefined);
});

test('a run with many tables in one slot is merged with other runs, but not with itself', () => {
  const [model] = parseTables('5 A') as [TableInfo];
  const runOf = (level: number, length: number) => {
    return Array.from({ length }, (_, index) => {
      const key = Buffer.concat([keyAt(7), Buffer.of(index)]);
      return { ...model, number: 1_000 * level + index, level, firstKey: key, lastKey: key };
    });
  };
  const last = runOf(5, 200);
  equal(planOf([...runOf(4, 6), ...last]), undefined);
  equal(planOf([...[1, 2, 3, 4].flatMap((level) => runOf(level, 6)), ...last])?.kind, 'tier');
});
