// The liveness property: from any state, a fair schedule without further faults acknowledges a new
// entry. If all members are up, they then trim their logs and fall silent.

import { lastOf } from '../../../src/log/raft/log-state.ts';
import type { Model } from '../model-search.ts';
import { type Event, eventsOf, type Group, isCatchingUp, type Kind } from './group.ts';
import { pathTo } from './history.ts';
import { CHORES } from './member.ts';

/** Each member becomes a candidate at least three times within this number of rounds. */
const ROUNDS_MAX = 16;
/** No round of the correct core comes close to this number of events. */
const EVENTS_MAX = 5_000;
const WORK: readonly Kind[] = [...CHORES, 'announce', 'deliver', 'ask', 'rebuild', 'trim'];

/** The names of the violations. */
export type LivenessName = 'no progress' | 'never idle';

/** An event that checks liveness, and changes nothing. */
export const PROBE = 'the faults end';

/** Adds the probe to the events of the model. */
export function withProbe(
  model: Model<Group, Event>,
  down: number,
): Model<Group, Event | typeof PROBE> {
  return {
    check: model.check,
    eventsIn: (group) => [...model.eventsIn(group), PROBE],
    next: (group, event) => {
      if (event !== PROBE) return model.next(group, event);
      checkLiveness(model, group, down);
      return group;
    },
    describe: (event) => (event === PROBE ? event : model.describe(event)),
  };
}

/** Throws unless the group is live, with all members, and also without the member `down`. */
export function checkLiveness(model: Model<Group, Event>, group: Group, down: number): void {
  if (group.mayBeStuck) return;
  const schedule = new FairSchedule(model, group, undefined);
  if (!schedule.acknowledgeEntry()) throw new Error('no progress: although all members are up');
  if (!schedule.fallSilent()) throw new Error('never idle: the group goes on sending or trimming');
  // A member that is catching up needs all other members.
  const isNeeded = group.members.some(({ durable, raft, written }) => {
    return raft.self !== down && (isCatchingUp(durable) || isCatchingUp(written));
  });
  if (isNeeded || group.members.length < 3) return;
  if (!new FairSchedule(model, group, down).acknowledgeEntry()) {
    throw new Error(`no progress: while only member ${down} is down`);
  }
}

/** Does all work that is due, and lets a timer fire only when no work is left. */
export class FairSchedule {
  group: Group;
  readonly #model: Model<Group, Event>;
  readonly #down: number | undefined;

  /** The member `down` does nothing, and the requests to it fail. */
  constructor(model: Model<Group, Event>, group: Group, down: number | undefined) {
    this.group = group;
    this.#model = model;
    this.#down = down;
    if (down === undefined) return;
    // The crash fails the requests that the member has received, as their timeouts would.
    this.#play({ kind: 'crash', member: down, stimulus: { kind: 'crash' } });
  }

  /** Returns whether a new entry was acknowledged. */
  acknowledgeEntry(): boolean {
    const proposed: number[] = [];
    this.#endLease();
    this.#doAll('suspect', ({ member, stimulus }) => {
      if (stimulus.kind !== 'suspect') return false;
      const isSuspected = this.group.members[member]?.suspects.includes(stimulus.other);
      return isSuspected !== (stimulus.other === this.#down);
    });
    for (let round = 0; round < ROUNDS_MAX; round++) {
      this.#doAll('timeout');
      this.#doAll('tick');
      if (this.#leaders().length === 0) {
        this.#doAll('campaign', ({ member }) => member === round % this.group.members.length);
      }
      this.#doAll('propose', ({ member }) => {
        proposed.push(lastOf((this.group.members[member] as Group['members'][0]).raft.log) + 1);
        return true;
      });
      const acknowledged = pathTo(this.group.history, this.group.history.acknowledged);
      if (proposed.some((position) => acknowledged.includes(position))) return true;
    }
    return false;
  }

  /** Returns whether all logs became empty, and no member needs further ticks. */
  fallSilent(): boolean {
    for (let round = 0; round < ROUNDS_MAX; round++) {
      if (eventsOf(this.group, 'tick').length === 0) {
        // A member that has promised a later term deposes the leader before it has trimmed its log.
        if (this.#leaders().length === 0) this.acknowledgeEntry();
        else return this.group.members.every(({ raft }) => raft.log.entries.length === 0);
      }
      this.#doAll('tick');
    }
    return false;
  }

  /** A lease ends by itself, even on a member that is down. */
  #endLease(): void {
    for (const kind of ['end-lease', 'end-grant'] as const)
      for (const event of eventsOf(this.group, kind)) this.#play(event);
  }

  #leaders() {
    return this.group.members.filter(({ raft }) => raft.leader && raft.self !== this.#down);
  }

  /** Plays the chosen events of this kind, and then all work. */
  #doAll(kind: Kind, isChosen: (event: Event) => boolean = () => true): void {
    for (const event of eventsOf(this.group, kind)) {
      if (event.member !== this.#down && isChosen(event)) this.#play(event);
    }
    for (let count = 0; count < EVENTS_MAX; count++) {
      const event = this.#nextWork();
      if (event === undefined) return;
      this.#play(event);
    }
    throw new Error('never idle: the members exchange messages without end');
  }

  #nextWork(): Event | undefined {
    const down = this.#down;
    for (const kind of WORK) {
      const event = eventsOf(this.group, kind).find(({ member, stimulus }) => {
        return member !== down && !(stimulus.kind === 'ask' && stimulus.from === down);
      });
      if (event !== undefined) return event;
    }
    return eventsOf(this.group, 'lose').find(({ member }) => member !== down);
  }

  #play(event: Event): void {
    this.group = this.#model.next(this.group, event);
    this.#model.check(this.group);
  }
}
