// Mutants of the Raft core. Each breaks one rule, and the model checker in sim/models/raft/ is its
// killer.

import type { Mutant } from '../mutant.ts';

const ELECTION = 'src/log/raft/election.ts';
const FOLLOWER = 'src/log/raft/follower.ts';
const LEADER = 'src/log/raft/leader.ts';
const LOG_STATE = 'src/log/raft/log-state.ts';
const MAJORITY = 'src/log/raft/majority.ts';
const MEMBER = 'src/log/raft/member.ts';
const TRUST = 'src/log/raft/trust.ts';
const VISIBILITY = 'src/log/raft/visibility.ts';

const ELECTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a term is promised before that is durable',
    file: ELECTION,
    text: "{ kind: 'sync', input: { kind: 'reply-synced', ticket, reply } }",
    becomes: "{ kind: 'reply', ticket, reply }",
  },
  {
    name: 'a candidate counts its own vote before that is durable',
    file: ELECTION,
    text: '  syncOwn(step);',
    becomes: '  countOwnVote(step, raft.log.term);',
  },
  {
    name: 'a member votes twice in a term',
    file: ELECTION,
    text: 'term <= promisedBy(raft, view)',
    becomes: 'term < promisedBy(raft, view)',
  },
  {
    name: 'a vote goes to an older log',
    file: ELECTION,
    text: ' || !isElectable(raft, last, view))',
    becomes: ')',
  },
  {
    name: 'a late pre-vote counts as a vote',
    file: ELECTION,
    text: ' || attempt !== raft.ballots',
    becomes: '',
  },
  {
    name: 'a candidate leads in a term that it has promised to another member',
    file: ELECTION,
    text: 'if (raft.log.term !== term) defeat',
    becomes: 'if (isPreVote && raft.log.term !== term) defeat',
  },
  {
    name: 'a leader goes on after it has promised a later term',
    file: MEMBER,
    text: "if (next.term > raft.log.term) stepDown(step, 'a later term has begun');",
    becomes: '',
  },
  {
    name: 'half of the members are a majority',
    file: MAJORITY,
    text: 'Math.min(majority(members.length), present)',
    becomes: 'Math.min(majority(members.length - 1), present)',
  },
];

const REPLICATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a follower accepts entries although it has promised a later term',
    file: FOLLOWER,
    text: 'if (term < raft.log.term) return false;',
    becomes: '',
  },
  {
    name: 'a follower stores entries without promising their term',
    file: FOLLOWER,
    text: 'changeLog(step, withTerm(next, term));',
    becomes: 'changeLog(step, next);',
  },
  {
    name: 'a follower confirms an entry before it is durable',
    file: FOLLOWER,
    text: "{ kind: 'sync', input: { kind: 'reply-synced', ticket, reply } }",
    becomes: "{ kind: 'reply', ticket, reply }",
  },
  {
    name: 'a follower commits entries that its leader has not sent',
    file: FOLLOWER,
    text: 'Math.min(request.committed, matched)',
    becomes: 'Math.min(request.committed, next.entries.at(-1)?.position ?? next.base)',
  },
  {
    name: 'a follower appends entries although it lacks their predecessor',
    file: LOG_STATE,
    text: 'if (start === 0 && previous > log.base) {',
    becomes: 'if (start === 0 && previous > log.base && maySkip) {',
  },
  {
    name: 'a follower keeps the entries that conflict with those of its leader',
    file: LOG_STATE,
    text: 'log.entries.slice(0, start + known)',
    becomes: 'log.entries',
  },
  {
    name: 'a late request removes the entries that followed it',
    file: LOG_STATE,
    text: 'if (known < 0) return log;',
    becomes:
      'const isLater = (each: LogEntry, i: number) =>\n' +
      '    i >= start + sent.length && each.position > committed;\n' +
      '  if (known < 0) return { ...log, entries: log.entries.filter((e, i) => !isLater(e, i)) };',
  },
  {
    name: 'a leader counts its own entry before that is durable',
    file: LEADER,
    text: 'if (leader.own.matched >= position) holders',
    becomes: 'if (position > 0) holders',
  },
  {
    name: 'a leader counts a follower that has rejected its entries',
    file: LEADER,
    text: 'if (reply?.isMatched) {',
    becomes: 'if (reply !== undefined) {',
  },
  {
    name: 'an entry of an earlier term is committed by counting its copies',
    file: LEADER,
    text: 'if (termOf(position) !== raft.log.term) return false;',
    becomes: '',
  },
  {
    name: 'a leader does not send again what a follower has rejected',
    file: LEADER,
    text: 'follower.sent = reply.applied;',
    becomes: 'follower.pause = "slow";',
  },
  {
    name: 'a deposed leader goes on leading',
    file: LEADER,
    text: "stepDown(step, 'a follower has promised a later term');",
    becomes: '',
  },
];

