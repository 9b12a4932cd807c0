// Random schedules of the Raft model, with more members, terms and faults than the exhaustive
// search can cover. A seed decides everything.
//
// A schedule has phases. Each phase draws new rates for the events, and stalls some links and
// disks. Stalled messages and syncs stay pending, so they complete in a much later state.

import { termOf } from '../../../src/dynamo/causality/position.ts';
import { step } from '../../../src/log/raft/raft.ts';
import { SimRandom } from '../../world/sim-random.ts';
import { type Counterexample, EventRates, searchOne, shrink } from '../model-search.ts';
import { createGroup, type Event, eventsOf, type Group, type Kind, modelOf } from './group.ts';
import type { LeaseKind } from './lease.ts';
import { PROBE, withProbe } from './liveness.ts';
import { CHORES, type Setup } from './member.ts';
import type { OracleName } from './oracles.ts';

export interface RandomOptions {
  readonly step?: Setup['step'];
  /** Whether three members grant each other read leases (lease.ts). */
  readonly hasLeases?: boolean;
  readonly grantsAtOnce?: boolean;
  readonly oracles?: readonly OracleName[];
}

export interface RandomRun {
  readonly states: number;
  readonly end: Group;
  readonly counterexample: Counterexample | undefined;
  /** Returns a shorter counterexample, which takes some seconds. */
  shrink(counterexample: Counterexample): Counterexample;
}

const EVENTS = 400;
const EVENTS_PER_PROBE = 200;
/** Attempts to draw a possible event, after which a phase ends early. */
const DRAWS_MAX = 100;

type Rates<Name extends Kind> = Readonly<Record<Name, readonly number[]>>;

/** Candidate relative rates for each kind of event. */
const RATES: Rates<Exclude<Kind, LeaseKind>> = {
  deliver: [300],
  repeat: [0, 0, 20],
  lose: [0, 5, 30],
  flush: [30, 200],
  apply: [20, 200],
  'apply-one': [0, 50],
  'fail-apply': [0, 0, 20],
  sync: [10, 200],
  'sync-one': [20, 200],
  release: [0, 100],
  announce: [5, 100],
  trim: [0, 30],
  tick: [2, 10],
  propose: [0, 5, 20],
  offer: [0, 20, 60],
  diverge: [0, 5, 20],
  campaign: [2, 10, 30],
  transfer: [0, 0, 10],
  timeout: [0, 3],
  resign: [0, 0, 1],
  suspect: [0, 0, 0, 2],
  crash: [0, 0, 1, 4],
  snapshot: [2],
  'lose-disk': [0, 0, 0, 2],
  'roll-back': [0, 0, 0, 2],
  ask: [0, 30, 30],
  rebuild: [30],
};
const RATES_WITH_LEASES: Rates<Kind> = {
  ...RATES,
  grant: [50],
  acquire: [100],
  'end-lease': [0, 0, 2],
  'end-grant': [2, 20],
};
const DISK_KINDS: readonly Kind[] = ['sync', 'sync-one'];

export function searchRandomly(seed: number, options: RandomOptions = {}): RandomRun {
  const random = new SimRandom(seed);
  const drawn = random.pick([
    [0, 1, 2],
    [0, 1, 2],
    [0, 1, 2],
    [0, 1, 2, 3, 4],
    [0, 1, 2, 3],
    [0, 1],
  ]);
  const members = options.hasLeases ? [0, 1, 2] : drawn;
  const drawRates = (): EventRates<Kind> => {
    return new EventRates(random, options.hasLeases ? RATES_WITH_LEASES : RATES);
  };
  const setup: Setup = {
    step: options.step ?? step,
    members,
    grantsAtOnce: options.grantsAtOnce,
    expectsEntries: random.chance(0.3),
    immediate: CHORES.filter(() => random.chance(0.5)),
    hasLargeEntries: random.chance(0.5),
    retainsEntries: random.chance(0.3),
  };
  const start = createGroup(setup, random.chance(0.2));
  const model = withProbe(modelOf(setup, options.oracles), random.pick(setup.members));
  let count = 0;
  let phase = new Phase(random, start, drawRates);
  const run = searchOne(model, start, (group) => {
    while (count++ < EVENTS) {
      if (count % EVENTS_PER_PROBE === 0) return PROBE;
      const event = phase.choose(group);
      if (event !== undefined) return event;
      phase = new Phase(random, group, drawRates);
    }
    return undefined;
  });
  return { ...run, shrink: (found) => shrink(model, start, found) };
}

class Phase {
  readonly #random: SimRandom;
  readonly #rates: EventRates<Kind>;
  /** For each sender, the members that its messages do not reach. */
  readonly #stalledLinks: readonly (readonly number[])[];
  readonly #stalledDisks: readonly number[];
  /** The phase ends when a later term has a leader. */
  readonly #lastTerm: number;
  #left: number;

  constructor(random: SimRandom, group: Group, drawRates: () => EventRates<Kind>) {
    const members = group.members.map(({ raft }) => raft.self);
    // Logs diverge when a leader is cut off, the sooner after its election the better.
    const cutOff = members.filter((each) => random.chance(isLeader(group, each) ? 0.5 : 0.1));
    this.#lastTerm = random.chance(0.5) ? lastTermOf(group) : Number.POSITIVE_INFINITY;
    const linkRate = random.pick([0, 0, 0.2]);
    this.#random = random;
    this.#rates = drawRates();
    this.#stalledLinks = members.map((from) => {
      return members.filter((to) => {
        return cutOff.includes(from) !== cutOff.includes(to) || random.chance(linkRate);
      });
    });
    this.#stalledDisks = members.filter(() => random.chance(0.15));
    this.#left = random.between(1, random.pick([10, 60]));
  }

  /** Returns undefined when the phase is over. */
  choose(group: Group): Event | undefined {
    if (this.#left-- === 0 || lastTermOf(group) > this.#lastTerm) return undefined;
    for (let draw = 0; draw < DRAWS_MAX; draw++) {
      const events = eventsOf(group, this.#rates.pickKind()).filter((each) => !this.#stalls(each));
      if (events.length > 0) return this.#random.pick(events);
    }
    return undefined;
  }

  #stalls({ kind, member, stimulus }: Event): boolean {
    if (DISK_KINDS.includes(kind)) return this.#stalledDisks.includes(member);
    if (kind === 'lose' || !('from' in stimulus)) return false;
    return this.#stalledLinks[stimulus.from]?.includes(member) === true;
  }
}

function isLeader({ members }: Group, member: number): boolean {
  return members[member]?.raft.leader !== undefined;
}

function lastTermOf({ history }: Group): number {
  return termOf(history.entries.at(-1)?.position ?? 0);
}
