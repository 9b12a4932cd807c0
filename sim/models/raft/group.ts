// The model of one replica group: its members, the messages between them, and the events that can
// happen next. Any message in flight can be delivered, lost or repeated, so messages overtake each
// other and arrive after any number of restarts.
//
// A disk is lost or rolled back only if the members that have not recovered and rebuilt stay a
// minority. A rollback is revealed before the member handles a message; an unrevealed rollback is
// outside the guarantees (docs/reference/edge-cases.md).

import { lastOf } from '../../../src/log/raft/log-state.ts';
import { maySucceed } from '../../../src/log/raft/transfer.ts';
import type { Model } from '../model-search.ts';
import { EMPTY_HISTORY, formatPosition, type History, withDecision } from './history.ts';
import { LEASE_KINDS, listLeaseStimuli, withoutForgottenLease } from './lease.ts';
import {
  createMember,
  type Disk,
  isPossible,
  type Member,
  type Message,
  marksOf,
  PLAIN_KINDS,
  type Reaction,
  react,
  responseTo,
  type Setup,
  type Stimulus,
  viewOf,
} from './member.ts';
import { checkOracles, ORACLE_NAMES, type OracleName } from './oracles.ts';

export interface Group {
  readonly members: readonly Member[];
  readonly messages: readonly Message[];
  readonly history: History;
  /**
   * Whether a disk was lost while a majority had yet to catch up with the logs that it had lost.
   * The group is then still safe, but it may never elect a leader again.
   */
  readonly mayBeStuck: boolean;
}

export const KINDS = [
  ...PLAIN_KINDS,
  ...(['deliver', 'repeat', 'lose', 'campaign', 'transfer', 'suspect', 'ask', 'rebuild'] as const),
  ...LEASE_KINDS,
] as const;
export type Kind = (typeof KINDS)[number];

export interface Event {
  readonly kind: Kind;
  /** The member that reacts. */
  readonly member: number;
  readonly stimulus: Stimulus;
  /** The message that leaves the network. */
  readonly consumed?: Message;
}

export function createGroup(setup: Setup, isNewCluster: boolean): Group {
  const members = setup.members.map((self) => createMember(setup, self, isNewCluster));
  return { members, messages: [], history: EMPTY_HISTORY, mayBeStuck: false };
}

export function modelOf(
  setup: Setup,
  oracles: readonly OracleName[] = ORACLE_NAMES,
): Model<Group, Event> {
  return {
    eventsIn: (group) => KINDS.flatMap((kind) => eventsOf(group, kind)),
    next: (group, event) => {
      const member = group.members[event.member] as Member;
      return withReaction(group, event, react(setup, member, event.stimulus));
    },
    check: (group) => checkOracles(group, oracles),
    describe,
  };
}

/** Returns the events of one kind that can happen next. */
export function eventsOf(group: Group, kind: Kind): Event[] {
  const events: Event[] = [];
  if (kind === 'deliver' || kind === 'repeat' || kind === 'lose') {
    for (const message of group.messages) {
      const event = eventOfMessage(group, kind, message);
      if (event !== undefined) events.push(event);
    }
    return events;
  }
  for (const member of group.members) {
    for (const event of eventsOfMember(group, kind, member)) events.push(event);
  }
  return events;
}

/** A lost request or reply becomes a failure at the member that has asked. */
function eventOfMessage(
  { members }: Group,
  kind: 'deliver' | 'repeat' | 'lose',
  message: Message,
): Event | undefined {
  if (kind === 'repeat') return { kind, member: message.to, stimulus: message };
  if (kind === 'deliver') return { kind, member: message.to, stimulus: message, consumed: message };
  // A lost report is like a report that is late, since the member asks until it has one.
  if (message.kind === 'report') return undefined;
  // Nobody waits for a response to a nomination, so the same holds for it.
  if (message.kind === 'nomination') return undefined;
  const failure =
    message.kind === 'request' ? responseTo(message) : { ...message, reply: undefined };
  if (!isAwaited(members, failure)) return undefined;
  return { kind, member: failure.to, stimulus: failure, consumed: message };
}

function eventsOfMember(
  group: Group,
  kind: Exclude<Kind, 'deliver' | 'repeat' | 'lose'>,
  member: Member,
): Event[] {
  const { raft, run } = member;
  const { self } = raft;
  const eventOf = (stimulus: Stimulus, at = self): Event => ({ kind, member: at, stimulus });
  switch (kind) {
    case 'campaign':
      return raft.ballot || raft.leader ? [] : [eventOf({ kind, termMin: 0 })];
    case 'transfer':
      return raft.id.members
        .filter((successor) => maySucceed(raft, successor, viewOf(member)))
        .map((successor) => eventOf({ kind, successor, why: 'the schedule says so' }));
    case 'suspect':
      return raft.id.members.flatMap((other) => (other === self ? [] : eventOf({ kind, other })));
    case 'ask': {
      const unasked = raft.unheard.filter((other) => !isReporting(group, other, member));
      return unasked.map((other) => eventOf({ kind, from: self, run }, other));
    }
    case 'rebuild': {
      const { isRebuilding, isRecovering } = member.written;
      if (!isRebuilding || (isRecovering && mayCountLostObjects(group, member))) return [];
      if (group.members.some((other) => other !== member && holdsUpRebuild(other))) return [];
      return [eventOf({ kind, objects: group.members.flatMap(({ durable }) => durable.objects) })];
    }
    case 'grant':
    case 'acquire':
    case 'end-lease':
    case 'end-grant':
      return listLeaseStimuli(group.members, kind, member).map((each) => eventOf(each));
    case 'lose-disk':
    case 'roll-back':
      return isMinorityWith(group, self, isDamaged) ? [eventOf({ kind })] : [];
    default:
      return isPossible(member, kind) ? [eventOf({ kind })] : [];
  }
}

