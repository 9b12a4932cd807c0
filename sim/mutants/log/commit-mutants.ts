// Mutants of the core of atomic commit. Each breaks one rule, and the model checker in
// sim/models/commit/ is its killer.

import type { Mutant } from '../mutant.ts';

const COORDINATOR = 'src/log/commit/coordinator.ts';
const LOCK_TABLE = 'src/log/commit/lock-table.ts';
const OPEN_RECORDS = 'src/log/commit/open-records.ts';
const PARTICIPANT = 'src/log/commit/participant.ts';

export const COMMIT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a read-only transaction commits if any group still has its locks',
    file: COORDINATOR,
    text: 'responses.every(isYes)',
    becomes: 'responses.some(isYes)',
  },
  {
    name: 'a transaction is decided without all votes',
    file: COORDINATOR,
    text: '!votes.every(isYes)',
    becomes: "votes.includes('no')",
  },
  {
    name: 'a group that is only read does not vote',
    file: COORDINATOR,
    text: 'part !== home)',
    becomes: 'part !== home && part.writes.length > 0)',
  },
  {
    name: 'a lost answer to decide counts as an abort',
    file: COORDINATOR,
    text: "if (response === 'unknown') return 'unknown';",
    becomes: '',
  },
  {
    name: 'an unexecuted decide counts as a commit',
    file: COORDINATOR,
    text: "response === 'yes' ? 'committed'",
    becomes: "response !== 'no' ? 'committed'",
  },
  {
    name: 'a coordinator aborts after an unknown outcome',
    file: COORDINATOR,
    text: "if (outcome === 'aborted')",
    becomes: "if (outcome !== 'committed')",
  },
  {
    name: 'a coordinator commits after an unknown outcome',
    file: COORDINATOR,
    text: "outcome !== 'committed' ||",
    becomes: "outcome === 'aborted' ||",
  },
  {
    name: 'a coordinator leaves the resolution to the timers',
    file: COORDINATOR,
    text: 'participants.length > 0',
    becomes: 'false',
  },
  {
    name: 'an intent is aborted while its home group is silent',
    file: COORDINATOR,
    text: "answers.includes('no')",
    becomes: "answers.includes('no') || answers.includes('unknown')",
  },
  {
    name: 'an undecided intent is committed',
    file: COORDINATOR,
    text: "answers.includes('yes')",
    becomes: "answers.includes('yes') || answers.includes('undecided')",
  },
  {
    name: 'a decision is not recovered',
    file: COORDINATOR,
    text: 'return yield* complete([group], record);',
    becomes: 'return;',
  },
  {
    name: 'a decision is forgotten before all participants have committed',
    file: COORDINATOR,
    text: 'confirmations.every(isYes)',
    becomes: 'true',
  },
  {
    name: 'a new leader ignores the decisions in its log',
    file: PARTICIPANT,
    text: 'this.#decisions.set(record.id, record);',
    becomes: 'continue;',
  },
  {
    name: 'a new leader does not lock the keys of its intents',
    file: PARTICIPANT,
    text: 'of intent.keys',
    becomes: 'of []',
  },
  {
    name: 'the intent of an earlier leader can be wounded',
    file: PARTICIPANT,
    text: 'this.#locks.prepare(holder);',
    becomes: '',
  },
  {
    name: 'a transaction can be wounded after its vote',
    file: PARTICIPANT,
    text: 'this.#locks.prepare(active.holder);',
    becomes: '',
  },
  {
    name: 'a barrier passes an open intent',
    file: PARTICIPANT,
    text: 'record.epoch >= epoch',
    becomes: "record.kind === 'intent' || record.epoch >= epoch",
  },
  {
    name: 'a barrier passes an open decision',
    file: PARTICIPANT,
    text: 'record.epoch >= epoch',
    becomes: "record.kind === 'decision' || record.epoch >= epoch",
  },
  {
    name: 'a group locks a key before it has taken over the slot',
    file: PARTICIPANT,
    text: 'if (!this.#executesAll(request.keys)) return undefined;',
    becomes: '',
  },
  {
    name: 'a group votes for a key whose slot it has lost',
    file: PARTICIPANT,
    text: ' || !this.#executesAll(active.keys)',
    becomes: '',
  },
  {
    name: 'a late copy of a request locks a key for ever',
    file: PARTICIPANT,
    text: "effect.answer === 'yes' && request.kind !== 'inquire'",
    becomes: "request.kind === 'abort'",
  },
  {
    name: 'a home group reports an active transaction as aborted',
    file: PARTICIPANT,
    text: "{ answer: 'undecided' }",
    becomes: 'NO',
  },
  {
    name: 'a validated transaction keeps its locks',
    file: PARTICIPANT,
    text: 'if (active !== undefined) this.#ended.push(active.holder);',
    becomes: '',
  },
  {
    name: 'a forgotten decision stays in the log',
    file: PARTICIPANT,
    text: "{ answer: 'yes', records: [{ kind: 'end', id }] } :",
    becomes: 'YES :',
  },
  {
    name: 'a transaction goes on with new locks after it has lost some',
    file: PARTICIPANT,
    text: 'if (request.grant !== undefined) return undefined;',
    becomes: '',
  },
  {
    name: 'a leader gives the same grant twice',
    file: PARTICIPANT,
    text: 'this.#grantCount += 1;',
    becomes: '',
  },
  {
    name: 'two leaders give the same grant',
    file: PARTICIPANT,
    text: '{this.#view.term}.',
    becomes: '{0}.',
  },
  {
    name: 'a wounded transaction still votes',
    file: PARTICIPANT,
    text: "active?.holder.state !== 'active'",
    becomes: 'active === undefined',
  },
  {
    name: 'a key is unlocked before its resolution is logged',
    file: PARTICIPANT,
    text: 'this.#ended.push(holder);',
    becomes: 'this.#locks.release(holder);',
  },
  {
    name: 'an aborted intent takes effect',
    file: PARTICIPANT,
    text: "outcome === 'commit' && ",
    becomes: '',
  },
  {
    name: 'an intent carries its writes over a flush',
    file: PARTICIPANT,
    text: ' && intent.term > this.#view.flushedTerm()',
    becomes: '',
  },
  {
    name: 'an older transaction wounds a prepared transaction',
    file: LOCK_TABLE,
    text: "other.state === 'prepared' || ",
    becomes: '',
  },
  {
    name: 'an older transaction waits for a younger transaction',
    file: LOCK_TABLE,
    text: '!isOlder(holder, other)',
    becomes: 'true',
  },
  {
    name: 'transactions of the same age wait for each other',
    file: LOCK_TABLE,
    text: 'a.id < b.id',
    becomes: 'false',
  },
  {
    name: 'a log is settled up to an open record',
    file: OPEN_RECORDS,
    text: 'position - 1',
    becomes: 'position',
  },
  {
    name: 'an uncommitted end lets a record be trimmed',
    file: OPEN_RECORDS,
    text: 'findNextPosition(entries, at, id) > applied',
    becomes: 'findNextPosition(entries, at, id) === Infinity',
  },
  {
    name: 'nobody checks the term of a validating leader',
    file: COORDINATOR,
    text: "{ group, request: { kind: 'check-term', id, grant } },",
    becomes: '',
  },
  {
    name: 'a parallel commit counts an unexecuted prepare as a vote',
    file: COORDINATOR,
    text: " || votes.includes('unexecuted')",
    becomes: '',
  },
  {
    name: 'a parallel commit aborts after a lost vote',
    file: COORDINATOR,
    text: "? 'unknown' : 'committed'",
    becomes: "? 'aborted' : 'committed'",
  },
  {
    name: 'a parallel commit succeeds after a lost vote',
    file: COORDINATOR,
    text: "votes.includes('unknown')",
    becomes: 'false',
  },
  {
    name: 'an intent is committed when any peer is prepared',
    file: COORDINATOR,
    text: 'answers.every(',
    becomes: 'answers.some(',
  },
  {
    name: 'an intent asks only its first peer',
    file: COORDINATOR,
    text: 'peers.map((peer)',
    becomes: '[home].map((peer)',
  },
  {
    name: 'a prepared group reports its transaction as aborted',
    file: PARTICIPANT,
    text: "{ answer: 'prepared' }",
    becomes: 'NO',
  },
  {
    name: 'a parallel commit logs no decision',
    file: PARTICIPANT,
    text: 'records.push(decision);',
    becomes: '',
  },
  {
    name: 'an aborted parallel commit leaves a decision',
    file: PARTICIPANT,
    text: " && outcome === 'commit')",
    becomes: ')',
  },
  {
    name: 'a transaction that never waits wounds',
    file: PARTICIPANT,
    text: '(neverWaits || ',
    becomes: '(',
  },
  {
    name: 'a transaction that never waits is wounded',
    file: PARTICIPANT,
    text: ' || this.#active.get(other.id)?.neverWaits',
    becomes: '',
  },
];
