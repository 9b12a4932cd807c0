// Lists what the sweep of states compares: each case in each state, and each data command in a
// pipeline with each kind of command.

import { CASES, findCommandOf } from '../../sim/sweep/case-table.ts';
import { findCommandName, listPipelines } from '../../sim/sweep/derived-cases.ts';
import {
  type Action,
  type Dimension,
  describeCase,
  type Form,
  linear,
  type SweepCase,
} from '../../sim/sweep/sweep-case.ts';
import { usesKeys } from '../../src/redis/commands/command-keys.ts';
import type { Trial } from './state-cluster.ts';

export interface Comparison {
  readonly state: string;
  /** The name of the first measured command. */
  readonly command: string;
  readonly description: string;
  readonly trial: Trial;
  /** The counts of these trials add up to the counts of the plain state. */
  readonly controls: readonly Trial[];
  /** Set if the trial does more work than its controls, which must not take more round trips. */
  readonly comparesOnlyRoundTrips?: boolean;
}

/** Strings and collections of these sizes have several pages. */
const SIZES: Partial<Record<Dimension, number>> = {
  keys: 20,
  arguments: 20,
  bytes: 100_000,
  elements: 300,
  'stored keys': 100,
  commands: 20,
};
const OTHER_SIZE = 3;
/** The size of a case whose preparation takes a command for each element. */
const PREPARED_COMMANDS_MAX = 100;
/** A round trip for each pair is well above three times the round trips of two pipelines. */
const PAIR_COUNT = 20;

/** One command for each way in which a connection orders or routes commands. */
const KINDS = [
  'GET @other#',
  'SET @other# v',
  'INCR @other#',
  'MGET @other# @another#',
  'MSET @other# v @another# v',
  'HGET @other# f',
  'MULTI; INCR @other#; PUBLISH news m; EXEC',
  `EVAL "return redis.call('INCR', KEYS[1])" 1 @other#`,
  'PUBLISH news m',
  'PING',
];
/** These kinds treat all commands of a kind alike, so they alternate only with the kinds above. */
const RARE_KINDS = [
  'SPUBLISH news m',
  'ECHO m',
  'CLIENT REPLY ON',
  'HELLO 3; CLIENT TRACKING ON OPTIN | CLIENT CACHING YES; GET @cached#',
  'GET @copy#; SET @copy# v',
  'TIME',
  'SELECT 0',
  'WATCH @watched#',
  'KV.GET @versioned#',
  'KV.PUT @versioned# v',
  'WAIT 1 0',
  'DBSIZE',
];
/** All commands of these pipelines have one key. */
const ON_ONE_KEY = ['SET @k 1', 'GET @k', 'INCR @k', 'EXPIRE @k 9000', 'DEL @k', 'MGET @k @other'];
const NEEDS_ALL_NODES = /SWAPDB|WAIT 2 0/;
/** The quick form takes these commands, which stand for the different paths. */
const QUICK_COMMANDS = new Set(
  'get set mget bitop hget lpop keys watch memory|usage client|caching'.split(' '),
);

export function listComparisons(form: Form): Comparison[] {
  const all = [...CASES.flatMap(compareStates), ...comparePipelines()].filter(
    ({ description, trial }) => !trial.isNodeDown || !NEEDS_ALL_NODES.test(description),
  );
  return form === 'full' ? all : all.filter(({ command }) => QUICK_COMMANDS.has(command));
}

export function compareStates(sweepCase: SweepCase): Comparison[] {
  const { dimension, measured, preparation } = sweepCase;
  const plain: Trial = { sweepCase, size: chooseSize(sweepCase) };
  const compare = (state: string, change: Partial<Trial>, control = plain): Comparison => {
    return { ...nameCase(plain), state, trial: { ...plain, ...change }, controls: [control] };
  };
  const comparisons = [compare('with a node down', { isNodeDown: true })];
  const isListing = dimension === 'stored keys';
  if (!isListing && !measured.some(isOnKeys)) return comparisons;
  if (dimension === 'keys') comparisons.push(compareWithSmallest(plain, 'on many keys'));
  if (!preparation.some(isWrite)) return [...comparisons, ...compareOverwrite(plain)];
  comparisons.push(
    compare('on edited keys', { past: 'edits' }),
    compare('after many deletes', { past: 'deletes' }),
  );
  // A client counts as blocked when no handlers run, which never happens beside writers.
  if (![...preparation, ...measured].some(({ sender }) => sender.startsWith('waiter'))) {
    const control: Trial = { ...plain, writers: 'other keys' };
    comparisons.push(compare('beside writers', { writers: 'same keys' }, control));
  }
  if (!isListing) return comparisons;
  const change: Partial<Trial> = { past: 'deletes', isNodeDown: true };
  return [...comparisons, compare('after many deletes with a node down', change)];
}

