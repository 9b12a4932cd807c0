import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import {
  Glob,
  INNER_TOKENS_MAX,
  literalPrefix,
  PATTERN_BYTES_MAX,
  parseClientGlob,
} from './glob.ts';

const bytes = (text: string) => Buffer.from(text, 'latin1');
const isMatch = (pattern: string, key: string) => new Glob(bytes(pattern)).matches(bytes(key));

/** Reference glob matcher: the textbook algorithm, which may take exponential time. */
function reference(pattern: string, key: string): boolean {
  if (pattern === '') return key === '';
  const [first, rest] = [pattern[0] as string, pattern.slice(1)];
  if (first === '*')
    return reference(rest, key) || (key !== '' && reference(pattern, key.slice(1)));
  if (key === '') return false;
  if (first === '?') return reference(rest, key.slice(1));
  if (first === '\\' && rest !== '')
    return rest[0] === key[0] && reference(rest.slice(1), key.slice(1));
  if (first !== '[') return first === key[0] && reference(rest, key.slice(1));
  const [isMember, after] = referenceClass(rest, key[0] as string);
  return isMember && reference(after, key.slice(1));
}

function referenceClass(text: string, byte: string): readonly [isMember: boolean, after: string] {
  const isNegated = text[0] === '^';
  let rest = isNegated ? text.slice(1) : text;
  let isMember = false;
  while (rest !== '' && rest[0] !== ']') {
    if (rest[0] === '\\' && rest.length > 1) {
      isMember ||= rest[1] === byte;
      rest = rest.slice(2);
    } else if (rest[1] === '-' && rest.length > 2) {
      const [from, to] = [rest[0], rest[2]].sort() as [string, string];
      isMember ||= from <= byte && byte <= to;
      rest = rest.slice(3);
    } else {
      isMember ||= rest[0] === byte;
      rest = rest.slice(1);
    }
  }
  return [isMember !== isNegated, rest.slice(1)];
}

