import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { adoptCommandLimits, commandLimits } from '../command-memory.ts';
import { finish } from '../steps.ts';
import { parseCborInSteps } from './cbor.ts';
import { parseJson } from './parser.ts';
import { printJson } from './printer.ts';
import { DEPTH_MAX, JsonError, STEP_VALUES } from './value.ts';

const toBytes = (hex: string) => Buffer.from(hex.replaceAll(' ', ''), 'hex');
const parse = (hex: string) => finish(parseCborInSteps(toBytes(hex)));

const EXAMPLES = {
  '83 f4 f5 f6': '[false,true,null]',
  '85 17 1818 190101 1a00010001 1bffffffffffffffff': '[23,24,257,65537,18446744073709551615]',
  '83 20 38ff 3b7fffffffffffffff': '[-1,-256,-9223372036854775808]',
  '84 f94000 f98000 f95c01 f90001': '[2.0,-0.0,256.25,5.960464477539063e-8]',
  '82 fa3dcccccd fb3fb999999999999a': '[0.10000000149011612,0.1]',
  '82 f97c00 fa7fc00000': '[null,null]',
  '83 60 7803c3a90a 63efbbbf': '["","é\\n","\ufeff"]',
  'a3 6132 80 6131 a0 60 81 a1 6161 01': '{"2":[],"1":{},"":[{"a":1}]}',
  'd840 42 01ff': '[1,255]',
  'd845 44 0100 feff': '[1,65534]',
  'd846 44 feffffff': '[4294967294]',
  'd847 48 feffffffffffffff': '[18446744073709551614]',
  'd848 42 01ff': '[1,-1]',
  'd84d 44 0100 feff': '[1,-2]',
  'd84e 44 00000080': '[-2147483648]',
  'd84f 48 0100000000000080': '[-9223372036854775807]',
  'd854 4a 662e 4842 ff7b 0080 007e': '[0.1,3.14,65504.0,-0.0,null]',
  'd855 4c cdcccc3d 0000803f db0f4940': '[0.1,1.0,3.1415927]',
  'd856 48 9a9999999999b93f': '[0.1]',
  'da00010000 46 cd3d 20c0 8047': '[0.1,-2.5,65536.0]',
  'd848 40': '[]',
};

test('each kind of value becomes the text that Redis prints', () => {
  for (const [hex, text] of Object.entries(EXAMPLES)) equal(printJson(parse(hex)), text, hex);
});

test('what Redis does not write is refused', () => {
  const cases = {
    '': /an early end/,
    '82 01': /an early end/,
    '9b ffffffffffffffff 01': /an early end/,
    '7b ffffffffffffffff 61': /an early end/,
    'd840 5a ffffffff 01': /an early end/,
    '01 01': /trailing bytes/,
    '9f 01 ff': /indefinite length/,
    '3b 8000000000000000': /more than 64 bits/,
    '41 00': /without a tag/,
    '61 ff': /UTF-8/,
    'a1 01 01': /in the place of a string/,
    'd840 80': /in the place of a string/,
    'd841 42 0001': /unknown tag 65/,
    'd845 43 000102': /within an element/,
    f7: /simple value/,
  };
  for (const [hex, message] of Object.entries(cases)) throws(() => parse(hex), message, hex);
});

test('a document nests as deeply as its text may', () => {
  for (const innermost of ['80', 'd840 41 01']) {
    const nest = (depth: number) => parse('81'.repeat(depth - 1) + innermost);
    deepEqual(parseJson(Buffer.from(printJson(nest(DEPTH_MAX)))), nest(DEPTH_MAX));
    throws(() => nest(DEPTH_MAX + 1), /too many nested/);
    throws(() => nest(100_000), /too many nested/);
  }
});

test('the parser works in steps, and stops as soon as the values are too many', (t) => {
  const limits = commandLimits();
  t.after(() => adoptCommandLimits(limits));
  adoptCommandLimits({ ...limits, elementsMax: 10 * STEP_VALUES });
  for (const head of ['9a 00100000', 'd840 5a 00100000']) {
    const steps = parseCborInSteps(Buffer.concat([toBytes(head), Buffer.alloc(0x10_0000)]));
    let count = 0;
    throws(() => {
      while (!steps.next().done) count += 1;
    }, /the document has more than/);
    equal(count, 40);
  }
});

test('damaged bytes give a value that the text parser reads back, or a JsonError', async () => {
  const outcomes = new Set<string>();
  await fc.assert(
    fc.property(mutants(Object.keys(EXAMPLES).map(toBytes)), (bytes) => {
      try {
        const value = finish(parseCborInSteps(bytes));
        deepEqual(parseJson(Buffer.from(printJson(value))), value);
        outcomes.add('value');
      } catch (error) {
        ok(error instanceof JsonError && !/ at line /.test(error.message), error as Error);
        outcomes.add('error');
      }
    }),
    { numRuns: 5_000 },
  );
  equal(outcomes.size, 2);
});
