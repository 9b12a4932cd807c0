// What a proposer makes of the answers. How several of them get along is tested in
// sim/models/decrees.long.test.ts.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { nodeClock } from '../host/node-clock.ts';
import { nodeRandom } from '../host/node-random.ts';
import type { DecreeReply, DecreeRequest } from '../protocol/consensus-messages.ts';
import { Proposer } from './proposer.ts';

const VOTERS = [0, 1, 2].map((member) => ({ member, birth: member + 1 }));
const PROPOSAL = { epoch: 2, value: Buffer.from('own'), voters: VOTERS, followers: [0, 1, 2] };

/** The voters answer as `reply` says. */
function proposerAmong(reply: (member: number, request: DecreeRequest) => DecreeReply): Proposer {
  return new Proposer({
    ...{ number: 7, clock: nodeClock(), random: nodeRandom(), answerMs: 1_000 },
    ask: async (member, request) => reply(member, request),
    takesDecrees: () => true,
  });
}

test('the value of the latest attempt is taken over', async () => {
  const before = [
    { ballot: { round: 1, node: 9 }, value: Buffer.from('older') },
    { ballot: { round: 2, node: 3 }, value: Buffer.from('latest') },
    { ballot: { round: 2, node: 1 }, value: Buffer.from('older') },
  ];
  for (const shift of [0, 1, 2]) {
    const proposer = proposerAmong((member, request) => {
      if (request.kind === 'accept') return { kind: 'accepted' };
      // The first two answers are a majority, and one of them tells of the latest attempt.
      return { kind: 'promised', accepted: before[member === 0 ? 1 : shift] };
    });
    const decision = await proposer.decide(PROPOSAL, 1_000);
    equal(decision.kind === 'decided' && String(decision.value), 'latest');
  }
});

test('who was outvoted tries a later round, and a decree that exists is taken', async () => {
  const rounds: number[] = [];
  const decided = { kind: 'decided', epoch: 5, value: Buffer.from('newer') } as const;
  const proposer = proposerAmong((_, request) => {
    if (request.kind !== 'prepare') return { kind: 'accepted' };
    rounds.push(request.ballot.round);
    if (request.ballot.round > 9) return decided;
    return { kind: 'outvoted', ballot: { round: 9, node: 1 } };
  });
  deepEqual(await proposer.decide(PROPOSAL, 5_000), decided);
  deepEqual([...new Set(rounds)], [1, 10]);
});
