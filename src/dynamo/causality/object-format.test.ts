import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, refuseLargeAllocations } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { ByteReader, ByteSpan, ByteWriter } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import { actorOf } from './dot.ts';
import {
  decodeObject,
  decodeObjectCopy,
  encodeObject,
  ObjectTemplate,
  readObject,
  readVersion,
  writeObject,
  writeVersion,
} from './object-format.ts';
import { EMPTY_OBJECT, versionOf } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';

refuseLargeAllocations(1024 * 1024);

const NOW = 1_800_000_000_000;
const EXAMPLE = '010105 01ac02 01000000 0d18c2e2800000 02 6869'.replaceAll(' ', '');

function oneSibling(facts: Partial<Sibling> = {}): StoredObject {
  const dot = { actor: actorOf(5, 1), counter: 300 };
  const value = Buffer.from('hi');
  const sibling = { dot, time: NOW * 2048, expiresAt: 0, isTombstone: false, value, ...facts };
  return { context: [dot], siblings: [sibling] };
}

const anyFacts = fc.record({
  isPresent: fc.boolean(),
  gap: fc.nat(3),
  time: fc.maxSafeNat(),
  expiresAt: fc.oneof(fc.constant(0), fc.maxSafeNat()),
  isTombstone: fc.boolean(),
  value: fc.uint8Array({ maxLength: 300 }),
});

const anyActor = fc.tuple(fc.nat(2 ** 21 - 1), fc.nat(2 ** 32 - 1)).map(([n, i]) => actorOf(n, i));

/**
 * Generates arbitrary valid objects, whose siblings are covered by the context and sorted by dot.
 */
const anyObject: fc.Arbitrary<StoredObject> = fc
  .uniqueArray(fc.tuple(anyActor, fc.maxSafeInteger(), fc.array(anyFacts, { maxLength: 3 })), {
    selector: ([actor]) => actor,
    maxLength: 6,
  })
  .map((entries) => {
    const writers = entries
      .map(([actor, number, facts]) => ({ actor, counter: Math.abs(number) || 1, facts }))
      .sort((a, b) => a.actor - b.actor);
    const siblings = writers.flatMap(({ actor, counter, facts }) => {
      const gaps = [...new Set(facts.map(({ gap }) => gap))].filter((gap) => gap < counter);
      return gaps
        .sort((a, b) => b - a)
        .map((gap, i): Sibling => {
          const { time, expiresAt, isTombstone, value } = facts[i]!;
          const bytes = Buffer.from(isTombstone ? [] : value);
          const dot = { actor, counter: counter - gap };
          return { dot, time, expiresAt, isTombstone, value: bytes };
        });
    });
    return { context: writers.map(({ actor, counter }) => ({ actor, counter })), siblings };
  });

test('the example in the file header encodes and decodes as documented', () => {
  assert.equal(encodeObject(oneSibling()).toString('hex'), EXAMPLE);
  assert.deepEqual(decodeObject(Buffer.from(EXAMPLE, 'hex')), oneSibling());
});

test('a template writes the bytes of the general encoder', async () => {
  const anyKind = fc.record({
    origin: fc.constantFrom(undefined, { time: 5, node: 300 }),
    isCollection: fc.constantFrom(undefined, true as const),
    isExclusive: fc.constantFrom(undefined, true as const),
  });
  const property = fc.property(anyKind, anyFacts, (kind, { expiresAt, value }) => {
    const { context, siblings } = oneSibling({ ...kind, expiresAt: expiresAt && 7 });
    const span = new ByteSpan();
    span.pointAt(Buffer.from(value));
    const w = new ByteWriter(1);
    new ObjectTemplate(context, siblings[0]!).write(w, span, expiresAt);
    const expected = oneSibling({ ...kind, expiresAt, value: Buffer.from(value) });
    assert.deepEqual(w.view(), encodeObject(expected));
  });
  await fc.assert(property);
});

test('any object survives an encode/decode round trip', async () => {
  await fc.assert(
    fc.property(anyObject, (object) => {
      assert.deepEqual(decodeObject(encodeObject(object)), object);
    }),
  );
  assert.deepEqual(decodeObject(encodeObject(EMPTY_OBJECT)), EMPTY_OBJECT);
});

test('an object decoded from a span outlasts its bytes, and must fill the span', async () => {
  const property = fc.property(anyObject, (object) => {
    const bytes = Buffer.concat([Buffer.of(9), encodeObject(object), Buffer.of(9)]);
    const decode = (length: number) => {
      const span = new ByteSpan();
      span.pointAt(bytes, 1, length);
      return decodeObjectCopy(span);
    };
    assert.throws(() => decode(bytes.length - 1), { code: 'BAD_BYTES' });
    assert.throws(() => decode(bytes.length - 3), { code: 'BAD_BYTES' });
    const decoded = decode(bytes.length - 2);
    bytes.fill(0);
    assert.deepEqual(decoded, object);
  });
  await fc.assert(property);
});

test('a message can contain several objects and versions in a row', async () => {
  await fc.assert(
    fc.property(anyObject, anyObject, (a, b) => {
      const w = new ByteWriter(1);
      writeObject(w, a);
      writeVersion(w, versionOf(b));
      writeObject(w, b);
      const r = new ByteReader(w.view());
      assert.deepEqual(readObject(r), a);
      assert.deepEqual(readVersion(r), versionOf(b));
      assert.deepEqual(readObject(r), b);
      r.end();
    }),
  );
});

test('an object starts with its version', async () => {
  await fc.assert(
    fc.property(anyObject, (object) => {
      assert.deepEqual(readVersion(new ByteReader(encodeObject(object))), versionOf(object));
    }),
  );
});

