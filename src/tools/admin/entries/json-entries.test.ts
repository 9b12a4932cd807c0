import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { foundInJson, piecesOf } from '../../../../test/support/transfer/test-found.ts';
import { BATCH_LIMITS, batchesOf } from '../../../parts/datatypes/collection-part.ts';
import type { CollectionPiece, Entry } from './entry.ts';
import { formatEntryLine } from './json-entries.ts';

/** Generates objects with a normal prototype, as parsers create them. */
const PLAIN = { noNullPrototype: true };
const text = fc.string({ unit: 'binary', maxLength: 20 }).map((each) => Buffer.from(each));
const noise = fc.uint8Array({ maxLength: 20 }).map((each) => Buffer.from(each));
const bytes = fc.oneof(text, noise);
const expiresAt = fc.oneof(fc.constant(0), fc.integer({ min: 1e12, max: Number.MAX_SAFE_INTEGER }));
const value = fc.record({ value: bytes, expiresAt }, PLAIN);
const entry: fc.Arbitrary<Entry> = fc.record(
  {
    keyspace: fc.constantFrom('default', '7'),
    key: bytes,
    values: fc.array(value, { minLength: 1, maxLength: 3 }),
  },
  PLAIN,
);

it('an export reads back unchanged, in chunks of any length', async () => {
  const entries = fc.array(entry, { maxLength: 5 });
  const property = fc.property(entries, fc.integer({ min: 1, max: 50 }), (written, length) => {
    const lines = Buffer.from(written.map(formatEntryLine).join(''));
    assert.deepEqual(foundInJson(piecesOf(lines, length)), written);
  });
  await fc.assert(property, casesOf(300));
});

const [A, BINARY] = [Buffer.from('a'), Buffer.of(0xff)];
const PARTS: readonly (readonly [CollectionPiece['type'], ...CollectionPiece['parts']])[] = [
  ['list', { kind: 'element', value: BINARY }],
  ['hash', { kind: 'field', field: A, value: BINARY }],
  ['hash', { kind: 'field', field: A, value: A, expiresAt: 4_102_444_800_123 }],
  [
    'zset',
    { kind: 'member', member: A, score: -Infinity },
    { kind: 'member', member: BINARY, score: 5e-324 },
  ],
  [
    'stream',
    { kind: 'entry', id: 2n ** 128n - 1n, fields: [A, BINARY] },
    { kind: 'state', lastId: 2n ** 128n - 1n, maxDeletedId: 1n, entriesAdded: 2n ** 63n - 1n },
    { kind: 'group', group: A, lastId: 0n, entriesRead: -1n },
    { kind: 'consumer', group: A, consumer: BINARY, seenAt: 2e12 },
    { kind: 'pending', group: A, consumer: BINARY, id: 1n, deliveredAt: 2e12, deliveries: 3 },
    { kind: 'producers', durationSeconds: 9, size: 8, added: 7, duplicates: 6 },
    { kind: 'message', producer: A, name: BINARY, id: 1n },
  ],
];
const PIECES = PARTS.map(([type, ...parts], at): CollectionPiece => {
  return {
    keyspace: '0',
    key: A,
    type,
    parts,
    expiresAt: at * 1e12,
    number: 1 + at,
    hasMore: at === 1,
  };
});

it('the items of collections read back unchanged', () => {
  assert.deepEqual(foundInJson([Buffer.from(PIECES.map(formatEntryLine).join(''))]), PIECES);
});

it('a piece of a stream with many short fields reads back', () => {
  const fields = Array.from({ length: 202 }, () => A);
  const entries = Array.from({ length: BATCH_LIMITS.count }, (_, at) => {
    return { kind: 'entry', id: BigInt(at + 1), fields } as const;
  });
  const [parts = []] = batchesOf(entries, BATCH_LIMITS);
  const line = formatEntryLine({ ...(PIECES.at(-1) as CollectionPiece), parts });
  const [found] = foundInJson([Buffer.from(line)]) as CollectionPiece[];
  assert.equal(found?.parts.length, entries.length);
});

describe('common JSON layouts', () => {
  const usual = '{"key":"a","value":"1"}\n{"key":"b","value":"2"}\n';
  const expected = foundInJson([Buffer.from(usual)]);
  const forms: Readonly<Record<string, string>> = {
    'lines that end in CR LF': usual.replaceAll('\n', '\r\n'),
    'lines that end in CR': usual.replaceAll('\n', '\r'),
    'no last line end': usual.trimEnd(),
    'empty lines': usual.replaceAll('\n', '\n\n \n'),
    'commas after the lines': usual.replaceAll('\n', ',\n'),
    'an array': `[${usual.trimEnd().replaceAll('\n', ',')}]\n`,
    'objects over several lines': usual.replaceAll(',', ',\n  '),
    'other names for the first keyspace': usual.replaceAll('{', '{"keyspace":0,'),
  };
  for (const [name, form] of Object.entries(forms)) {
    it(name, () => assert.deepEqual(foundInJson([Buffer.from(form)]), expected));
  }
});

