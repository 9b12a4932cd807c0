import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { LogsReport } from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import { judgeCut } from './consistent-cut.ts';

const GROUP = { keyspace: 0 as KeyspaceNumber, members: [0, 1, 2], hasHandedOver: false };
const ALL_ALIVE = { isPresent: () => true, isAlive: () => true };
const IDLE = reportOf({ last: 7, applied: 7, settled: 7 });
const BEHIND = reportOf({ last: 5, applied: 4, settled: 4 });

function reportOf(positions: { last: number; applied: number; settled: number }): LogsReport {
  return { logs: [{ ...GROUP, ...positions }], unheard: [] };
}

/** The reports are those of the first members. */
function evidenceOf(before: readonly LogsReport[], after = before) {
  return { before: new Map(before.entries()), after: new Map(after.entries()) };
}

test('a cut holds if a majority has applied all that any member has logged', () => {
  equal(judgeCut(GROUP, evidenceOf([IDLE, BEHIND]), ALL_ALIVE), 'consistent');
  equal(judgeCut(GROUP, evidenceOf([BEHIND, BEHIND]), ALL_ALIVE), 'unproven');
});

test('an entry between the two reports breaks the cut, even if it is applied', () => {
  const later = reportOf({ last: 8, applied: 8, settled: 8 });
  equal(judgeCut(GROUP, evidenceOf([IDLE, IDLE], [later, later]), ALL_ALIVE), 'unproven');
});

test('a group that has handed slots over must have copied its entries', () => {
  const evidence = evidenceOf([reportOf({ last: 7, applied: 7, settled: 6 }), BEHIND]);
  equal(judgeCut(GROUP, evidence, ALL_ALIVE), 'consistent');
  equal(judgeCut({ ...GROUP, hasHandedOver: true }, evidence, ALL_ALIVE), 'unproven');
});

test('a member that has lost its disk is no witness unless all members respond', () => {
  const wiped = { logs: [], unheard: [2] };
  equal(judgeCut(GROUP, evidenceOf([IDLE, wiped]), ALL_ALIVE), 'unproven');
  equal(judgeCut(GROUP, evidenceOf([IDLE, wiped, IDLE]), ALL_ALIVE), 'consistent');
});

test('a minority proves a cut only if every majority needs it', () => {
  const alone = { ...ALL_ALIVE, isAlive: (member: number) => member === 0 };
  const unused = evidenceOf([{ logs: [], unheard: [] }]);
  equal(judgeCut(GROUP, unused, ALL_ALIVE), 'unproven');
  equal(judgeCut(GROUP, unused, alone), 'no-majority');
  equal(judgeCut({ ...GROUP, members: [0, 1] }, unused, alone), 'consistent');
});
