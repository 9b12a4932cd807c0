// Scripts of messages for the three members of one group. Each line of a script says which messages
// arrive, and which disks sync. sim/models/ explores the orders that no script has.

import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { firstPositionOf } from '../../dynamo/causality/position.ts';
import type { CommitRecord } from '../../dynamo/protocol/messages/commit-messages.ts';
import { hasUnsentMessages, mayExecute } from './leader.ts';
import { EMPTY_LOG, lastOf } from './log-state.ts';
import { createRaft, paceOf, step } from './raft.ts';
import type { Action, Input, Raft, Send, View } from './state.ts';
import { isTrusted, reportOf } from './trust.ts';
import { markedIntentsOf } from './visibility.ts';

const [A, B, C] = [0, 1, 2];
const ID = { keyspace: 0 as KeyspaceNumber, members: [A, B, C] };
const VIEW: View = {
  ...{ isPresent: () => true, isAlive: () => true, rejectsWrites: () => false },
  ...{ epoch: 0, fence: 0, mayLead: true, leader: undefined, isLoyal: false },
  ...{ retainedAfter: () => undefined, expectsEntry: false },
};

class Script {
  readonly rafts = ID.members.map((self) =>
    createRaft({ id: ID, self, log: EMPTY_LOG, unheard: [] }),
  );
  /** The actions of each member that the script has not performed yet. */
  readonly due: Action[][] = [[], [], []];
  view = VIEW;

  at(member: number): Raft {
    return this.rafts[member] as Raft;
  }

  step(member: number, input: Input): void {
    const before = JSON.stringify(this.at(member));
    const { actions, raft } = step(this.at(member), input, this.view);
    equal(JSON.stringify(this.at(member)), before, 'a step leaves its argument unchanged');
    this.rafts[member] = raft;
    this.due[member]?.push(...actions);
    for (const { entries } of this.take(member, 'apply')) {
      this.step(member, { kind: 'applied', position: entries.at(-1)?.position ?? 0 });
    }
  }

  take<Kind extends Action['kind']>(member: number, kind: Kind, to?: number) {
    const due = this.due[member] as Action[];
    const taken = due.filter((each) => each.kind === kind && (!('to' in each) || each.to === to));
    this.due[member] = due.filter((each) => !taken.includes(each));
    return taken as Extract<Action, { kind: Kind }>[];
  }

  sync(member: number): void {
    for (const { input } of this.take(member, 'sync')) this.step(member, input);
  }

  /** Delivers the requests, and returns the responses without delivering them. */
  request(from: number, to: number): Input[] {
    this.step(from, { kind: 'flush' });
    for (const ticket of this.take(from, 'send', to)) {
      this.step(to, { kind: 'request', from, request: ticket.request, ticket });
    }
    this.sync(to);
    return this.take(to, 'reply').map(({ reply, ticket }) => {
      return { kind: 'response', sent: ticket as Send, reply };
    });
  }

  /** One round trip, during which both disks sync. */
  exchange(from: number, to: number, rounds = 1): void {
    for (let round = 0; round < rounds; round++) {
      for (const response of this.request(from, to)) this.step(from, response);
      this.sync(from);
    }
  }

  /** Runs the pre-vote and the vote with one voter. The requests to the third member are lost. */
  campaign(candidate: number, voter: number): void {
    this.step(candidate, { kind: 'campaign', termMin: 0 });
    this.exchange(candidate, voter, 2);
    this.take(candidate, 'send', A + B + C - candidate - voter);
  }

  propose(member: number): number {
    const position = lastOf(this.at(member).log) + 1;
    this.step(member, { kind: 'propose', entry: { position, epoch: 0, items: Buffer.alloc(0) } });
    return position;
  }

  loseDisk(self: number): void {
    const unheard = ID.members.filter((member) => member !== self);
    this.rafts[self] = createRaft({ id: ID, self, log: EMPTY_LOG, unheard });
  }

  report(from: number, to: number): void {
    this.step(from, { kind: 'resync', member: to });
    this.step(to, { kind: 'report', from, report: reportOf(this.at(from).log) });
  }
}

/** A leads term 1, and has applied its first entry together with B. */
function startLed(): Script {
  const s = new Script();
  s.campaign(A, B);
  s.exchange(A, B, 2);
  return s;
}

test('a pre-vote changes no term, and a candidate needs its own durable vote', () => {
  const s = new Script();
  s.step(A, { kind: 'campaign', termMin: 7 });
  for (const response of s.request(A, B)) s.step(A, response);
  deepEqual([s.at(A).log.term, s.at(B).log.term], [7, 0]);
  for (const to of [B, C]) for (const response of s.request(A, to)) s.step(A, response);
  deepEqual(s.take(A, 'elected'), []);
  s.sync(A);
  deepEqual(s.take(A, 'elected'), [{ kind: 'elected', term: 7 }]);
});

