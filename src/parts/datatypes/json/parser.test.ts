import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { adoptCommandLimits, commandLimits } from '../command-memory.ts';
import { finish } from '../steps.ts';
import { parseJson, parseJsonInSteps } from './parser.ts';
import { printInSteps, printJson } from './printer.ts';
import { DEPTH_MAX, JsonError } from './value.ts';

const parse = (text: string) => parseJson(Buffer.from(text));
const reprint = (text: string) => printJson(parse(text));

test('integers, floats and the order of keys survive', () => {
  const text =
    '{"9":9007199254740993,"1":-9223372036854775808,"__proto__":18446744073709551615,' +
    '"f":[1.0,-0.0,0.1,1e16,1.5e-7,0.00001,1000000000000000.0,5e-324]}';
  equal(reprint(text), text);
});

test('each value has one printed form', () => {
  equal(
    reprint(' [ 1E2 , -0 , 18446744073709551616 , 1.50 ] '),
    '[100.0,-0.0,1.8446744073709552e19,1.5]',
  );
  equal(reprint('"\\u00e9\\/\\ud83d\\ude00\\u0001\\n"'), '"é/😀\\u0001\\n"');
  equal(reprint('{"a":1,"b":2,"a":3}'), '{"a":3,"b":2}');
});

test('every float and every integer of 64 bits is read back exactly', async () => {
  const floats = fc.double({ noNaN: true, noDefaultInfinity: true });
  const integers = fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n);
  await fc.assert(
    fc.property(fc.oneof(floats, integers), (value) => equal(parse(printJson(value)), value)),
  );
});

test('an error says what is wrong, and where', () => {
  const cases = {
    '': 'EOF while parsing a value at line 1 column 0',
    '[1': 'EOF while parsing a list at line 1 column 2',
    '{"a":1': 'EOF while parsing an object at line 1 column 6',
    '"a': 'EOF while parsing a string at line 1 column 2',
    hello: 'expected value at line 1 column 1',
    '[1,\n nul]': 'expected ident at line 2 column 5',
    '{a:1}': 'key must be a string at line 1 column 2',
    '{"a" 1}': 'expected `:` at line 1 column 6',
    '[1 2]': 'expected `,` or `]` at line 1 column 4',
    '[1,]': 'trailing comma at line 1 column 4',
    '1 1': 'trailing characters at line 1 column 3',
    '-01': 'invalid number at line 1 column 3',
    '1e400': 'number out of range at line 1 column 5',
    '"\\x"': 'invalid escape at line 1 column 3',
    '"\\ud800"': 'unexpected end of hex escape at line 1 column 8',
  };
  for (const [text, message] of Object.entries(cases)) throws(() => parse(text), { message });
  throws(() => parseJson(Buffer.of(0x22, 0xff, 0x22)), /UTF-8/);
  throws(() => parseJson(Buffer.of(0x80, 0x61)), /UTF-8/);
});

test('nesting and the number of values are limited', (t) => {
  const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
  equal(reprint(nested(DEPTH_MAX)), nested(DEPTH_MAX));
  throws(() => parse(nested(1e6)), { message: 'recursion limit exceeded at line 1 column 128' });
  const limits = commandLimits();
  t.after(() => adoptCommandLimits(limits));
  adoptCommandLimits({ ...limits, elementsMax: 10 });
  parse(`[${'0,'.repeat(35)}0]`);
  throws(() => parse(`[${'0,'.repeat(36)}0]`), /more than 40 values/);
});

test('a large document is parsed and printed in steps', () => {
  const text = Buffer.from(`[${'{"a":[1234567]},'.repeat(20_000)}0]`);
  ok([...parseJsonInSteps(text)].length > 10);
  ok([...printInSteps(parseJson(text))].length > 3);
  deepEqual(finish(printInSteps(parseJson(text))), text);
});

test('the parser agrees with JSON.parse() on damaged texts', async () => {
  const samples = [
    '{"a":[1,-2.5e+3,true,null],"é\\n\\u00e9":{"b":"\\ud83d\\ude00"}}',
    ' [ 0 , "" ] ',
  ];
  const valid = fc.json().map((text): Buffer => Buffer.from(text));
  const texts = fc.oneof(valid, mutants(samples.map((text) => Buffer.from(text))));
  const check = (bytes: Buffer) => {
    let printed: string;
    try {
      printed = printJson(parseJson(bytes));
    } catch (error) {
      ok(error instanceof JsonError, String(error));
      // JSON.parse() accepts these texts, whose values UTF-8 or a float cannot hold.
      if (!/UTF-8|hex escape|out of range/.test(error.message))
        throws(() => JSON.parse(`${bytes}`));
      return;
    }
    deepEqual(JSON.parse(printed), JSON.parse(`${bytes}`));
    equal(reprint(printed), printed);
  };
  await fc.assert(fc.property(texts, check), { numRuns: 3_000 });
});
