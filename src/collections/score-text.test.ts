import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { mutants } from '../base/test-fuzz.ts';
import { casesOf } from '../base/test-repeats.ts';
import { formatGeneral } from '../lua/lua.ts';
import { formatScore, parseScore, parseScoreLimit } from './score-text.ts';

test('a score is printed as by %.17g, and is parsed back exactly', () => {
  // Powers of two have few digits, and so include the ties of rounding.
  const powers = fc.integer({ min: -60, max: 80 }).map((exponent) => 2 ** exponent);
  const property = fc.property(fc.oneof(fc.double({ noNaN: true }), powers), (score) => {
    const text = formatScore(score);
    assert.equal(text, formatGeneral(score, 17));
    assert.equal(parseScore(Buffer.from(text)), score);
  });
  fc.assert(property, { ...casesOf(500), examples: [[2 ** -25], [-0], [1e17], [1e-5]] });
});

test('any text is a number or is refused, and a limit accepts what a score does', () => {
  const samples = ['-1.5e+10', '0x1.8p-3', '+inf', '1e400', '.0'].map((text) => Buffer.from(text));
  const property = fc.property(mutants(samples), (word) => {
    const [score, limit] = [parseScore(word), parseScoreLimit(word)];
    assert.ok(!Number.isNaN(limit));
    if (score !== undefined) assert.equal(limit, score);
  });
  fc.assert(property, casesOf(500));
});
