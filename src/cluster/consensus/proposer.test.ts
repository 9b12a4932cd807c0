// Tests how one proposer handles the voters' responses. Competing proposers are tested in
// sim/models/consensus.long.test.ts.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { nodeClock } from '../../base/host/node-clock.ts';
import { nodeRandom } from '../../base/host/node-random.ts';
import type {
  ConsensusReply,
  ConsensusRequest,
} from '../../dynamo/protocol/messages/consensus-messages.ts';
import { Proposer } from './proposer.ts';

const VOTERS = [0, 1, 2].map((member) => ({ member, birth: member + 1 }));
const PROPOSAL = { epoch: 2, value: Buffer.from('own'), voters: VOTERS };

/** Creates a proposer whose voters respond with the result of `reply`. */
function proposerAmong(
  reply: (member: number, request: ConsensusRequest) => ConsensusReply,
): Proposer {
  return new Proposer({
    ...{ number: 7, clock: nodeClock(), random: nodeRandom(), answerMs: 1_000 },
    sendRequest: async (member, request) => reply(member, request),
  });
}

test('the accepted value of the highest ballot is adopted', async () => {
  const before = [
    { ballot: { counter: 1, node: 9 }, value: Buffer.from('older') },
    { ballot: { counter: 2, node: 3 }, value: Buffer.from('latest') },
    { ballot: { counter: 2, node: 1 }, value: Buffer.from('older') },
  ];
  for (const shift of [0, 1, 2]) {
    const proposer = proposerAmong((member, request) => {
      if (request.kind === 'accept') return { kind: 'accepted' };
      // The first two responses are a majority, and one of them reports the highest ballot.
      return { kind: 'promised', accepted: before[member === 0 ? 1 : shift] };
    });
    const decision = await proposer.decide(PROPOSAL, 1_000);
    equal(decision.kind === 'decided' && String(decision.value), 'latest');
  }
});

test('an outvoted proposer tries a higher ballot, and adopts an existing decision', async () => {
  const counters: number[] = [];
  const decided = { kind: 'decided', epoch: 5, value: Buffer.from('newer') } as const;
  const proposer = proposerAmong((_, request) => {
    if (request.kind !== 'prepare') return { kind: 'accepted' };
    counters.push(request.ballot.counter);
    if (request.ballot.counter > 9) return decided;
    return { kind: 'outvoted', ballot: { counter: 9, node: 1 } };
  });
  deepEqual(await proposer.decide(PROPOSAL, 5_000), decided);
  deepEqual([...new Set(counters)], [1, 10]);
});