test('a pre-vote finds the working leader instead of deposing it', () => {
  const s = startLed();
  s.campaign(C, A);
  deepEqual(s.take(C, 'defeated'), [{ kind: 'defeated', next: A }]);
  equal(mayExecute(s.at(A)), true);
});

test('a leader nominates only a follower that has its whole log', () => {
  const s = startLed();
  s.propose(A);
  s.step(A, { kind: 'transfer', successor: B, why: 'a test' });
  deepEqual([s.take(A, 'nominate', B), mayExecute(s.at(A))], [[], true]);
  s.exchange(A, B);
  s.step(A, { kind: 'transfer', successor: B, why: 'a test' });
  deepEqual(s.take(A, 'nominate', B), [{ kind: 'nominate', to: B, term: 1 }]);
  equal(mayExecute(s.at(A)), false);
});

test('a successor wins in one round trip, although the voter is loyal to the leader', () => {
  const s = startLed();
  s.view = { ...VIEW, leader: A, isLoyal: true };
  s.step(A, { kind: 'transfer', successor: B, why: 'a test' });
  s.step(B, { kind: 'campaign', termMin: 0, nominatedIn: 1 });
  s.exchange(B, C);
  deepEqual(s.take(B, 'elected'), [{ kind: 'elected', term: 2 }]);
});

test('a late nomination does not depose the leader of a later term', () => {
  const s = startLed();
  s.step(A, { kind: 'transfer', successor: B, why: 'a test' });
  s.campaign(A, B);
  s.exchange(A, B, 2);
  s.step(B, { kind: 'campaign', termMin: 0, nominatedIn: 1 });
  s.exchange(B, A);
  deepEqual(s.take(B, 'defeated'), [{ kind: 'defeated', next: A }]);
  equal(mayExecute(s.at(A)), true);
});

test('a term that is fenced during its election gets no leader', () => {
  const s = new Script();
  s.step(A, { kind: 'campaign', termMin: 0 });
  s.exchange(A, B);
  const responses = s.request(A, B);
  s.view = { ...VIEW, fence: 1 };
  for (const response of responses) s.step(A, response);
  deepEqual([s.take(A, 'defeated').length, s.at(A).leader], [1, undefined]);
});

test('a leader proposes nothing before it has applied an entry of its own term', () => {
  const s = new Script();
  s.campaign(A, B);
  throws(() => s.propose(A), /own term/);
  s.exchange(A, B);
  equal(s.propose(A), firstPositionOf(1) + 1);
});

test('an entry is visible at its commit, and is settled and trimmed after it is applied', () => {
  const s = startLed();
  const position = s.propose(A);
  const reached = () => {
    s.step(A, { kind: 'release', position });
    s.step(A, { kind: 'trim' });
    const { committed, leader, log, settled } = s.at(A);
    return [committed, leader?.visible, settled, log.base].map((each) => each === position);
  };
  s.sync(A);
  deepEqual(reached(), [false, false, false, false]);
  s.exchange(A, B);
  deepEqual(reached(), [true, true, false, false]);
  s.exchange(A, B);
  s.step(A, { kind: 'release', position: position - 1 });
  deepEqual([s.at(A).leader?.visible, s.at(A).settled], [position, position - 1]);
  deepEqual(reached(), [true, true, true, true]);
});

test('a commit waits for the expected entry, or for the announcement', () => {
  const s = startLed();
  s.view = { ...VIEW, expectsEntry: true };
  const applied = () => [s.at(A).applied, s.at(B).applied];
  const first = s.propose(A);
  s.exchange(A, B);
  deepEqual([s.at(A).leader?.visible, s.request(A, B)], [first, []]);
  deepEqual(applied(), [first - 1, first - 1]);
  const second = s.propose(A);
  s.exchange(A, B);
  deepEqual(applied(), [first, first]);
  s.step(A, { kind: 'announce' });
  s.exchange(A, B);
  deepEqual(applied(), [second, second]);
});

test('a follower skips settled entries, and the group then needs no ticks', () => {
  const s = startLed();
  const position = s.propose(A);
  s.sync(A);
  s.exchange(A, B, 2);
  s.step(A, { kind: 'release', position });
  for (const sent of s.take(A, 'send', C)) s.step(A, { kind: 'response', sent, reply: undefined });
  equal(hasUnsentMessages(s.at(A), VIEW), false);
  s.step(A, { kind: 'tick', pace: 'fast' });
  s.exchange(A, C);
  deepEqual([s.take(C, 'skipped').length, s.at(C).log.base], [1, position]);
  s.step(A, { kind: 'trim' });
  equal(paceOf(s.at(A), VIEW), 'slow');
  s.exchange(A, B);
  for (const raft of s.rafts) equal(paceOf(raft, VIEW), undefined);
});

