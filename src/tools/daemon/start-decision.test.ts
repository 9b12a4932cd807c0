import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { decideStart, type StartState } from './start-decision.ts';

const COMPLETE: StartState = {
  waitedMs: 0,
  isBehind: false,
  knowsClusterTime: true,
  isInFirstMigration: false,
  isFounded: true,
  membersMissing: 0,
  hasQuorum: true,
  isRebuilding: false,
  isOtherRebuilding: false,
  isEmpty: true,
};

/** Returns the seconds after which a node serves if its state does not change. */
function secondsToServe(state: Partial<StartState>): number {
  let seconds = 0;
  const decide = () => decideStart({ ...COMPLETE, ...state, waitedMs: 1_000 * seconds });
  while (decide().kind === 'wait') seconds += 1;
  return seconds;
}

test('a node of a new cluster waits until all nodes have compared their empty copies', () => {
  equal(secondsToServe({}), 0);
  equal(secondsToServe({ isRebuilding: true }), 30);
  equal(secondsToServe({ isOtherRebuilding: true }), 30);
});

test('a node waits for cluster time as long as for a quorum', () => {
  equal(secondsToServe({ knowsClusterTime: false }), 5);
});

test('a node does not wait long for a rebuild of data, or for a member that is down', () => {
  equal(secondsToServe({ isEmpty: false, isRebuilding: true }), 2);
  equal(secondsToServe({ isEmpty: false, isOtherRebuilding: true }), 0);
  equal(secondsToServe({ membersMissing: 1, isRebuilding: true }), 2);
  equal(secondsToServe({ membersMissing: 2, hasQuorum: false }), 5);
});
