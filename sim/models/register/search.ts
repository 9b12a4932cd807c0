// Draws a setup and a schedule from a seed, and shrinks a schedule that violates a guarantee.
//
// An anomaly needs a message that is under way while whole commands begin and end. A uniform choice
// of the next step almost never gives that, so each step gets a delay from a very wide range.

import { formatCommand } from '../../../test/support/key-races/key-history.ts';
import { SimRandom } from '../../world/sim-random.ts';
import { formatCounterexample, type Model, shrink } from '../model-search.ts';
import type { Step, WaitingTask } from './cluster.ts';
import { type Exception, findViolation } from './judgement.ts';
import { withLeases } from './lease-setup.ts';
import { PRODUCT_RULES, type Rules } from './rules.ts';
import { type Request, Scenario, type Setup, TICK_MS } from './scenario.ts';

export interface SearchOptions {
  /** Whether messages are lost, puts time out, and a replica crashes. */
  readonly hasFaults: boolean;
  readonly hasLeases?: boolean;
  readonly exceptions: readonly Exception[];
  readonly rules?: Partial<Rules>;
}

const START_MS = 1_800_000_000_000;
const CLOCK_OFFSETS_MS = [[0], [0, 1, 2], [0, 0, TICK_MS], [-2_900, 0, 0, 2_900]];
const CLOCK_STEPS_MS = [-3_600_000, -2_500, -50, 50, 1_500, 2_500, 5_000, 3_600_000];
const LONG_TTL_MS = 60_000;
const NEVER = Number.POSITIVE_INFINITY;

type Mix = readonly Request['name'][];

const READ_PATHS: readonly (readonly Request['path'][])[] = [
  ['confirmed read', 'quorum read'],
  ['confirmed read', 'quorum read', 'leader'],
];
const RACE_MIXES: readonly Mix[] = [
  ['SET', 'GET'],
  ['SET', 'GET', 'GET'],
  ['SET', 'INCR', 'GET'],
  ['SET', 'SET', 'GET', 'GET', 'DEL', 'INCR'],
  ['SET', 'SET', 'SET', 'GET', 'GET', 'GETSET', 'GETDEL', 'SETNX', 'DEL', 'INCR', 'PEXPIRE'],
];
const EXPIRY_MIXES: readonly Mix[] = [
  ['GET', 'GET', 'GET', 'GET', 'GET', 'GET', 'PEXPIRE'],
  ['GET', 'GET', 'GET', 'PEXPIRE'],
  ['GET', 'GET', 'GET', 'PEXPIRE', 'SET'],
  ['GET', 'GET', 'PEXPIRE', 'SET', 'INCR'],
  RACE_MIXES.at(-1)!,
];

/** If the run violates a guarantee, `explain` returns a short schedule with that violation. */
export function searchRandomly(
  seed: number,
  { exceptions, hasFaults, hasLeases, rules }: SearchOptions,
): { scenario: Scenario; violation?: string; explain?: () => string } {
  const random = new SimRandom(seed);
  const plainSetup = drawSetup(random, { ...PRODUCT_RULES, ...rules });
  const setup = hasLeases ? withLeases(plainSetup, random, hasFaults) : plainSetup;
  const scenario = new Scenario(setup);
  const schedule = runSchedule(scenario, drawDelays(random, hasFaults));
  const violation = findViolation(scenario.observe(), exceptions);
  if (violation === undefined) return { scenario };
  const explain = () => {
    const found = { violation, trace: schedule.map(describe) };
    const shortest = shrink(modelOf(setup, exceptions), undefined, found);
    const offsetsMs = setup.clocksMs.map((clockMs) => clockMs - START_MS);
    const prelude = `[${setup.prelude.map(formatCommand)}] and ${setup.pauseMs} ms`;
    return `seed ${seed}, clocks ${offsetsMs}, after ${prelude}: ${formatCounterexample(shortest)}`;
  };
  return { scenario, violation, explain };
}