/** A command that creates its keys runs twice, so that its second run finds them in a state. */
function compareOverwrite({ sweepCase }: Trial): Comparison[] {
  const { measured, preparation } = sweepCase;
  // A stream accepts each ID only once.
  if (findCommandName(sweepCase) === 'xadd') return [];
  if (preparation.length > 0 || !measured.every(isWrite)) return [];
  return compareStates({ ...sweepCase, preparation: measured, expected: '…' }).filter(
    ({ trial }) => (trial.past ?? trial.writers) !== undefined,
  );
}

function isOnKeys(action: Action): boolean {
  const command = findCommandOf(action);
  return command !== undefined && usesKeys(command) && ['client', 'each'].includes(action.sender);
}

function isWrite(action: Action): boolean {
  const flags = findCommandOf(action)?.flags ?? [];
  return isOnKeys(action) && flags.includes('write') && !flags.includes('blocking');
}

function chooseSize({ dimension, preparation, sizeMax = Infinity }: SweepCase): number {
  const size = Math.min(SIZES[dimension] ?? OTHER_SIZE, sizeMax);
  const hasPipeline = preparation.some(({ sender }) => sender === 'each');
  return hasPipeline ? Math.min(size, PREPARED_COMMANDS_MAX) : size;
}

function comparePipelines(): Comparison[] {
  // The cases of counters expect the sum of several runs, so any reply but an error is right.
  const commands = listPipelines().map((each) => {
    return toPipeline(each.expected.includes('ERR') ? each : { ...each, expected: '…' });
  });
  const kinds = parsePipelines(KINDS);
  // The copies use other keys than the originals, which may have another type.
  const copies = parsePipelines(KINDS.slice(-4).map((text) => text.replaceAll('@', '@second_')));
  const onOneKey = parsePipelines(ON_ONE_KEY);
  return [
    ...[...commands, ...copies].map((each) => compareWithSmallest(each, 'in a pipeline')),
    ...[...commands, ...copies, ...parsePipelines(RARE_KINDS)].flatMap((first) => {
      return kinds.map((second) => compareAlternation(first, second));
    }),
    ...onOneKey.flatMap((first, at) => {
      return onOneKey.slice(at + 1).map((second) => {
        const comparison = compareAlternation(first, second);
        return { ...comparison, state: `${comparison.state} on one key` };
      });
    }),
  ];
}

function parsePipelines(texts: readonly string[]): Trial[] {
  return linear('commands', ...texts).map(toPipeline);
}

function toPipeline(sweepCase: SweepCase): Trial {
  return { sweepCase, size: PAIR_COUNT, alternates: true };
}

function compareWithSmallest(trial: Trial, state: string): Comparison {
  const controls = [{ ...trial, size: trial.alternates ? 1 : 2 }];
  return {
    ...nameCase(trial),
    state,
    trial,
    controls,
    comparesOnlyRoundTrips: true,
  };
}

function compareAlternation(first: Trial, second: Trial): Comparison {
  const measured = [...first.sweepCase.measured, ...second.sweepCase.measured];
  return {
    ...nameCase(first),
    state: `alternating with ${findCommandName(second.sweepCase).toUpperCase()}`,
    trial: toPipeline({ ...first.sweepCase, measured }),
    controls: [first, second],
  };
}

function nameCase({ sweepCase }: Trial) {
  return { command: findCommandName(sweepCase), description: describeCase(sweepCase) };
}
