import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { GroupId } from '../../../dynamo/protocol/group-id.ts';
import type { LogSample } from '../../../dynamo/protocol/messages/log-samples.ts';
import { chooseCut, selectLongestLogs } from './cut-choice.ts';

/** A transaction in one log. See LoggedTransaction. */
type Records = readonly [id: string, others: number[], opened: number, committedAfter?: number];

function groupOf(number: number): GroupId {
  return { keyspace: 0 as KeyspaceNumber, members: [number] };
}

function logOf(group: number, position: number, ...records: readonly Records[]): LogSample {
  const transactions = records.map(([id, others, opened, committedAfter]) => {
    return { id, others: others.map(groupOf), opened, committedAfter };
  });
  return { ...groupOf(group), position, transactions, isComplete: true };
}

/** The previous round has found each log at position 10. */
function choose(...logs: readonly LogSample[]) {
  const previous = logs.map((log) => ({ ...log, position: 10 }));
  return chooseCut(logs, previous).map(({ position, included }) => [position, ...included]);
}

test('a transaction with all its intents is included where its commit is missing', () => {
  deepEqual(choose(logOf(1, 20, ['t', [2], 12, 15]), logOf(2, 20, ['t', [1], 18])), [
    [20],
    [20, 't'],
  ]);
  deepEqual(choose(logOf(1, 20, ['t', [2], 12]), logOf(2, 20, ['t', [1], 18])), [
    [20, 't'],
    [20, 't'],
  ]);
});

test('a transaction that lacks an intent is left out, and so is its commit', () => {
  deepEqual(choose(logOf(1, 20, ['t', [2], 12]), logOf(2, 20)), [[20], [20]]);
  deepEqual(choose(logOf(1, 20, ['t', [2], 12, 15]), logOf(2, 20)), [[15], [20]]);
});

test('a cut that moves back keeps the prepared transactions, and excludes the others', () => {
  const cut = choose(
    logOf(3, 20, ['late', [1], 11, 13], ['early', [1], 11, 12]),
    logOf(1, 20, ['late', [3], 17], ['early', [3], 11, 15], ['t', [2], 12, 15]),
    logOf(2, 20),
  );
  deepEqual(cut, [[13], [15, 'early'], [20]]);
});

test('a commit before the previous round stands, although another group has forgotten it', () => {
  const cut = choose(logOf(1, 20, ['t', [2, 3], 5, 8]), logOf(2, 20), logOf(3, 20, ['t', [1], 4]));
  deepEqual(cut, [[20], [20], [20, 't']]);
});

test('the longest log of each group counts, and among equal logs a complete sample', () => {
  const incomplete = { ...logOf(1, 20), isComplete: false };
  const samples = [logOf(1, 19), incomplete, logOf(1, 20), incomplete, logOf(2, 5)];
  deepEqual(selectLongestLogs(samples), [logOf(1, 20), logOf(2, 5)]);
});