test('decoded values share memory with the input, but encoded objects share none', () => {
  const bytes = encodeObject(oneSibling());
  encodeObject(oneSibling({ value: Buffer.from('other') }));
  assert.equal(bytes.toString('hex'), EXAMPLE);
  bytes[bytes.length - 1] = 'o'.charCodeAt(0);
  assert.equal(decodeObject(bytes).siblings[0]!.value.toString(), 'ho');
});

test('one writer adds at most 32 bytes to the value, even on a busy node with expiry', () => {
  const dot = { actor: actorOf(9_999, 20), counter: 10 ** 12 };
  const facts = { dot, expiresAt: NOW, value: Buffer.alloc(1_000) };
  const busy = { ...oneSibling(facts), context: [dot] };
  assert.ok(encodeObject(busy).length - 1_000 <= 32, `${encodeObject(busy).length - 1_000}`);
  const tombstone = { ...oneSibling({ isTombstone: true, value: Buffer.alloc(0) }) };
  assert.ok(encodeObject(tombstone).length <= 18);
});

const MALFORMED = [
  ['nothing', '', /but only \d+ remain/],
  ['an unknown format', `03${EXAMPLE.slice(2)}`, /format 3/],
  ['a trailing byte', `${EXAMPLE}00`, /trailing/],
  ['a missing byte', EXAMPLE.slice(0, -2), /but only \d+ remain/],
  [
    'an entry that is missing from the context',
    '01010501ac02 01 000100 00000000000005 00',
    /not covered/,
  ],
  ['a dot below the first write', '01010501ac02 01 0000ac02 00000000000005 00', /not covered/],
  ['unknown flags', '01010501ac02 01 040000 00000000000005 00', /flags 4/],
  ['an expiry of 0', '01010501ac02 01 020000 00000000000005 00 00', /expires at 0/],
  [
    'the same dot twice',
    '01010501ac02 02 000000 00000000000005 000000 00000000000005 00 00',
    /ascending/,
  ],
  [
    'dots in descending order',
    '01010501ac02 02 000000 00000000000005 000001 00000000000005 00 00',
    /ascending/,
  ],
  ['a time of 54 bits', '01010501ac02 01 000000 20000000000000 00', /53 bits/],
  ['a tombstone with a value', '01010501ac02 01 010000 00000000000005 02 6869', /trailing/],
  ['more siblings than bytes', '01010501ac02 7f 000000 00000000000005 00', /127 siblings/],
  ['2^52 siblings', '01010501ac02 8080808080808008 000000 00000000000005 00', /siblings in/],
  [
    'a value longer than the input',
    '01010501ac02 01 000000 00000000000005 ffffffff0f 68',
    /but only \d+ remain/,
  ],
] as const;

for (const [name, hex, why] of MALFORMED) {
  test(`decoding rejects ${name}`, () => {
    assert.throws(
      () => decodeObject(Buffer.from(hex.replaceAll(' ', ''), 'hex')),
      (error) => hasCode(error, 'BAD_BYTES') && why.test(error.message),
    );
  });
}

/** Decoding must return a valid object, which can be encoded again, or throw BAD_BYTES. */
function checkDecoding(bytes: Buffer): 'sound' | 'refused' {
  let object: StoredObject;
  try {
    object = decodeObject(bytes);
  } catch (error) {
    assert.ok(hasCode(error, 'BAD_BYTES'), String(error));
    return 'refused';
  }
  assert.deepEqual(decodeObject(encodeObject(object)), object);
  return 'sound';
}

test('random bytes are rejected or decode to a valid object', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 64 }), fc.boolean(), (bytes, hasFormat) => {
      checkDecoding(Buffer.from(hasFormat ? [1, ...bytes] : bytes));
    }),
    { numRuns: 2_000 },
  );
});

test('flipped bits are rejected or decode to a valid object; truncation is rejected', async () => {
  await fc.assert(
    fc.property(anyObject, fc.nat(), fc.nat(), (object, bit, cut) => {
      const bytes = encodeObject(object);
      const flipped = Buffer.from(bytes);
      const at = bit % (bytes.length * 8);
      flipped[at >> 3] = flipped[at >> 3]! ^ (1 << (at & 7));
      checkDecoding(flipped);
      assert.equal(checkDecoding(bytes.subarray(0, cut % bytes.length)), 'refused');
    }),
    { numRuns: 2_000 },
  );
});

test('mutated objects are rejected or decode to a valid object', async () => {
  const dots = [actorOf(5, 1), actorOf(9, 2)].map((actor) => ({ actor, counter: 300 }));
  const [one, two] = dots.map((dot) => oneSibling({ dot }).siblings[0]!);
  const samples = [
    encodeObject(oneSibling()),
    encodeObject(oneSibling({ expiresAt: NOW, value: Buffer.alloc(300, 'v') })),
    encodeObject({ context: dots, siblings: [one!, { ...two!, dot: dots[1]! }] }),
  ];
  await fc.assert(
    fc.property(mutants(samples), (bytes) => {
      checkDecoding(bytes);
    }),
    casesOf(5_000),
  );
});

test('encoding rejects invalid objects before they reach the disk', () => {
  assert.throws(() => encodeObject(oneSibling({ isTombstone: true })), /tombstone/);
  assert.throws(() => encodeObject({ ...oneSibling(), context: [] }), /covers/);
  const future = { actor: actorOf(5, 1), counter: 301 };
  assert.throws(() => encodeObject(oneSibling({ dot: future })), /varint/);
});
