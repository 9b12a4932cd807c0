// The commands that cost more than three times as much in some state. Each exception is a row in
// docs/reference/limits.md.

import type { Comparison } from './comparisons.ts';

interface Exception {
  readonly commands: string;
  /** Matches the state of a comparison, followed by its description. */
  readonly state: RegExp;
  readonly reason: string;
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    commands: 'FLUSHDB, FLUSHALL',
    state: /with a node down/,
    reason: 'The keys are deleted one by one.',
  },
  {
    commands: 'MGET, EXISTS, TOUCH',
    state: /beside writers: keys/,
    reason: 'The replicas disagree, so the leader reads again.',
  },
  {
    commands: 'GET',
    state: /beside writers: commands/,
    reason: 'Each read settles the disagreement by itself.',
  },
  {
    commands: 'SET, SETEX, PSETEX, KV.PUT',
    state: /on edited keys: bytes/,
    reason: 'The pages are freed.',
  },
  {
    commands: 'GETEX',
    state: /on edited keys: bytes/,
    reason: 'The log keeps its reply for the next leader.',
  },
  {
    commands: 'BLPOP, BRPOP, BLMPOP, BLMOVE, BRPOPLPUSH, BZPOPMIN, BZPOPMAX, BZMPOP',
    state: /in a pipeline/,
    reason: 'A command that may block runs alone.',
  },
  {
    commands: 'LCS, MOVE',
    state: /in a pipeline/,
    reason: 'They take several steps, outside of the batches.',
  },
  {
    commands: 'SELECT, WATCH, WAIT, DBSIZE',
    state: /alternating|many keys: keys: each/,
    reason: 'They run alone, after all earlier commands.',
  },
  {
    commands: 'TIME',
    state: /alternating with (MULTI|EVAL)/,
    reason: 'It waits for their effects on the server.',
  },
  {
    commands: 'KV.GET, KV.PUT, OBJECT FREQ, OBJECT IDLETIME',
    state: /alternating with (?!GET|SET|PUBLISH|PING)/,
    reason: 'They cannot join a batch of the leader.',
  },
  {
    commands: 'SET',
    state: /alternating with GET on one key/,
    reason: 'Without a leader, each waits for the other.',
  },
];

export function findException({ command, description, state }: Comparison): Exception | undefined {
  const name = command.toUpperCase().replace('|', ' ');
  return EXCEPTIONS.find((each) => {
    return each.commands.split(', ').includes(name) && each.state.test(`${state}: ${description}`);
  });
}
