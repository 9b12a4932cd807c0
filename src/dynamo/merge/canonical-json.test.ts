import { equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { canonicalJson, JSON_DEPTH_MAX, parseExactJson, parseJson } from './canonical-json.ts';

const TOO_DEEP = { name: 'TypeError', message: /nested more than 500 levels/ };

function nested(depth: number, inner: string): string {
  return `${'{"a":['.repeat(depth / 2)}${inner}${']}'.repeat(depth / 2)}`;
}

test('JSON is accepted up to the maximum depth and rejected beyond it', () => {
  for (const parse of [parseJson, parseExactJson]) {
    const deepest = nested(JSON_DEPTH_MAX, '1234567890123456');
    equal(canonicalJson(parse(Buffer.from(deepest))), deepest);
    throws(() => parse(Buffer.from(nested(JSON_DEPTH_MAX, '[]'))), TOO_DEEP);
    throws(() => parse(Buffer.from(nested(200_000, '1234567890123456'))), TOO_DEEP);
  }
});

test('brackets in strings and closed brackets do not add to the depth', () => {
  const text = JSON.stringify([`\\"${'['.repeat(1_000)}`, ...Array(1_000).fill([{}])]);
  equal(canonicalJson(parseJson(Buffer.from(text))), text);
});

test('a cyclic result is rejected', () => {
  const cycle: unknown[] = [];
  cycle.push({ cycle });
  throws(() => canonicalJson(cycle), TOO_DEEP);
});
