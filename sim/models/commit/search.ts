// Searches the schedules of the commit model. The core has private fields and generators, so a
// state cannot be copied, and each schedule runs from the start.
//
// The systematic search tries all schedules that deviate from the regular schedule in a bounded
// number of events. A deviation is any other possible event: a fault, a timer, another client, or
// another order. The random search has schedules with dozens of deviations.

import { SimRandom } from '../../world/sim-random.ts';
import { type Counterexample, EventRates, type Model, shrink } from '../model-search.ts';
import { Cluster, type Coordinator, type Setup } from './cluster.ts';
import { EVENTS, type Event, type EventKind, findRegularEvent, listEvents } from './events.ts';
import { KEYS } from './history.ts';
import { finishAndCheck } from './oracles.ts';

const BEGIN = 'begin';
const END = 'the faults end';
/** A transaction that waits for a timer repeats its request for ever, so schedules are cut off. */
const SYSTEMATIC_EVENTS_MAX = 120;
const RANDOM_DRAWS = [150, 400, 800];

/** Half of the random schedules often lose one kind of request, to reach rare branches. */
const UNRELIABLE_KINDS = ['prepare', 'decide', 'commit', 'abort', 'inquire', 'forget'];
const UNRELIABLE_CHANCE = 0.15;

const RATES: Readonly<Record<EventKind, readonly number[]>> = {
  start: [2, 30],
  log: [15, 60],
  commit: [15, 60],
  deliver: [60],
  lose: [0, 0, 2],
  repeat: [0, 3, 20],
  timeOut: [0, 0, 2],
  delay: [0, 2, 6],
  deliverLate: [1, 4, 10],
  crash: [0, 0, 0.5],
  changeLeader: [0, 1, 4],
  settle: [0, 20, 60],
  repeatRecords: [0, 0, 3],
  expire: [0, 1, 4],
  recover: [0, 1, 4, 12],
  migrate: [0, 0, 2, 6],
  flush: [0, 0, 1],
  append: [0, 1, 4],
  get: [0, 3],
  set: [0, 0, 1],
};

export interface Run {
  readonly cluster: Cluster;
  readonly counterexample: Counterexample | undefined;
}

/** Runs the events that `choose` returns, and then checks the result. */
function runSchedule(setup: Setup, choose: (cluster: Cluster) => Event | undefined): Run {
  const cluster = new Cluster(setup);
  const trace = [BEGIN];
  try {
    for (let event = choose(cluster); event !== undefined; event = choose(cluster)) {
      trace.push(event.text);
      event.run();
    }
    trace.push(END);
    finishAndCheck(cluster);
    return { cluster, counterexample: undefined };
  } catch (error) {
    const found = { violation: (error as Error).message, trace };
    const short = shrink(modelOf(setup), undefined, found);
    const violation = `${short.violation} (programs ${setup.programs})`;
    return { cluster, counterexample: { violation, trace: short.trace } };
  }
}

/** The first event creates the cluster, so that each replay has a cluster of its own. */
function modelOf(setup: Setup): Model<Cluster | undefined, Event> {
  return {
    eventsIn(cluster) {
      if (cluster === undefined) return [{ text: BEGIN, run: () => undefined }];
      return [...listEvents(cluster), { text: END, run: () => finishAndCheck(cluster) }];
    },
    next(cluster, event) {
      event.run();
      return cluster ?? new Cluster(setup);
    },
    check: () => undefined,
    describe: ({ text }) => text,
  };
}

/** By the number of a step, the index of its event in listEvents(). */
type Deviations = ReadonlyMap<number, number>;

export function* searchSystematically(
  setup: Setup,
  deviationsMax: number,
  deviations: Deviations = new Map(),
): Generator<Run> {
  const lastStep = Math.max(0, ...deviations.keys());
  const extensions: Deviations[] = [];
  let step = 0;
  yield runSchedule(setup, (cluster) => {
    step += 1;
    if (step > SYSTEMATIC_EVENTS_MAX) return undefined;
    const deviation = deviations.get(step);
    if (deviation !== undefined) return listEvents(cluster)[deviation];
    const regular = findRegularEvent(cluster);
    if (step > lastStep && deviations.size < deviationsMax) {
      for (const [index, { text }] of listEvents(cluster).entries()) {
        if (text !== regular?.text) extensions.push(new Map(deviations).set(step, index));
      }
    }
    return regular;
  });
  for (const extension of extensions) yield* searchSystematically(setup, deviationsMax, extension);
}

export function searchRandomly(seed: number, coordinator?: Coordinator): Run {
  const random = new SimRandom(seed);
  const programs = Array.from({ length: random.between(1, 3) }, () => {
    const writeChance = random.pick([0, 0.5, 1, 1]);
    const keys = random.shuffle(KEYS).slice(0, random.pick([1, 2, 2, 2, 3, 3]));
    return keys.map((key) => (random.chance(writeChance) ? key.toUpperCase() : key)).join('');
  });
  const rates = new EventRates(random, RATES);
  const unreliable = random.chance(0.5) ? random.pick(UNRELIABLE_KINDS) : undefined;
  let drawsLeft = random.pick(RANDOM_DRAWS);
  const pickPrograms = () => [...programs.keys()].filter(() => random.chance(0.5));
  const modes = {
    sequential: pickPrograms(),
    nonWaiting: pickPrograms(),
    combines: seed % 4 === 0,
  };
  const setup = { programs, hasEqualAges: random.chance(0.3), coordinator, ...modes };
  return runSchedule(setup, (cluster) => {
    while (drawsLeft-- > 0) {
      const events =
        unreliable !== undefined && random.chance(UNRELIABLE_CHANCE)
          ? EVENTS.lose(cluster).filter(({ text }) => text.includes(unreliable))
          : EVENTS[rates.pickKind()](cluster);
      if (events.length > 0) return random.pick(events);
    }
    return undefined;
  });
}
