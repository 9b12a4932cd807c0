// Tests when the responses to a check suffice, and how a check fails.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { isMajority, type Responses } from '../../raft/majority.ts';
import { type CheckProgress, decideCheck } from './check-quorum.ts';

type Member = 'trusted' | 'untrusted' | 'silent' | 'unknown' | 'down';

/** By default, all members have been asked and no request is pending. */
function decide(states: Member[], progress: Partial<CheckProgress> = {}) {
  const members = states.map((_, index) => index as MemberIndex);
  const view = {
    isPresent: () => true,
    isAlive: (member: number) => states[member] !== 'down' && states[member] !== 'unknown',
    isUnknown: (member: number) => states[member] === 'unknown',
  };
  const group = {
    id: { members },
    majority: 2,
    isMajority: (responses: Responses) => isMajority(members, responses, view),
  };
  const responding = members.filter((member) => states[member]?.endsWith('trusted'));
  const responses = new Map(responding.map((member) => [member, states[member] === 'trusted']));
  const ended = {
    responses,
    isNeedMet: true,
    pendingCount: 0,
    hasAskedAll: true,
    isDeposed: false,
  };
  return decideCheck({ ...ended, ...progress }, group, view);
}

test('a majority ends a check, unless the clients need further members', () => {
  const states: Member[] = ['trusted', 'trusted', 'silent'];
  equal(decide(states, { pendingCount: 1 }), 'checked');
  equal(decide(states, { pendingCount: 1, isNeedMet: false }), 'wait');
  equal(decide(['trusted', 'trusted', 'down'], { isNeedMet: false }), 'unconfirmed');
});

test('a check fails only after all members were asked, or after a later term', () => {
  const states: Member[] = ['trusted', 'silent', 'silent'];
  equal(decide(states, { hasAskedAll: false, pendingCount: 1 }), 'wait');
  equal(decide(states, { hasAskedAll: false }), 'ask-all');
  equal(decide(states), 'unconfirmed');
  equal(decide(states, { hasAskedAll: false, pendingCount: 1, isDeposed: true }), 'unconfirmed');
});

test('commands fail as untrusted only if another leader could not do better', () => {
  equal(decide(['trusted', 'untrusted', 'down']), 'untrusted');
  equal(decide(['trusted', 'untrusted', 'silent']), 'unconfirmed');
  equal(decide(['trusted', 'untrusted', 'unknown']), 'unconfirmed');
  equal(decide(['trusted', 'down', 'down']), 'unconfirmed');
});
