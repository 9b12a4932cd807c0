// A canary for each oracle of the Raft model: the real core, with an input or a result falsified.

import { lastOf, withEntry } from '../../../src/log/raft/log-state.ts';
import { step } from '../../../src/log/raft/raft.ts';
import type { Raft, Request, Step } from '../../../src/log/raft/state.ts';
import type { LivenessName } from './liveness.ts';
import type { Setup } from './member.ts';
import type { OracleName } from './oracles.ts';

type Core = Setup['step'];

function withRequests(change: (request: Request, receiver: Raft) => Request): Core {
  return (raft, input, view) => {
    if (input.kind !== 'request') return step(raft, input, view);
    return step(raft, { ...input, request: change(input.request, raft) }, view);
  };
}

/** `change` may assign to the result, whose state is a copy. */
function withResults(change: (result: Step) => void): Core {
  return (raft, input, view) => {
    const result = step(raft, input, view);
    change(result);
    return result;
  };
}

const ignoringVotes: Core = (raft, input, view) => {
  const isVote = input.kind === 'request' && input.request.kind === 'log-vote';
  if (!isVote || input.request.term !== raft.log.term || raft.leader)
    return step(raft, input, view);
  return step({ ...raft, log: { ...raft.log, term: raft.log.term - 1 } }, input, view);
};

const votingForAnyLog = withRequests((request) => {
  return request.kind === 'log-vote' ? { ...request, last: Infinity } : request;
});

const neverPersisting = withResults(({ actions }) => {
  if (actions[0]?.kind === 'persist') actions.shift();
});

const acknowledgingCommits = withResults(({ raft }) => {
  if (raft.leader === undefined) return;
  raft.leader.visible = raft.committed;
  raft.leader.applied = raft.committed;
});

const applyingAllEntries: Core = (raft, input, view) => {
  const isEarly = input.kind === 'applied' && input.position > raft.committed;
  const result = step(raft, isEarly ? { ...input, position: raft.committed } : input, view);
  const { entries } = result.raft.log;
  const actions = result.actions.map((each) =>
    each.kind === 'apply' ? { ...each, entries } : each,
  );
  return { ...result, actions };
};

export const CANARIES: Readonly<Record<OracleName | LivenessName, Core>> = {
  'two leaders': ignoringVotes,
  'not promised': neverPersisting,
  'logs differ': withRequests((request) => {
    if (request.kind !== 'log-append' || request.entries.length < 2) return request;
    return { ...request, entries: request.entries.slice(1) };
  }),
  'incomplete leader': votingForAnyLog,
  'commit changed': votingForAnyLog,
  'commit not durable': neverPersisting,
  'logged unchecked': (raft, input, view) => {
    return step(raft, input.kind === 'request' ? { ...input, isChecked: true } : input, view);
  },
  'applied uncommitted': applyingAllEntries,
  'executed too early': withResults(({ actions, raft }) => {
    if (!actions.some(({ kind }) => kind === 'elected')) return;
    const entry = { position: lastOf(raft.log) + 1, epoch: 0, items: Buffer.alloc(0) };
    raft.log = withEntry(raft.log, entry);
  }),
  'stale read': acknowledgingCommits,
  'stale holder': (raft, input, view) => step(raft, input, { ...view, leaseholder: undefined }),
  'trimmed too early': acknowledgingCommits,
  'no progress': (raft, input, view) => {
    return step(raft, input, { ...view, mayLead: false });
  },
  'never idle': withRequests((request) => {
    return request.kind === 'log-append' && !request.maySkip ? { ...request, settled: 0 } : request;
  }),
};
