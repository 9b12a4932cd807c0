import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import type { Slot } from '../../../base/ids.ts';
import { encodePayload } from '../../../dynamo/protocol/payload.ts';
import { CommandList, readCommands } from '../command-list.ts';
import { errorWithBytes, map, OK, type Reply, simple } from '../replies/reply.ts';

import { decodeMessage, FLAG, TransactionMessage } from './transaction-message.ts';
import { resultOf, TransactionResult } from './transaction-result.ts';
import { messageOf, nameTransaction } from './transaction-runner.ts';

const KEY = Buffer.from('key');
const COMMANDS = [[Buffer.from('SET'), KEY, Buffer.alloc(0)], [], [Buffer.from('GET'), KEY]];
const ENCODED_COMMANDS = Buffer.from('\x03\x03SET\x03key\0\0\x02\x03GET\x03key');

function message(parts: Partial<TransactionMessage>): TransactionMessage {
  return Object.assign(new TransactionMessage(), parts);
}

const TRANSACTIONS = [
  message({
    slot: 16_383 as Slot,
    otherSlot: 0 as Slot,
    wordCount: 5,
    versions: [{ key: KEY, version: '1:2:0:7', context: [] }],
    flags: FLAG.isSingleSlot | FLAG.isHttp | FLAG.retriesAcrossSlots,
    rights: 'on ~\xff* +get',
    libraries: 2 ** 32 - 1,
    journal: {
      eventClasses: 'AK',
      monitoredAddress: '[::1]:50000',
      slowerThanUs: -1,
      recordsWrites: true,
    },
    seed: 2 ** 48 - 1,
    database: 3,
    recordedReplies: KEY,
    queued: ENCODED_COMMANDS,
  }),
  message({ args: COMMANDS[0] }),
];
const ENCODED = TRANSACTIONS.map(encodePayload);

test('a transaction is named after its only command, or else EXEC', () => {
  deepEqual(ENCODED.map(nameTransaction), ['EXEC', 'SET']);
});

test('a list keeps its words only while they are few and in one receive buffer', () => {
  const contentOf = (commands: readonly Buffer[][]) => {
    const list = new CommandList();
    for (const args of commands) list.add(args, []);
    deepEqual([...readCommands(list.content)], commands);
    return list.content;
  };
  ok(Array.isArray(contentOf(Array(10).fill(COMMANDS[2]))));
  ok(Buffer.isBuffer(contentOf(Array(1_000).fill(COMMANDS[2]))));
  deepEqual(contentOf(COMMANDS), ENCODED_COMMANDS);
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
const RESULTS = [
  new TransactionResult('changed'),
  new TransactionResult('declined'),
  new TransactionResult('across-slots'),
  new TransactionResult('done', EVERY_REPLY, {
    entries: [['event', 'set', KEY]],
    keyspaceHits: 300,
    keyspaceMisses: 1,
  }),
];

test('transactions, their commands and their results are decoded as they were encoded', () => {
  deepEqual(TRANSACTIONS.map(encodePayload).map(decodeMessage), TRANSACTIONS);
  deepEqual([...readCommands(ENCODED_COMMANDS)], COMMANDS);
  deepEqual(RESULTS.map(encodePayload).map(resultOf), RESULTS);
});

test('malformed transactions and results are rejected with BAD_BYTES', async () => {
  const decoders = [
    [ENCODED, messageOf],
    [RESULTS.map(encodePayload), resultOf],
    [[ENCODED_COMMANDS], (bytes: Buffer) => [...readCommands(bytes)]],
  ] as const;
  for (const [samples, decode] of decoders) {
    const property = fc.property(mutants(samples), (bytes) => {
      readOrExpectedError(() => decode(bytes), ['BAD_BYTES']);
    });
    await fc.assert(property, { numRuns: 500 });
  }
});
