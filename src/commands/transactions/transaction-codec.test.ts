import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import type { Slot } from '../../base/ids.ts';
import { errorWithBytes, map, OK, type Reply, simple } from '../replies/reply.ts';
import { CommandList, readCommands } from './command-list.ts';
import { nameTransaction } from './single-command.ts';
import {
  type CommandsMessage,
  decodeResult,
  decodeTransaction,
  encodeResult,
  encodeTransaction,
  type TransactionMessage,
  type TransactionResult,
} from './transaction-codec.ts';

const KEY = Buffer.from('key');
const COMMANDS = [[Buffer.from('SET'), KEY, Buffer.alloc(0)], [], [Buffer.from('GET'), KEY]];
const list = new CommandList();
for (const args of COMMANDS) list.add(args, []);

const version = { key: KEY, version: '1:2:0:7', context: [] };
const head = { slot: 16_383 as Slot, wordCount: 5 };
const TRANSACTIONS: readonly TransactionMessage[] = [
  {
    kind: 'commands',
    ...{ ...head, otherSlot: 0 as Slot, versions: [version] },
    flags: {
      ...{ isMulti: true, mayWait: false, isOutOfMemory: false, isSingleSlot: true },
      ...{ isSlotGuessed: false, isTracked: false, isNoLoop: true, isNoTouch: false, isHttp: true },
      ...{ isResp3: true, mayBlock: true, isWaiting: false, awaitsGathering: true },
    },
    rights: 'on ~\xff* +get',
    libraries: 2 ** 32 - 1,
    journal: { eventClasses: 'AK', monitoredAddress: '[::1]:50000', slowerThanUs: -1 },
    seed: 2 ** 48 - 1,
    subscriptions: KEY,
    commands: list.bytes,
  },
  {
    kind: 'commit',
    ...{ ...head, otherSlot: undefined, versions: [version, version, version] },
    changes: [undefined, { kind: 'delete' }, { kind: 'put', value: KEY, expiresAt: 2 ** 53 - 1 }],
  },
];

test('a transaction is named after its only command, or else EXEC', () => {
  const [multi, commit] = TRANSACTIONS as [CommandsMessage, TransactionMessage];
  const alone = { ...multi, flags: { ...multi.flags, isMulti: false } };
  const single = Buffer.from('\x02\0\0\0\0\0\x02\x04hlen\x01k', 'latin1');
  const transactions = [...[multi, commit, alone].map(encodeTransaction), single];
  deepEqual(transactions.map(nameTransaction), ['EXEC', 'EXEC', 'SET', 'HLEN']);
});

const EVERY_REPLY: Reply = [
  ...[null, OK, KEY, 'tëxt', 0, -5, 2 ** 53 - 1, -(2n ** 63n), [[]], simple('QUEUED')],
  ...[errorWithBytes('ERR \xff'), map([['name', [1]]])],
  { kind: 'error', text: 'ERR counted', isCounted: true },
  { kind: 'set', items: [KEY] },
  { kind: 'verbatim', text: 'a' },
  { kind: 'verbatim', text: 'a', format: 'mkd' },
  { kind: 'boolean', value: true },
  { kind: 'boolean', value: false },
  { kind: 'double', text: '1.5' },
  { kind: 'big-number', text: '1' },
  { kind: 'null-array' },
  { kind: 'encoded', resp2: [Buffer.of(1)], resp3: [Buffer.of(2)] },
];
const RESULTS: readonly TransactionResult[] = [
  { kind: 'changed' },
  { kind: 'declined' },
  { kind: 'across-slots' },
  {
    kind: 'done',
    reply: EVERY_REPLY,
    journal: { entries: [['event', 'set', KEY]], keyspaceHits: 300, keyspaceMisses: 1 },
  },
];

test('transactions, their commands and their results are decoded as they were encoded', () => {
  deepEqual(TRANSACTIONS.map(encodeTransaction).map(decodeTransaction), TRANSACTIONS);
  deepEqual([...readCommands(list.bytes)], COMMANDS);
  deepEqual(RESULTS.map(encodeResult).map(decodeResult), RESULTS);
});

test('malformed transactions and results are rejected with BAD_BYTES', () => {
  const decoders = [
    [TRANSACTIONS.map(encodeTransaction), decodeTransaction],
    [RESULTS.map(encodeResult), decodeResult],
    [[list.bytes], (bytes: Buffer) => [...readCommands(bytes)]],
  ] as const;
  for (const [samples, decode] of decoders) {
    const property = fc.property(mutants(samples), (bytes) => {
      readOrExpectedError(() => decode(bytes), ['BAD_BYTES']);
    });
    fc.assert(property, { numRuns: 500 });
  }
});