describe('Glob', () => {
  const cases: readonly (readonly [pattern: string, key: string, isMatch: boolean])[] = [
    ['', '', true],
    ['*', '', true],
    ['*', 'anything', true],
    ['h?llo', 'hallo', true],
    ['h?llo', 'hllo', false],
    ['h*llo', 'heeeello', true],
    ['h[ae]llo', 'hillo', false],
    ['h[^e]llo', 'hallo', true],
    ['h[a-b]llo', 'hbllo', true],
    ['h[b-a]llo', 'hbllo', true],
    ['\\*', '*', true],
    ['\\*', 'a', false],
    ['a\\', 'a\\', true],
    ['[\\]]', ']', true],
    ['[]', 'a', false],
    ['[^]', 'a', true],
    ['[abc', 'c', true],
    ['\xff*\x00', '\xff\xfe\x00', true],
    ['user:*:name', 'user:1:2:name', true],
  ];
  for (const [pattern, key, expected] of cases) {
    const verb = expected ? 'fits' : 'does not fit';
    it(`${JSON.stringify(pattern)} ${verb} ${JSON.stringify(key)}`, () => {
      assert.equal(isMatch(pattern, key), expected);
    });
  }

  it('agrees with the textbook algorithm', async () => {
    const pattern = fc.string({ unit: fc.constantFrom(...'ab*?[]^-\\'), maxLength: 10 });
    const key = fc.string({ unit: fc.constantFrom(...'ab-]^\\'), maxLength: 8 });
    await fc.assert(
      fc.property(pattern, key, (p, k) => isMatch(p, k) === reference(p, k)),
      { numRuns: 20_000 },
    );
  });

  it('includes a prefix only if it matches every key with that prefix', async () => {
    const includes = (p: string, prefix: string) =>
      new Glob(bytes(p)).includesPrefix(bytes(prefix));
    for (const p of ['*', 'a*', 'ab*', '?[a-c]**', '*b*']) assert.equal(includes(p, 'ab'), true, p);
    for (const p of ['ab', 'abc*', 'ab?*', '*b', 'a[b*']) assert.equal(includes(p, 'ab'), false, p);
    const pattern = fc.string({ unit: fc.constantFrom(...'ab*?[]^-\\'), maxLength: 6 });
    const text = fc.string({ unit: fc.constantFrom(...'ab*'), maxLength: 3 });
    await fc.assert(
      fc.property(pattern, text, text, (p, prefix, rest) => {
        return !includes(p, prefix) || reference(p, prefix + rest);
      }),
      { numRuns: 5_000 },
    );
  });

  it('overlaps a prefix if it matches any key with that prefix', async () => {
    const overlaps = (p: string, prefix: string) =>
      new Glob(bytes(p)).overlapsPrefix(bytes(prefix));
    for (const p of ['*x', 'a*', 'ab', 'abc', '?[a-c]?']) assert.equal(overlaps(p, 'ab'), true, p);
    for (const p of ['a', 'b*', 'ac*', '?[^b]*']) assert.equal(overlaps(p, 'ab'), false, p);
    const pattern = fc.string({ unit: fc.constantFrom(...'ab*?[]^-\\'), maxLength: 6 });
    const text = fc.string({ unit: fc.constantFrom(...'ab*'), maxLength: 3 });
    await fc.assert(
      fc.property(pattern, text, text, (p, prefix, rest) => {
        return overlaps(p, prefix) || !reference(p, prefix + rest);
      }),
      { numRuns: 5_000 },
    );
  });

  it('finds parts that are longer than a machine word, or span two words', async () => {
    const token = fc.constantFrom('a', 'a', 'a', 'b', '?', '[ab]', '[^b]', '[\x1f-a]');
    const parts = fc.array(fc.array(token, { maxLength: 80, size: 'max' }), { maxLength: 4 });
    const filler = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 6 });
    const outcomes = new Set<boolean>();
    await fc.assert(
      fc.property(parts, filler, fc.nat(400), (generated, between, changedAt) => {
        const pattern = `*${generated.map((part) => part.join('')).join('*')}*`;
        const texts = generated.map((part) =>
          part.map((each) => (each === 'b' ? 'b' : 'a')).join(''),
        );
        const fitting = texts.join(between);
        const key = `${fitting.slice(0, changedAt)}c${fitting.slice(changedAt + 1)}`;
        const expected = reference(pattern, key);
        outcomes.add(expected);
        return isMatch(pattern, fitting) && isMatch(pattern, key) === expected;
      }),
      { numRuns: 300 },
    );
    assert.equal(outcomes.size, 2);
  });

  it('reads each byte of a key at most once, whatever the pattern', () => {
    const run = 'a'.repeat(1_000);
    const patterns = [
      `*${run}b`,
      `*${run}b*`,
      `*${'[a]?'.repeat(500)}b*`,
      `${'a*'.repeat(1000)}b*`,
    ];
    for (const pattern of patterns) {
      let reads = 0;
      const key = new Proxy(bytes('a'.repeat(16_000)), {
        get(target, name) {
          if (name !== 'length') reads++;
          return Reflect.get(target, name);
        },
      });
      assert.equal(new Glob(bytes(pattern)).matches(key), false);
      assert.ok(reads > 0 && reads <= key.length, `${reads} reads`);
    }
  });

  it('accepts a client pattern up to the limits, and rejects it beyond them', () => {
    const longest = '?'.repeat(PATTERN_BYTES_MAX);
    const inner = 'a'.repeat(INNER_TOKENS_MAX);
    assert.ok(parseClientGlob(bytes(longest)).matches(bytes(longest)));
    assert.ok(parseClientGlob(bytes(`*${inner}*${inner}*`)).matches(bytes(`b${inner}b${inner}`)));
    for (const pattern of [`${longest}?`, `*${inner}a*`]) {
      assert.throws(() => parseClientGlob(bytes(pattern)), { code: 'VALUE_TOO_LARGE' });
    }
  });

  it('has a literal prefix that all its keys begin with', () => {
    assert.deepEqual(literalPrefix(bytes('{user1}:*')), bytes('{user1}:'));
    assert.deepEqual(literalPrefix(bytes('plain')), bytes('plain'));
    assert.deepEqual(literalPrefix(bytes('a\\*')), bytes('a'));
  });
});
