import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { formatScore, parseScore, parseScoreLimit } from './score-text.ts';

test('a score is printed with few digits, and is parsed back exactly', async () => {
  const texts = ['1.1', '0.000001', '1e-7', '1.234e-4', '100000000000000000', '1e+21', '-inf'];
  for (const text of texts) assert.equal(formatScore(parseScore(Buffer.from(text))!), text);
  const powers = fc.integer({ min: -60, max: 80 }).map((exponent) => 2 ** exponent);
  const property = fc.property(fc.oneof(fc.double({ noNaN: true }), powers), (score) => {
    const text = formatScore(score);
    assert.equal(parseScore(Buffer.from(text)), score);
  });
  await fc.assert(property, { ...casesOf(500), examples: [[2 ** -25], [-0], [1e17], [1e-5]] });
});

test('any text is a number or is refused, and a limit accepts what a score does', async () => {
  const samples = ['-1.5e+10', '0x1.8p-3', '+inf', '1e400', '.0'].map((text) => Buffer.from(text));
  const property = fc.property(mutants(samples), (word) => {
    const [score, limit] = [parseScore(word), parseScoreLimit(word)];
    assert.ok(!Number.isNaN(limit));
    if (score !== undefined) assert.equal(limit, score);
  });
  await fc.assert(property, casesOf(500));
});