describe('an error names its line', () => {
  const cases: readonly (readonly [json: string, message: RegExp])[] = [
    ['{"key":"a"}', /jsonl:2: the entry has no "value"/],
    ['{"value":"a"}', /jsonl:2: the entry has no "key"/],
    ['{"key":"a","value":5}', /jsonl:2: "value" is 5, not text/],
    ['{"key":"a","value":"b","ttl":5}', /jsonl:2: unknown field "ttl"/],
    ['{"key":"a","value":"b","expiresAt":"tomorrow"}', /jsonl:2: "expiresAt" is "tomorrow"/],
    ['{"key":"a","value":"b","expiresAt":"2030-01-01T00:00"}', /jsonl:2: "expiresAt"/],
    ['{"key":"a","value":{"base64":"?"}}', /jsonl:2: "value" is not base64/],
    ['{"key":"a","value":"\\ud800"}', /jsonl:2: "value" contains an unpaired UTF-16 surrogate/],
    ['{"key":"a","value":"b}\n{"key":"c","value":"d"}', /jsonl:2: a string is not closed/],
    ['{"key":"a",value:"b"}', /jsonl:2: invalid JSON/],
    ['{"key":"a","value":"b"', /jsonl:2: the last entry is incomplete/],
    ['[{"key":"a","value":"b"},\n', /jsonl:3: the closing \] is missing/],
    ['{"key":"a","value":"b","value":"c"}', /jsonl:2: the entry has the same field twice/],
    ['{"key":"a","value":{"base64":"","hex":"00"}}', /jsonl:2: "value" is .*, not text/],
    [`{"key":"a","value":${'['.repeat(40)}`, /jsonl:2: .* more than 32 levels deep/],
    ['{"error":"this export is incomplete"}', /jsonl:2: the export that wrote this file failed/],
    ['{"key":"a","items":[]}', /jsonl:2: "items" need a "type"/],
    ['{"key":"a","type":"zset","items":[["b","nan"]]}', /jsonl:2: .* is no item of a zset/],
    ['{"key":"a","type":"stream","items":[{"kind":"entry","id":"1-0"}]}', /no item of a stream/],
    ['\x1b[2J', /jsonl:2: an entry must begin with \{$/],
    ['key;value', /jsonl:2: an entry must begin with \{$/],
  ];
  for (const [json, message] of cases) {
    it(JSON.stringify(json), () => {
      const file = Buffer.from(`{"key":"first","value":""}\n${json}`);
      assert.throws(() => foundInJson([file]), message);
      assert.throws(() => foundInJson(piecesOf(file, 3)), message);
    });
  }
});

describe('a time', () => {
  const read = (expiresAt: unknown) => {
    const [found] = foundInJson([Buffer.from(JSON.stringify({ key: '', value: '', expiresAt }))]);
    return (found as Entry).values[0]?.expiresAt;
  };

  it('is accepted in all unambiguous forms', () => {
    const ms = Date.UTC(2032, 1, 29, 10, 30);
    const forms = [
      ...[ms, String(ms), '2032-02-29T10:30:00.000Z', '2032-02-29 10:30:00.000000+00'],
      ...['2032-02-29T12:00+01:30', '2032/02/29 05:30 -0500', '2032-02-29 10:30:00 UTC'],
      ...['Sun, 29 Feb 2032 10:30:00 GMT', 'Sun Feb 29 2032 11:30:00 GMT+0100'],
    ];
    for (const form of forms) assert.equal(read(form), ms, String(form));
    assert.deepEqual([read(null), read(0)], [0, 0]);
  });

  it('is refused if it is ambiguous, impossible, or in another unit', () => {
    const faults: readonly (readonly [RegExp, ...unknown[]])[] = [
      [/not an unambiguous/, '01.02.2090 10:00 +0000', '01/02/2090 10:00Z', '2090-01-02', ''],
      [/does not exist/, '2030-02-30T10:00Z', '2030-13-01T10:00Z', '2030-01-01T24:30Z'],
      [/like seconds/, 4_102_444_800, '4102444800', 3_600, 253_402_300_799, '20301231'],
      [/like microseconds/, 1_900_000_000_000_000],
      [/not a whole number/, -1, 1_900_000_000.5, 1.9e18, true],
      [/before September 2001/, '0001-01-01T00:00:00Z', '1970-01-01T00:00:00Z'],
    ];
    for (const [fault, ...times] of faults) {
      for (const time of times) assert.throws(() => read(time), fault, String(time));
    }
  });
});

it('a corrupt export is either read or rejected', async () => {
  const written = [...(await fc.sample(entry, { numRuns: 20 })), ...PIECES];
  const samples = written.map((each) => Buffer.from(formatEntryLine(each).repeat(2)));
  const property = fc.property(mutants(samples), (file) => {
    readOrExpectedError(() => foundInJson(piecesOf(file, 7)), ['BAD_OPTION']);
  });
  await fc.assert(property, casesOf(1_000));
});