const APPLY_MUTANTS: readonly Mutant[] = [
  {
    name: 'an entry is applied before it is committed',
    file: MEMBER,
    text: 'countUpTo(log.entries, committed)',
    becomes: 'log.entries.length',
  },
  {
    name: 'a new leader executes before it has applied an entry of its own term',
    file: LEADER,
    text: ' && termOf(applied) === log.term',
    becomes: '',
  },
  {
    name: 'a member marks only the entries that it knows to be committed',
    file: VISIBILITY,
    text: 'markedEntriesOf({ applied, log }: Raft): LogEntry[] {\n  return log.entries.slice(',
    becomes:
      'markedEntriesOf({ applied, committed, log }: Raft): LogEntry[] {\n' +
      '  return log.entries.filter(({ position }) => position <= committed).slice(',
  },
  {
    name: 'a leader counts its own objects before they are durable',
    file: LEADER,
    text: 'Math.max(leader.own.applied, synced.applied)',
    becomes: 'step.raft.applied',
  },
  {
    name: 'an entry is trimmed before a majority has applied it',
    file: LEADER,
    text: 'Math.min(raft.leader.applied, released)',
    becomes: 'Math.min(raft.committed, released)',
  },
  {
    name: 'a member trims a settled entry that it has not applied',
    file: MEMBER,
    text: 'Math.min(raft.settled, findSettleLimit(entries, raft.applied))',
    becomes: 'raft.settled',
  },
  {
    name: 'a follower skips entries that are only committed',
    file: LEADER,
    text: 'const { committed, id, log, settled } = raft;',
    becomes: 'const { committed, id, log, committed: settled } = raft;',
  },
  {
    name: 'a follower never skips trimmed entries',
    file: LEADER,
    text: 'const maySkip = previous > follower.sent;',
    becomes: 'const maySkip = false;',
  },
];

const LOST_DISK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a member with a lost disk counts towards a majority',
    file: MAJORITY,
    text: 'if (trusted >= needed) return true;',
    becomes: 'if (trusted >= 0) return true;',
  },
  {
    name: 'a member with a lost disk is trusted after the first report',
    file: TRUST,
    text: 'raft.unheard.filter((member) => member !== from)',
    becomes: '[]',
  },
  {
    name: 'a member with a lost disk ignores the reported terms',
    file: TRUST,
    text: 'const log = withTerm(raft.log, term);',
    becomes: 'const { log } = raft;',
  },
  {
    name: 'a member with a lost disk ignores the reported logs',
    file: LOG_STATE,
    text: 'Math.max(lastOf(log), log.lost)',
    becomes: 'lastOf(log)',
  },
  {
    name: 'a report leaves out the log that its sender has lost',
    file: TRUST,
    text: 'Math.max(lastOf(log), log.lost)',
    becomes: 'lastOf(log)',
  },
  {
    name: 'a member with a rolled-back disk stays trusted',
    file: TRUST,
    text: 'raft.unheard = raft.id.members.filter((member) => member !== raft.self);',
    becomes: '',
  },
  {
    name: 'a late trusted reply vouches for the entries of an untrusted reply',
    file: LEADER,
    text: 'holders.add(trustedMatched >= position);',
    becomes: 'holders.add(trustedMatched > 0);',
  },
  {
    name: 'a leader counts what a member had applied before it lost its disk',
    file: LEADER,
    text: '{ matched: 0, trustedMatched: 0, applied: 0 }',
    becomes: '{}',
  },
  {
    name: 'a leader counts a reply that was in flight when its sender lost its disk',
    file: LEADER,
    text: 'if (sent.attempt < follower.attemptMin) return;',
    becomes: '',
  },
];

export const RAFT_MUTANTS: readonly Mutant[] = [
  ...ELECTION_MUTANTS,
  ...REPLICATION_MUTANTS,
  ...APPLY_MUTANTS,
  ...LOST_DISK_MUTANTS,
];
