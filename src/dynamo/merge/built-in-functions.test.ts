import { deepEqual, equal, match, throws } from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { AT, BUILT_IN_FUNCTIONS, jsonFields } from './built-in-functions.ts';
import { parseJson } from './canonical-json.ts';
import { type MergeFunction, type MergeInput, mergeAll } from './merge-function.ts';

function builtInFunction(name: string): MergeFunction {
  return BUILT_IN_FUNCTIONS[name] as MergeFunction;
}

/** Merges values that were written one after the other. */
function merged(name: string, ...values: readonly string[]): string {
  const inputs = values.map((value, index) => ({ value: Buffer.from(value), time: index + 1 }));
  return Buffer.from(mergeAll(builtInFunction(name), inputs)).toString();
}

const LONG_UNION = '[-9007199254740993,1.5,12345678901234567891]';

const CASES: readonly (readonly [name: string, values: readonly string[], result: string])[] = [
  ['set-union', ['["milk"]', '["eggs", "milk"]'], '["eggs","milk"]'],
  ['set-union', ['[{"b":1,"a":2}]', '[{"a": 2, "b": 1}, 3]'], '[3,{"a":2,"b":1}]'],
  ['set-union', ['[]', '[]'], '[]'],
  ['set-union', ['[12345678901234567891]', '[-9007199254740993, 1.5]'], LONG_UNION],
  ['max', ['7', '12', '9.5'], '12'],
  ['max', ['-1', '-1e2'], '-1'],
  ['max', ['9007199254740993', '9007199254740992'], '9007199254740993'],
  ['max', [' 5\n', '4'], '5'],
  ['max', ['-9007199254740993', '-9007199254740992'], '-9007199254740992'],
  ['max', ['1', '1.0', '1e0'], '1e0'],
];

for (const [name, values, result] of CASES) {
  test(`${name} of ${values.join(' and ')} is ${result}`, () => {
    equal(merged(name, ...values), result);
  });
}

test('built-in functions reject values of the wrong type', () => {
  const refused = [
    ['set-union', '{"a":1}'],
    ['set-union', 'milk'],
    ['max', '"7"'],
    ['max', ''],
    ['max', '0x10'],
    ['json-fields', '[1]'],
    ['json-fields', 'null'],
    ['json-fields', '\u{fffd}'],
  ] as const;
  for (const [name, value] of refused) throws(() => merged(name, value, value), Error, value);
  const bytes = Buffer.from([0x22, 0xff, 0x22]);
  throws(() => mergeAll(builtInFunction('set-union'), [{ value: bytes, time: 1 }]), TypeError);
});

const SHAPES = {
  'set-union': fc.array(fc.jsonValue({ maxDepth: 1 }), { maxLength: 4 }),
  max: fc.oneof(fc.integer(), fc.double({ noNaN: true, noDefaultInfinity: true })),
  'json-fields': fc.dictionary(fc.constantFrom('a', 'b', 'c'), fc.integer({ max: 5, min: 0 })),
};

for (const [name, shape] of Object.entries(SHAPES)) {
  test(`${name}: order, grouping and repetition do not change the result`, async () => {
    const fn = builtInFunction(name);
    const sibling = fc.record({
      value: shape.map((value): Uint8Array => Buffer.from(JSON.stringify(value))),
      // Few different times, so that concurrent writes with equal times occur.
      time: fc.integer({ min: 1, max: 4 }),
    });
    const siblings = fc.array(sibling, { minLength: 1, maxLength: 6 });
    const picks = fc.array(fc.nat(), { minLength: 12, maxLength: 12 });
    await fc.assert(
      fc.property(siblings, picks, (inputs, randoms) => {
        const straight = Buffer.from(mergeAll(fn, inputs)).toString();
        equal(Buffer.from(fn.close(mergeInRandomOrder(fn, inputs, randoms))).toString(), straight);
      }),
    );
  });
}

/** Merges two random states until one is left. Some siblings occur twice. */
function mergeInRandomOrder(
  fn: MergeFunction,
  inputs: readonly MergeInput[],
  randoms: readonly number[],
) {
  const twice = inputs.filter((_, index) => (randoms[0] as number) & (1 << index));
  const states = [...inputs, ...twice].map((each) => fn.open(each));
  let throws = 0;
  const pick = () => {
    const position = (randoms[throws++ % randoms.length] as number) % states.length;
    return states.splice(position, 1)[0];
  };
  while (states.length > 1) states.push(fn.merge(pick(), pick()));
  return states[0];
}

type Json = Readonly<Record<string, unknown>>;
type Written = readonly [value: Json, time: number];

