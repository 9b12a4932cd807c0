import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { addDecimals, isDecimal, subtractDecimals, toDecimal } from './decimal.ts';

const anyFloat = fc.double({ noNaN: true, noDefaultInfinity: true });

test('floats are converted to plain decimals, and other texts are refused', () => {
  const decimals = { '+1.50e2': '150', '-0': '0', '.5': '0.5', '007.': '7', '-1e-3': '-0.001' };
  for (const [text, decimal] of Object.entries(decimals)) equal(toDecimal(text), decimal);
  for (const text of ['', '-', '.', 'e5', '1e', 'inf', '0x10', ' 1', '1e99999', '1'.repeat(6000)]) {
    equal(toDecimal(text), undefined, text);
  }
});

test('sums are exact', () => {
  equal(addDecimals('0.1', '0.2'), '0.3');
  equal(addDecimals('-0.5', '0.5'), '0');
  equal(addDecimals('9223372036854775807', '1'), '9223372036854775808');
  equal(subtractDecimals('1', '1.25'), '-0.25');
});

test('a conversion keeps the value of a float, and a subtraction undoes an addition', async () => {
  const property = fc.property(anyFloat, anyFloat, (one, other) => {
    const a = toDecimal(String(one))!;
    const b = toDecimal(String(other))!;
    ok(Number(a) === one);
    ok(isDecimal(addDecimals(a, b)));
    equal(subtractDecimals(addDecimals(a, b), b), a);
  });
  await fc.assert(property, casesOf(300));
});

test('any text is refused or becomes a decimal', async () => {
  const anyText = fc.string({ unit: fc.constantFrom(...'0015.-+eEx ') });
  const property = fc.property(anyText, (text) => isDecimal(toDecimal(text) ?? '0'));
  await fc.assert(property, casesOf(1_000));
});
