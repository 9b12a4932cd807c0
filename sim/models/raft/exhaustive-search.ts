// Visits every state of the Raft model that is reachable within a budget of events.
//
// Messages arrive in the order in which they were sent, except that a bounded number of them is
// delayed: a delayed message arrives at any later time, or never (Emmi, Qadeer, Rakamarić:
// "Delay-Bounded Scheduling", POPL 2011). Without that bound, reordered requests could cause
// retries without end.
//
// The same state of a member occurs in very many states of the group. So each distinct member,
// message and history gets a number, and the core runs only once for each member and stimulus.

import { step } from '../../../src/log/raft/raft.ts';
import { type Coverage, type Model, replay, searchAll } from '../model-search.ts';
import {
  createGroup,
  type Event,
  eventsOf,
  type Group,
  type Kind,
  modelOf,
  withReaction,
} from './group.ts';
import { checkLiveness, FairSchedule } from './liveness.ts';
import { CHORES, type Chore, type Member, type Reaction, react, type Setup } from './member.ts';

export interface Bounds {
  /**
   * `empty`: three trusted members without a log. `new`: the same, but untrusted. `led`: member 0
   * leads an idle group.
   */
  readonly start: 'empty' | 'new' | 'led';
  /** Events that are played before the search begins. The messages that they leave are delayed. */
  readonly prelude?: readonly string[];
  /** How often each kind of event may occur, besides deliveries, chores and recovery. */
  readonly budget: Readonly<Partial<Record<Kind, number>>>;
  /** How many messages may be delayed. */
  readonly delays: number;
  /** The chores that are done at any time. The others are immediate. */
  readonly slowChores?: readonly Chore[];
}

interface State {
  readonly group: Group;
  /** The remaining budget of each bounded kind. */
  readonly left: readonly number[];
  readonly delaysLeft: number;
  /** The number of delayed messages. They are the first messages in flight. */
  readonly delayed: number;
}

const UNBOUNDED: readonly Kind[] = ['deliver', 'ask', 'rebuild'];
/** Liveness costs as much as a few hundred states, so it is checked for a sample. */
const STATES_PER_PROBE = 499;

export function searchExhaustively(bounds: Bounds): Coverage {
  const { budget, delays, slowChores = [] } = bounds;
  const immediate = CHORES.filter((chore) => !slowChores.includes(chore));
  const members = [0, 1, 2];
  const setup = {
    ...{ step, members, immediate, hasLargeEntries: true, retainsEntries: false },
    expectsEntries: false,
  };
  const plain = modelOf(setup);
  const bounded = Object.keys(budget) as Kind[];
  const unbounded = [...UNBOUNDED, ...slowChores];
  const cache = new ReactionCache(setup);
  let checked = 0;
  const model: Model<State, Event> = {
    eventsIn: (state) => {
      const kinds = unbounded.concat(bounded.filter((_, at) => state.left[at] !== 0));
      const events = kinds.flatMap((kind) => eventsOf(state.group, kind));
      return events.filter((event) => delaysOf(state, event) <= state.delaysLeft);
    },
    next: (state, event) => {
      const group = withReaction(state.group, event, cache.reactionTo(state.group, event));
      const delays = delaysOf(state, event);
      const delayed = state.group.messages.slice(0, state.delayed + delays);
      return {
        group,
        left: state.left.map((count, at) => count - Number(bounded[at] === event.kind)),
        delaysLeft: state.delaysLeft - delays,
        delayed: delayed.filter((message) => group.messages.includes(message)).length,
      };
    },
    check: ({ group }) => {
      plain.check(group);
      if (++checked % STATES_PER_PROBE === 0) checkLiveness(plain, group, checked % members.length);
    },
    describe: plain.describe,
  };
  const group = startOf(bounds, setup);
  const left = Object.values(budget);
  const start = { group, left, delaysLeft: delays, delayed: group.messages.length };
  return searchAll(model, start, (state) => cache.keyOf(state));
}

/** Returns how many messages the event overtakes that are not delayed yet. */
function delaysOf({ delayed, group }: State, { consumed, stimulus }: Event): number {
  if (!('to' in stimulus)) return 0;
  return Math.max(0, group.messages.indexOf(consumed ?? stimulus) - delayed);
}

function startOf({ prelude = [], start }: Bounds, setup: Setup): Group {
  const model = modelOf(setup);
  const schedule = new FairSchedule(model, createGroup(setup, start === 'new'), undefined);
  if (start === 'led' && !(schedule.acknowledgeEntry() && schedule.fallSilent())) {
    throw new Error('no progress: the first leader does not settle its entry');
  }
  const { counterexample, end, states } = replay(model, schedule.group, prelude);
  if (counterexample !== undefined) throw new Error(counterexample.violation);
  if (states < prelude.length) throw new Error('an event of the prelude is impossible');
  return end;
}

class ReactionCache {
  readonly #setup: Setup;
  readonly #numbersByText = new Map<string, number>();
  readonly #numbersByObject = new WeakMap<object, number>();
  readonly #reactions = new Map<number, Map<number | string, Reaction>>();

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  reactionTo({ members }: Group, { member: index, stimulus }: Event): Reaction {
    const member = members[index] as Member;
    const known = getOrInsert(this.#reactions, this.#numberOf(member), () => new Map());
    const key = Object.keys(stimulus).length === 1 ? stimulus.kind : this.#numberOf(stimulus);
    return getOrInsert(known, key, () => react(this.#setup, member, stimulus));
  }

  /** The order of the delayed messages does not matter. */
  keyOf({ delayed, delaysLeft, group, left }: State): string {
    const { history, mayBeStuck, members, messages } = group;
    const inFlight = messages.map((message) => this.#numberOf(message));
    const unordered = inFlight.splice(0, delayed).sort((a, b) => a - b);
    const parts = [history, ...members].map((part) => this.#numberOf(part));
    return [Number(mayBeStuck), delayed, delaysLeft]
      .concat(left, parts, unordered, inFlight)
      .join();
  }

  /** Equal values get the same number. The position of an entry determines its items. */
  #numberOf(value: object): number {
    let number = this.#numbersByObject.get(value);
    if (number === undefined) {
      let text = '';
      for (const [key, part] of Object.entries(value)) {
        if (key === 'items' || part === undefined) continue;
        text += typeof part === 'object' ? `${key}#${this.#numberOf(part)},` : `${key}=${part},`;
      }
      number = getOrInsert(this.#numbersByText, text, () => this.#numbersByText.size);
      this.#numbersByObject.set(value, number);
    }
    return number;
  }
}

function getOrInsert<Key, Value>(map: Map<Key, Value>, key: Key, create: () => Value): Value {
  const known = map.get(key);
  if (known !== undefined || map.has(key)) return known as Value;
  const created = create();
  map.set(key, created);
  return created;
}
