// Random schedules for term-model.ts, which decide which events occur and how often. Each shape
// makes certain events frequent, because a bug needs several rare events in a row.

import { isLinearizable } from './linear-history.ts';
import { type Step, TermModel, type TermRule } from './term-model.ts';

export interface TermShape {
  readonly nodes: number;
  readonly steps: readonly Step[];
  readonly operations: number;
  readonly kinds: readonly ('read' | 'write' | 'delete')[];
  /** Fraction of requests that go to the first reader. */
  readonly sticky: number;
  /** Fraction of messages that are lost. */
  readonly loss: number;
  /** This field and the following fields give the probability of each event per schedule step. */
  readonly request: number;
  readonly copy: number;
  readonly compare: number;
  readonly purge: number;
  readonly crash: number;
  readonly disk: number;
  readonly move: number;
}

const WRITES = ['write', 'write', 'read', 'read'] as const;
const DELETES = ['write', 'delete', 'read', 'delete', 'read'] as const;

const CALM: TermShape = {
  nodes: 3,
  steps: [{ number: 0, readers: 0b111, others: 0, isFilling: false }],
  operations: 9,
  kinds: WRITES,
  sticky: 0.3,
  loss: 0.25,
  request: 0.12,
  copy: 0.05,
  compare: 0.01,
  purge: 0,
  crash: 0.004,
  disk: 0,
  move: 0,
};

export const TERM_SHAPES = {
  duels: CALM,
  'five copies': {
    ...CALM,
    nodes: 5,
    steps: [{ number: 0, readers: 0b11111, others: 0, isFilling: false }],
  },
  'lost disks': { ...CALM, loss: 0.1, disk: 0.02, compare: 0.05, sticky: 0 },
  deletes: { ...CALM, kinds: DELETES, purge: 0.05, loss: 0.1 },
  moves: {
    ...CALM,
    nodes: 5,
    steps: buildMigrationSteps([0b00111, 0b11001]),
    move: 0.1,
    compare: 0.08,
  },
} as const satisfies Record<string, TermShape>;

export type TermShapeName = keyof typeof TERM_SHAPES;

/** Returns the steps that migrate the slot through the given preference lists. */
function buildMigrationSteps(lists: readonly number[]): Step[] {
  const steps: Step[] = [];
  const add = (readers: number, others: number, isFilling: boolean) => {
    steps.push({ number: steps.length, readers, others, isFilling });
  };
  for (const [i, list] of lists.entries()) {
    const before = lists[i - 1];
    if (before !== undefined) {
      add(before, list, true);
      add(list, before, false);
    }
    add(list, 0, false);
  }
  return steps;
}

const STEPS_MAX = 1_500;

/**
 * Runs one schedule. Returns whether the history is linearizable, and the model for further
 * inspection.
 */
export function runTermSchedule(
  seed: number,
  shape: TermShape,
  without?: TermRule,
): { readonly isSound: boolean; readonly model: TermModel } {
  const random = createRng(seed);
  const pick = (count: number) => Math.floor(random() * count);
  const model = new TermModel(shape.nodes, shape.steps, without);
  const isOpen = () => model.operations.some(({ outcome }) => outcome === 'open');
  const mayBegin = () => model.operations.length < shape.operations && !model.isFull;
  for (let step = 0; step < STEPS_MAX && (mayBegin() || isOpen()); step++) {
    const [one, other] = [pick(shape.nodes), pick(shape.nodes)];
    model.isHurried = pick(2) === 0;
    let chance = random();
    const happens = (event: number) => {
      const is = chance >= 0 && chance < event;
      chance -= event;
      return is;
    };
    if (happens(shape.request)) {
      const { readers } = (model.nodes[one] as (typeof model.nodes)[number]).step;
      const first = 31 - Math.clz32(readers & -readers);
      const node = random() < shape.sticky ? first : one;
      const kind = shape.kinds[pick(shape.kinds.length)] as (typeof shape.kinds)[number];
      if (mayBegin() && (readers & (1 << node)) !== 0) model.begin(node, kind);
    } else if (happens(shape.copy)) model.copy(one, other);
    else if (happens(shape.compare)) {
      if (one !== other) model.compare(one, other);
    } else if (happens(shape.purge)) {
      if (model.isPurging) model.continuePurge(one);
      else if (pick(8) === 0) model.beginPurge();
    } else if (happens(shape.crash)) model.giveUp(one, pick(2) === 0);
    else if (happens(shape.disk)) model.loseDisk(one);
    else if (happens(shape.move)) {
      if (pick(3) === 0) model.advance();
      else if (pick(4) === 0) model.drop(one);
      else model.adoptNextStep(one);
    } else if (model.messages.length > 0) {
      const place = pick(model.messages.length);
      const [message] = model.messages.splice(place, 1) as [(typeof model.messages)[number]];
      if (random() >= shape.loss) message.deliver();
    }
  }
  for (const { index } of model.nodes) model.giveUp(index, true);
  return { isSound: isLinearizable(model.operations), model };
}

/** Returns a seeded RNG (mulberry32). */
function createRng(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