test('the next leader replaces an uncommitted entry, and deposes its author', () => {
  const s = startLed();
  const position = s.propose(A);
  s.campaign(B, C);
  s.exchange(A, B);
  deepEqual([s.take(A, 'stepped-down').length, s.at(A).committed < position], [1, true]);
  s.exchange(B, A);
  const positions = s.at(A).log.entries.map((entry) => entry.position);
  deepEqual(positions, [firstPositionOf(1), firstPositionOf(2)]);
});

test('a follower commits only the entries that match those of its leader', () => {
  const s = startLed();
  const position = s.propose(A);
  s.campaign(B, C);
  s.exchange(B, C, 2);
  equal(s.at(B).committed, firstPositionOf(2));
  // A request of limited size can end before the entry that conflicts.
  const [ticket] = s.take(B, 'send', A) as [Send];
  const request = { ...ticket.request, entries: [], committed: firstPositionOf(2) };
  s.step(A, { kind: 'request', from: B, request, ticket });
  deepEqual([s.at(A).log.term, s.at(A).applied], [2, position - 1]);
});

test('a member with a lost disk votes for no log that lacks what it may have confirmed', () => {
  const s = startLed();
  s.loseDisk(B);
  s.report(C, B);
  equal(isTrusted(s.at(B), VIEW), false);
  s.report(A, B);
  equal(isTrusted(s.at(B), VIEW), true);
  s.campaign(C, B);
  equal(s.at(C).log.term, 0);
});

test('a member reports the log that it has lost, until it has caught up', () => {
  const s = startLed();
  s.loseDisk(B);
  for (const from of [A, C]) s.report(from, B);
  s.loseDisk(A);
  for (const from of [B, C]) s.report(from, A);
  s.campaign(C, A);
  equal(s.at(C).log.term, 0);
});

test('a leader steps down when a report shows a later term', () => {
  const s = startLed();
  s.step(A, { kind: 'report', from: C, report: { term: 2, last: 0 } });
  equal(s.take(A, 'stepped-down').length, 1);
});

test('a reply counts as trusted only for the entries that it confirms', () => {
  const s = startLed();
  s.step(A, { kind: 'tick', pace: 'fast' });
  const late = s.request(A, B);
  s.step(B, { kind: 'distrust' });
  const position = s.propose(A);
  s.exchange(A, B);
  for (const response of late) s.step(A, response);
  equal(s.at(A).committed, position - 1);
});

test('a leader forgets what a member with a lost disk has confirmed', () => {
  const s = startLed();
  const position = s.propose(A);
  s.sync(A);
  // A has applied the entry, but not durably.
  for (const _ of ['logged', 'applied']) for (const each of s.request(A, B)) s.step(A, each);
  s.step(A, { kind: 'tick', pace: 'fast' });
  const late = s.request(A, B);
  s.loseDisk(B);
  s.report(A, B);
  for (const response of late) s.step(A, response);
  s.sync(A);
  deepEqual([s.at(A).committed, s.at(A).leader?.applied], [position, position - 1]);
});

test('a follower keeps a settled intent until it has applied its end', () => {
  const s = startLed();
  const position = s.propose(A);
  s.step(A, { kind: 'flush' });
  const [ticket] = s.take(A, 'send', B) as [Send];
  const deliver = (at: number, record: CommitRecord) => {
    const entries = [{ position: at, epoch: 0, items: Buffer.alloc(0), records: [record] }];
    const request = { ...ticket.request, previous: at - 1, entries, settled: position + 1 };
    s.step(B, { kind: 'request', from: A, request, ticket });
    s.step(B, { kind: 'trim' });
  };
  const writes = Buffer.from('writes');
  deliver(position, {
    kind: 'intent',
    id: 't',
    epoch: 0,
    loggedMs: 0,
    home: ID,
    term: 1,
    keys: [],
    writes,
  });
  equal(markedIntentsOf(s.at(B)).length, 1);
  equal(paceOf(s.at(B), VIEW), undefined);
  deliver(position + 1, { kind: 'end', id: 't' });
  deepEqual(s.at(B).log.entries, []);
});

test('a follower takes a settled entry for committed', () => {
  const s = startLed();
  const position = s.propose(A);
  s.step(A, { kind: 'flush' });
  const [ticket] = s.take(A, 'send', B) as [Send];
  const request = { ...ticket.request, committed: position - 1, settled: position };
  s.step(B, { kind: 'request', from: A, request, ticket });
  equal(s.at(B).applied, position);
});
