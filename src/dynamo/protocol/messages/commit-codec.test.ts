import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { Codec } from '../field-codec.ts';
import {
  COMMIT_RECORDS,
  COMMIT_REPLY,
  COMMIT_REQUEST,
  decodeWith,
  encodeWith,
  LOCK_REPLY,
} from './commit-codec.ts';
import {
  type CommitRecord,
  type CommitRequest,
  type LockReply,
  sizeOfCommitPart,
} from './commit-messages.ts';
import { type LogEntry, readEntry, writeEntry } from './log-messages.ts';

const ENTRY: Codec<LogEntry> = { write: writeEntry, read: readEntry };
const NOW_MS = 1_800_000_000_000;

const id = '3-1f2e3d4c-77';
const grant = '12.345';
const writes = Buffer.from('00ff0102', 'hex');
const home = { keyspace: 2 as KeyspaceNumber, members: [0, 3, 200] };
const participants = [home, { ...home, members: [7] }];
const peers = Array.from({ length: 30 }, () => home);
const keys = [
  { slot: 0 as Slot, key: Buffer.alloc(0) },
  { slot: 16_383 as Slot, key: Buffer.alloc(130, 0xff) },
];

const REQUESTS: CommitRequest[] = [
  { kind: 'lock', id, grant: undefined, sinceMs: NOW_MS, keys, collectionCount: 300 },
  { kind: 'lock', id, grant, sinceMs: 0, keys: [], collectionCount: 0 },
  { kind: 'prepare', id, grant, writes, home },
  { kind: 'decide', id, grant, writes, participants },
  { kind: 'validate', id, grant },
  { kind: 'lock', id, grant, sinceMs: 0, keys, collectionCount: 0, neverWaits: true },
  { kind: 'prepare', id, grant, writes, home, peers },
  { kind: 'validate', id, grant, skipsTermCheck: true },
  ...(['commit', 'abort', 'inquire', 'forget'] as const).map((kind) => ({ kind, id })),
  ...(['commit', 'forget'] as const).map((kind) => ({ kind, id, furtherIds: ['b', 'c'] })),
];

const RECORDS: CommitRecord[] = [
  { kind: 'intent', id, epoch: 9, loggedMs: NOW_MS, home, term: 12, keys, writes },
  { kind: 'decision', id, epoch: 9, loggedMs: NOW_MS, participants },
  { kind: 'end', id },
  { kind: 'intent', id, epoch: 9, loggedMs: NOW_MS, home, term: 12, keys, writes, peers },
];

const LOCKED: LockReply = {
  grant,
  nowMs: NOW_MS,
  flushedPosition: 2 ** 40,
  firstCollectionId: 2 ** 41,
  isDiskFull: true,
  coverage: 'all-but-sloppy',
  keys: [
    { obstacle: undefined, unreachableHome: undefined, object: writes, purgedTime: 2 ** 52 },
    {
      obstacle: undefined,
      unreachableHome: undefined,
      object: writes,
      purgedTime: 9,
      erasedTime: 0,
    },
    {
      obstacle: undefined,
      waiters: 'idle',
      unreachableHome: undefined,
      object: writes,
      purgedTime: 0,
    },
    { obstacle: 'undecided', unreachableHome: home, object: Buffer.alloc(0), purgedTime: 0 },
  ],
};

const PLAIN_ENTRY = { position: 2 ** 40, epoch: 2 ** 32 - 1, items: writes };

function testCodec<T>(name: string, codec: Codec<T>, samples: readonly NoInfer<T>[]): void {
  const encoded = samples.map((sample) => encodeWith(codec, sample));

  test(`${name} survive a round trip, and are refused if they are cut off or too long`, () => {
    for (const [index, bytes] of encoded.entries()) {
      deepEqual(decodeWith(codec, bytes), samples[index]);
      const prefixes = Array.from(bytes.keys(), (length) => bytes.subarray(0, length));
      for (const wrong of [...prefixes, Buffer.concat([bytes, Buffer.of(0)])]) {
        throws(() => decodeWith(codec, wrong), { code: 'BAD_BYTES' });
      }
    }
  });

  test(`fuzz: damaged ${name} are refused, or can be passed on unchanged`, async () => {
    const property = fc.property(mutants(encoded), (bytes) => {
      const value = readOrExpectedError(() => decodeWith(codec, bytes), ['BAD_BYTES']);
      if (value !== undefined) deepEqual(decodeWith(codec, encodeWith(codec, value)), value);
    });
    await fc.assert(property, casesOf(500));
  });
}

testCodec('requests', COMMIT_REQUEST, REQUESTS);
testCodec('replies to lock', LOCK_REPLY, [LOCKED, undefined]);
testCodec('answers', COMMIT_REPLY, [
  { answer: 'yes', needsResolution: true, positions: [{ provisional: 2 ** 52, final: 7 }] },
  { answer: 'prepared', needsResolution: false, positions: [] },
  { answer: 'no', needsResolution: false, positions: [] },
  { answer: 'undecided', needsResolution: false, positions: [] },
]);
testCodec('entries', ENTRY, [
  PLAIN_ENTRY,
  { ...PLAIN_ENTRY, replies: writes },
  { ...PLAIN_ENTRY, records: RECORDS },
  { ...PLAIN_ENTRY, replies: writes, records: RECORDS },
]);

test('the stored format of records is stable', () => {
  const common = { id: 'T', epoch: 9, loggedMs: 8 };
  const group = { ...home, members: [1, 4] };
  const bytes = encodeWith(COMMIT_RECORDS, [
    { kind: 'intent', ...common, home: group, term: 7, keys: keys.slice(0, 1), writes },
    { kind: 'decision', ...common, participants: [group] },
    { kind: 'end', id: 'T' },
    { kind: 'intent', ...common, home: group, term: 7, keys: [], writes, peers: [group] },
  ]);
  const expected = [
    '04',
    '00 0154 09 08 02020104 07 01 0000 00 0400ff0102',
    '01 0154 09 08 01 02020104',
    '02 0154',
    '03 0154 09 08 02020104 07 00 0400ff0102 01 02020104',
  ];
  equal(bytes.toString('hex'), expected.join('').replaceAll(' ', ''));
});

test('the estimated size is not below the encoded size', () => {
  for (const each of REQUESTS)
    ok(sizeOfCommitPart(each) >= encodeWith(COMMIT_REQUEST, each).length);
  for (const each of RECORDS)
    ok(sizeOfCommitPart(each) >= encodeWith(COMMIT_RECORDS, [each]).length);
});