/** Returns what a read returns after these concurrent writes. */
function readAfter(...writes: readonly Written[]): Json {
  const inputs = writes.map(([value, time]) => ({ value: bytes(value), time }));
  return parseJson(mergeAll(jsonFields, inputs)) as Json;
}

function bytes(value: Json): Buffer {
  return Buffer.from(JSON.stringify(value));
}

function fieldsOf(value: Json): Json {
  const { [AT]: _, ...fields } = value;
  return fields;
}

const ANN = readAfter([{ name: 'Ann', town: 'Ulm', age: 7 }, 10]);

test('concurrent changes to different fields do not undo each other', () => {
  const moved = { ...ANN, town: 'Bonn' };
  const older = { ...ANN, age: 8 };
  const expected = { name: 'Ann', town: 'Bonn', age: 8 };
  deepEqual(fieldsOf(readAfter([moved, 20], [older, 21])), expected);
  deepEqual(fieldsOf(readAfter([older, 20], [moved, 21])), expected);
});

test('the later of two changes to a field wins, and a removal is a change', () => {
  deepEqual(fieldsOf(readAfter([{ ...ANN, age: 9 }, 20], [{ ...ANN, age: 8 }, 21])).age, 8);
  const { age: _, ...ageless } = ANN;
  deepEqual(fieldsOf(readAfter([ageless, 21], [{ ...ANN, age: 8 }, 20])), {
    name: 'Ann',
    town: 'Ulm',
  });
  deepEqual(fieldsOf(readAfter([ageless, 20], [{ ...ANN, age: 8 }, 21])).age, 8);
  const gone = readAfter([ageless, 20], [ANN, 21]);
  deepEqual(fieldsOf(gone), { name: 'Ann', town: 'Ulm' });
  equal(fieldsOf(readAfter([{ ...gone, age: 1 }, 30], [gone, 31])).age, 1);
});

test('an object without timestamps counts as written as a whole', () => {
  const whole = { name: 'Ann', town: 'Bonn' };
  deepEqual(fieldsOf(readAfter([{ ...ANN, age: 8 }, 20], [whole, 21])), { ...whole, age: 8 });
});

test('a field timestamp cannot be later than its write', () => {
  const forged = {
    town: 'Rome',
    [AT]: { town: [2 ** 50, digestIn(readAfter([{ town: 'Rome' }, 1]))] },
  };
  equal(fieldsOf(readAfter([forged, 20], [{ ...ANN, town: 'Bonn' }, 21])).town, 'Bonn');
});

function digestIn(value: Json): unknown {
  return (value[AT] as { town: readonly unknown[] }).town[1];
}

test('invalid timestamps are rejected with the field name', () => {
  const odd = [
    1,
    null,
    [],
    { a: 1 },
    { a: [1] },
    { a: [1, 'x'] },
    { a: [-1, 2] },
    { a: [1, 2, 3] },
  ];
  for (const at of odd)
    throws(() => readAfter([{ a: 1, [AT]: at }, 1]), /\$at/, JSON.stringify(at));
  throws(() => readAfter([{ [AT]: { a: [1.5, 2] } }, 1]), /no \[time, digest\] for "a"/);
});

test('timestamps are encoded as in docs/internals/formats.md', async () => {
  const page = await readFile(
    new URL('../../../docs/internals/formats.md', import.meta.url),
    'utf8',
  );
  const [, example] = /written at 3619278029008896:\n\n```\n(.*)\n```/.exec(page) ?? [];
  const value = bytes({ name: 'Ann', town: 'Ulm' });
  const merged = mergeAll(jsonFields, [{ value, time: 3_619_278_029_008_896 }]);
  equal(Buffer.from(merged).toString(), example);
});

test('fields may have any name', () => {
  const text = '{"__proto__":1,"":{"z":1,"y":2}}';
  const merged = mergeAll(jsonFields, [{ value: Buffer.from(text), time: 1 }]);
  match(Buffer.from(merged).toString(), /^\{"":\{"y":2,"z":1\},"__proto__":1,"\$at":\{"":\[1,/);
});

const object = fc.dictionary(fc.constantFrom('a', 'b', 'c'), fc.integer({ min: 0, max: 3 }));
const written = fc.tuple(object, fc.integer({ min: 1, max: 4 }));

test('writing back an unchanged value changes nothing', async () => {
  await fc.assert(
    fc.property(fc.array(written, { minLength: 1, maxLength: 4 }), written, (writes, other) => {
      const read = readAfter(...writes);
      deepEqual(readAfter([read, 9]), read);
      deepEqual(readAfter([read, 9], other), readAfter(...writes, other));
    }),
  );
});

test('json-fields keeps all digits of an id', () => {
  match(merged('json-fields', '{"id":1234567890123456789}'), /^\{"id":1234567890123456789,/);
});
