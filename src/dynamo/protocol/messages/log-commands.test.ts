import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, NodeId, Slot } from '../../../base/ids.ts';
import { LOG } from '../../causality/position.ts';
import {
  type Command,
  decodeCommands,
  decodeResults,
  encodeCommands,
  encodeResults,
  type Result,
} from './log-commands.ts';

refuseLargeAllocations(1024 * 1024);

const [slot, key] = [12_182 as Slot, Buffer.from('foo')];
const dot = { actor: LOG, counter: 2 ** 52 };
const nodes = ['a'.repeat(40) as NodeId];
const receipt = { nodes, fallbacks: [], durability: 'fsync', epoch: 3, token: 9 } as const;
const request = {
  ...{
    keyspace: 1 as KeyspaceNumber,
    key,
    change: { kind: 'delete' } as const,
    returnPrevious: true,
  },
  ...{
    condition: 'unchanged' as const,
    context: [dot],
    w: 'all' as const,
    home: 'east',
    before: 5,
  },
} as const;

const COMMANDS = (
  [
    { kind: 'get', slot, key },
    { kind: 'write', slot, request },
    { kind: 'transaction', slot, transaction: key },
    { kind: 'barrier', epoch: 4, above: 2 ** 52 },
    { kind: 'barrier', epoch: 0, above: 0, lookup: { sender: 2 ** 48, numbers: [7, 9] } },
    {
      ...{ kind: 'transaction', slot, transaction: key },
      wait: { sender: 2 ** 48, ticket: 2 ** 51, isLast: true, keys: [{ key, need: 'list' }] },
    },
  ] satisfies Command[]
).map((command, index) => {
  const termMax = index === 0 ? Number.POSITIVE_INFINITY : index - 1;
  const attempt = { sender: 2 ** 48, number: index + 1, ageMs: 3 };
  const isLarge = index % 2 === 1;
  const cutoff = index % 3 === 0 ? 2 ** 51 : undefined;
  const home = index < 2 ? 'east' : '';
  const sent = { command, stream: index, leftMs: 3_000, termMax, home, isLarge, cutoff, attempt };
  const homeCheck = { members: [3, 4], term: 7, epoch: 2, ageMs: 1, contexts: key, copies: key };
  if (index === 1) return { ...sent, directKey: key };
  return index === 0 ? { ...sent, homeCheck } : sent;
});

const entries = {
  group: { keyspace: request.keyspace, members: [0, 2] },
  previous: 5,
  last: 2 ** 52,
};
const written = { ...receipt, settled: Promise.resolve(), entries };
const RESULTS: Result[] = [
  { kind: 'missing', context: [dot], receipt },
  { kind: 'ok', dot, context: [dot], previous: undefined, receipt: written },
  { kind: 'condition-failed', previous: { value: key, expiresAt: 7, dot, time: 5 } },
  { kind: 'executed', result: key, receipt: written, isDeclined: false },
  { kind: 'executed', result: key, receipt: undefined, isDeclined: true },
  { kind: 'passed', position: 2 ** 52 },
  {
    kind: 'passed',
    position: 5,
    foundReplies: { completeMs: 900, members: [0, 2], results: [key] },
  },
  { kind: 'failed', error: new KvorumError('CROSS_SLOT', 'why', 'Fix it.') },
  ...(['refused', 'late', 'large', 'unknown', 'waited', 'needs-log'] as const).map((kind) => ({
    kind,
  })),
];

test('commands and results round-trip', () => {
  deepEqual(decodeCommands(encodeCommands(COMMANDS)), COMMANDS);
  // Promises are compared by identity, and JSON leaves out their content.
  const plain = (results: Result[]) => JSON.parse(JSON.stringify(results));
  deepEqual(plain(decodeResults(encodeResults(RESULTS, true))), plain(RESULTS));
});

test('the results inside a log entry have no entry ranges', () => {
  const bytesWith = (range: typeof entries | undefined) => {
    const receipt = { ...written, entries: range };
    return encodeResults([{ kind: 'executed', result: key, receipt, isDeclined: false }]);
  };
  deepEqual(bytesWith(entries), bytesWith(undefined));
});

test('mutated commands and results decode or throw BAD_BYTES', async () => {
  const codecs = [
    [encodeCommands(COMMANDS), decodeCommands],
    [encodeResults(RESULTS, true), decodeResults],
  ] as const;
  for (const [sample, decode] of codecs) {
    const decodes = (bytes: Buffer) => void readOrExpectedError(() => decode(bytes), ['BAD_BYTES']);
    await fc.assert(fc.property(mutants([sample]), decodes), casesOf(1_000));
  }
});
