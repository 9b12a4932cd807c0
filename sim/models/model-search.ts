// Searches the schedules of a model for a violation: all schedules within the model's bounds, or
// one random schedule. A violation is reported with a short list of the events that cause it.

import type { SimRandom } from '../world/sim-random.ts';

/** A state machine whose states are never changed in place. */
export interface Model<State, Event> {
  eventsIn(state: State): Event[];
  /** Throws if the code under test fails an assertion. */
  next(state: State, event: Event): State;
  /** Throws if the state violates an invariant. The message begins with its name and a colon. */
  check(state: State): void;
  /** Returns a line of a trace, by which replay() finds the event again. */
  describe(event: Event): string;
}

export interface Counterexample {
  readonly violation: string;
  /** The descriptions of the events that lead to the violation. */
  readonly trace: readonly string[];
}

export interface Coverage {
  readonly states: number;
  readonly counterexample: Counterexample | undefined;
}

/** The events that lead to a state, the last event first. */
interface Path<Event> {
  readonly event: Event;
  readonly before: Path<Event> | undefined;
}

/**
 * Visits every reachable state once, breadth first, so that a counterexample is as short as
 * possible. Two states have the same key only if they are equal.
 */
export function searchAll<State, Event>(
  model: Model<State, Event>,
  start: State,
  keyOf: (state: State) => string,
): Coverage {
  const seen = new Set([keyOf(start)]);
  let level: { state: State; path: Path<Event> | undefined }[] = [
    { state: start, path: undefined },
  ];
  while (level.length > 0) {
    const nextLevel: typeof level = [];
    for (const { state, path: before } of level) {
      for (const event of model.eventsIn(state)) {
        const path = { event, before };
        try {
          const next = model.next(state, event);
          const count = seen.size;
          if (seen.add(keyOf(next)).size === count) continue;
          model.check(next);
          nextLevel.push({ state: next, path });
        } catch (error) {
          return { states: seen.size, counterexample: counterexampleOf(model, path, error) };
        }
      }
    }
    level = nextLevel;
  }
  return { states: seen.size, counterexample: undefined };
}

/** Follows one schedule, which ends when `choose` returns no event. */
export function searchOne<State, Event>(
  model: Model<State, Event>,
  start: State,
  choose: (state: State) => Event | undefined,
): Coverage & { readonly end: State } {
  let [state, states] = [start, 0];
  let path: Path<Event> | undefined;
  for (let event = choose(state); event !== undefined; event = choose(state)) {
    path = { event, before: path };
    states += 1;
    try {
      state = model.next(state, event);
      model.check(state);
    } catch (error) {
      return { states, end: state, counterexample: counterexampleOf(model, path, error) };
    }
  }
  return { states, end: state, counterexample: undefined };
}

/**
 * Plays the described events in order, and leaves out the events that are impossible. The beginning
 * of a description stands for the first event that has such a description.
 */
export function replay<State, Event>(
  model: Model<State, Event>,
  start: State,
  trace: readonly string[],
): Coverage & { readonly end: State } {
  let at = 0;
  return searchOne(model, start, (state) => {
    const events = model.eventsIn(state);
    const descriptions = events.map((event) => model.describe(event));
    while (at < trace.length) {
      const wanted = trace[at++] as string;
      const event = events[descriptions.findIndex((each) => each.startsWith(wanted))];
      if (event !== undefined) return event;
    }
    return undefined;
  });
}

/** Removes events from a counterexample for as long as it violates the same invariant. */
export function shrink<State, Event>(
  model: Model<State, Event>,
  start: State,
  found: Counterexample,
): Counterexample {
  const nameOf = (each: Counterexample | undefined) => each?.violation.split(':')[0];
  let best = found;
  for (let size = found.trace.length >> 1; size > 0; size >>= 1) {
    for (let at = best.trace.length - size; at >= 0; at = Math.min(at, best.trace.length) - size) {
      const { counterexample } = replay(model, start, best.trace.toSpliced(at, size));
      if (nameOf(counterexample) === nameOf(found)) best = counterexample as Counterexample;
    }
  }
  return best.trace.length === found.trace.length ? best : shrink(model, start, best);
}

export function formatCounterexample({ trace, violation }: Counterexample): string {
  return [violation, ...trace].join('\n  ');
}

function counterexampleOf<State, Event>(
  model: Model<State, Event>,
  path: Path<Event>,
  error: unknown,
): Counterexample {
  const trace: string[] = [];
  for (let at: Path<Event> | undefined = path; at !== undefined; at = at.before) {
    trace.unshift(model.describe(at.event));
  }
  return { violation: (error as Error).message, trace };
}

/**
 * The relative rates of the kinds of events in a random schedule. Each rate is drawn from its
 * candidates, because some bugs need an event to be frequent and others need it to be absent
 * (swarm testing: Groce et al., ISSTA 2012).
 */
export class EventRates<Kind extends string> {
  readonly #random: SimRandom;
  readonly #kinds: readonly Kind[];
  readonly #rates: readonly number[];
  readonly #sum: number;

  constructor(random: SimRandom, candidates: Readonly<Record<Kind, readonly number[]>>) {
    this.#random = random;
    this.#kinds = Object.keys(candidates) as Kind[];
    this.#rates = this.#kinds.map((kind) => random.pick(candidates[kind]));
    this.#sum = this.#rates.reduce((sum, rate) => sum + rate);
  }

  pickKind(): Kind {
    let left = this.#random.unit() * this.#sum;
    let index = 0;
    while (left >= (this.#rates[index] as number)) left -= this.#rates[index++] as number;
    return this.#kinds[index] as Kind;
  }
}