function drawSetup(random: SimRandom, rules: Rules): Setup {
  const expires = random.chance(0.5);
  const mix = random.pick(expires ? EXPIRY_MIXES : RACE_MIXES);
  const preludes: Mix[] = [expires ? ['SET'] : [], ['SET'], ['SET', 'INCR']];
  const readPaths = random.pick(READ_PATHS);
  let value = 0;
  const drawRequest = (name: Request['name']): Request => {
    let path: Request['path'] = 'leader';
    if (name === 'SET' && random.chance(0.9)) path = 'put';
    if (name === 'GET') path = random.pick(readPaths);
    let ttlMs: number | undefined;
    if (name === 'SET' && expires) ttlMs = random.between(1, 2) * TICK_MS;
    if (name === 'PEXPIRE') ttlMs = expires && random.chance(0.3) ? TICK_MS : LONG_TTL_MS;
    value += 100;
    return { name, value, ttlMs, path, node: random.between(0, path === 'put' ? 2 : 3) };
  };
  const offsetsMs = random.pick(CLOCK_OFFSETS_MS);
  return {
    rules,
    clocksMs: Array.from({ length: 4 }, () => START_MS + random.pick(offsetsMs)),
    leader: random.between(0, 2),
    victim: random.between(0, 2),
    prelude: random.pick(preludes).map(drawRequest),
    pauseMs: expires ? 0 : random.pick([0, 20_000]),
    requests: Array.from({ length: 16 }, () => drawRequest(random.pick(mix))),
    offersEntries: random.chance(0.5),
    clockFaults: {
      node: random.between(0, 3),
      stepsMs: Array.from({ length: random.between(0, 3) }, () => random.pick(CLOCK_STEPS_MS)),
      // A restart forgets the time that the node has heard of, which matters if others lag.
      restarts: offsetsMs.length === 1 && random.chance(0.5),
    },
  };
}

/** Returns the function that gives each step its delay. Most commands begin within one unit. */
function drawDelays(random: SimRandom, hasFaults: boolean): (step: Step) => number {
  const slowDelay = random.pick([0.1, 0.3]);
  const slowChances = {
    message: random.pick([0, 0.05, 0.3]),
    write: random.pick([0.4, 0.7]),
    verdict: random.pick([0.2, 0.6]),
  };
  const lossChance = hasFaults ? random.pick([0, 0.1, 0.3]) : 0;
  return ({ kind }) => {
    switch (kind) {
      case 'command':
      case 'lease':
        return random.unit() * (random.chance(0.1) ? 3 : 1);
      case 'message':
      case 'write':
      case 'verdict':
        if (!random.chance(slowChances[kind])) return random.exponential(0.002);
        return random.chance(lossChance) ? NEVER : random.exponential(slowDelay);
      case 'local':
        return random.chance(slowChances.message) ? random.exponential(slowDelay) : 0;
      case 'tick':
      case 'clock':
        return random.exponential(0.2);
      case 'timeout':
        return hasFaults ? random.exponential(2 * slowDelay) : NEVER;
      case 'crash':
        return hasFaults ? random.exponential(3) : NEVER;
    }
  };
}

function runSchedule(scenario: Scenario, drawDelay: (step: Step) => number): WaitingTask[] {
  const schedule: WaitingTask[] = [];
  const dueTimes = new Map<WaitingTask, number>();
  for (let now = 0; ;) {
    let next: WaitingTask | undefined;
    let earliest = NEVER;
    for (const waiting of scenario.cluster.listReady()) {
      let due = dueTimes.get(waiting);
      if (due === undefined) {
        due = now + drawDelay(waiting.step);
        dueTimes.set(waiting, due);
      }
      if (due >= earliest) continue;
      next = waiting;
      earliest = due;
    }
    if (next === undefined) return schedule;
    now = Math.max(now, earliest);
    schedule.push(next);
    scenario.resume(next);
  }
}

function describe({ name, step }: WaitingTask): string {
  return `${name}: ${step.text}`;
}

/** A scenario changes in place, so each replay begins with undefined, and makes a new scenario. */
function modelOf(
  setup: Setup,
  exceptions: readonly Exception[],
): Model<Scenario | undefined, string> {
  return {
    eventsIn: (scenario = new Scenario(setup)) => scenario.cluster.listReady().map(describe),
    next(before, event) {
      const scenario = before ?? new Scenario(setup);
      scenario.resume(scenario.cluster.listReady().find((each) => describe(each) === event)!);
      return scenario;
    },
    check(scenario) {
      const violation = scenario && findViolation(scenario.observe(), exceptions);
      if (violation !== undefined) throw new Error(violation);
    },
    describe: (event) => event,
  };
}