function isReporting({ members, messages }: Group, from: number, { raft, run }: Member): boolean {
  const waiters = (members[from] as Member).syncs.map(({ waiter }) => waiter);
  return [...messages, ...waiters].some((each) => {
    return (
      each.kind === 'report' && each.from === from && each.to === raft.self && each.run === run
    );
  });
}

/**
 * A rebuild counts only after the requests from before the loss have timed out (rebuild-state.ts).
 * By then their replies are gone, and a leader has used them or has resigned. A member that has
 * recovered need not wait for that in this model, because each leader has heard of its loss.
 */
function mayCountLostObjects({ members, messages }: Group, { raft: { self } }: Member): boolean {
  if (messages.some(({ from, kind }) => kind === 'response' && from === self)) return true;
  return members.some(({ raft: { leader } }) => {
    return leader?.followers.some((each) => each.member === self && each.applied > leader.applied);
  });
}

/** A member compares its copies when the entries that mark their keys are durably applied. */
function holdsUpRebuild(member: Member): boolean {
  const { durable, written } = member;
  const isSyncing = written.objects !== durable.objects;
  return isSyncing || marksOf(member).length > 0;
}

function isDamaged({ isRebuilding, isRecovering }: Disk): boolean {
  return isRecovering || isRebuilding;
}

/** Whether the disk has yet to get back what the member may have lost. */
export function isCatchingUp(disk: Disk): boolean {
  return isDamaged(disk) || disk.log.lost > lastOf(disk.log);
}

/** Whether `self` and the members with such a disk are a minority. */
function isMinorityWith({ members }: Group, self: number, isSuch: (disk: Disk) => boolean) {
  const such = members.filter(({ durable, raft }) => raft.self === self || isSuch(durable));
  return 2 * such.length < members.length;
}

/** Whether the message is no response, or the process that has asked for it still runs. */
function isAwaited(members: readonly Member[], { kind, run, to }: Message): boolean {
  return kind === 'request' || kind === 'nomination' || members[to]?.run === run;
}

export function withReaction(group: Group, event: Event, reaction: Reaction): Group {
  const members = withoutForgottenLease(group.members.with(event.member, reaction.member));
  const consumed = event.consumed === undefined ? -1 : group.messages.indexOf(event.consumed);
  const messages = group.messages.concat(reaction.messages).filter((message, at) => {
    return at !== consumed && isAwaited(members, message);
  });
  const isLoss = event.kind === 'lose-disk' || event.kind === 'roll-back';
  return {
    members,
    messages,
    history: reaction.decisions.reduce(withDecision, group.history),
    mayBeStuck: group.mayBeStuck || (isLoss && !isMinorityWith(group, event.member, isCatchingUp)),
  };
}

function describe({ consumed, kind, member, stimulus }: Event): string {
  if ('to' in stimulus) return `${kind} ${describeMessage(consumed ?? stimulus)}`;
  if (stimulus.kind === 'transfer') return `${member} transfer to ${stimulus.successor}`;
  if (stimulus.kind === 'grant') return `${member} grant to ${stimulus.holder}`;
  if (stimulus.kind === 'ask') return `${stimulus.from} asks ${member}`;
  return stimulus.kind === 'suspect' ? `${member} ${kind} ${stimulus.other}` : `${member} ${kind}`;
}

function describeMessage(message: Message): string {
  const route = `${message.from}→${message.to}`;
  if (message.kind === 'nomination') return `${route} nomination term ${message.term}`;
  if (message.kind === 'report') {
    const { last, term } = message.report;
    return `${route} report term ${term} last ${formatPosition(last)}`;
  }
  const { request } = message.sent;
  let asked = request.term === 0 ? 'pre-vote' : `vote term ${request.term}`;
  if (request.kind === 'log-append') {
    const { committed, entries, maySkip, previous, settled, term } = request;
    const positions = entries.map(({ position }) => formatPosition(position));
    asked = request.check ? 'offer' : 'append';
    asked += ` term ${term} [${positions}] ${maySkip ? 'skip to' : 'after'}`;
    asked += ` ${formatPosition(previous)} committed ${formatPosition(committed)}`;
    asked += ` settled ${formatPosition(settled)}`;
  }
  if (message.kind === 'request') return `${route} ${asked}`;
  const { reply } = message;
  if (reply === undefined) return `${route} failure of ${asked}`;
  const isYes = reply.kind === 'log-voted' ? reply.isGranted : reply.isMatched;
  return `${route} ${reply.isTrusted ? '' : 'untrusted '}${isYes ? 'yes' : 'no'} to ${asked}`;
}
