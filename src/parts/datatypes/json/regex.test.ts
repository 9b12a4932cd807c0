import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { finish } from '../steps.ts';
import { PathBudget } from './path-budget.ts';
import { compileRegex } from './regex.ts';
import { JsonError } from './value.ts';

function search(source: string, text: string, isWhole = false): boolean | undefined {
  const budget = new PathBudget();
  const regex = compileRegex(source, budget);
  return regex && finish(regex.test(text, isWhole, budget));
}

test('random expressions match what the RegExp of JavaScript matches', async () => {
  const tokens = 'a b . [ab] [^a] [a-c] \\w \\d \\. ^ $ \\b ( (?: ) ) | * + ? {2} {1,2} {2,} *?';
  const sources = fc.array(fc.constantFrom(...tokens.split(' ')), { maxLength: 7 });
  const texts = fc.string({ unit: fc.constantFrom(...'aab1. '), maxLength: 6 });
  let comparedCount = 0;
  const check = (parts: string[], text: string) => {
    const source = parts.join('');
    const found = search(source, text);
    let reference: RegExp;
    try {
      reference = new RegExp(source, 'u');
    } catch {
      return;
    }
    comparedCount++;
    equal(found, reference.test(text));
    equal(search(source, text, true), new RegExp(`^(?:${source})$`, 'u').test(text));
  };
  await fc.assert(fc.property(sources, texts, check), { numRuns: 2_000 });
  ok(comparedCount > 300);
});

test('flags, Unicode and classes have their meaning in Redis', () => {
  const cases: readonly [string, string, boolean | undefined][] = [
    ['(?i)äb', 'ÄB', true],
    ['(?i:a)b', 'AB', false],
    ['(?s)a.b', 'a\nb', true],
    ['a.b', 'a\nb', false],
    ['(?m)^b$', 'a\nb\nc', true],
    ['^\\w+$', 'größe', true],
    ['^.$', '😀', true],
    ['^\\p{Greek}\\pL\\p{Lu}$', 'αbC', true],
    ['^[[:digit:]x-]+\\x41$', '1-xA', true],
    ['[]a]', ']', true],
    ['(?P<name>a)\\-\\@', 'a-@', true],
    ['^[[:blank:]][[:cntrl:]][[:graph:]][[:print:]][[:ascii:]]$', '\t\n~ a', true],
    ['[[:blank:]]', '\n', false],
    ['^[[:^alpha:]]+$', '1ä', true],
    ['[[:^alpha:]]', 'a', false],
    ['(?x) ^ a + \\  [ b - d ] # a comment\n $', 'aa c', true],
    ['(?x:a b) c', 'ab c', true],
    ['^[a-z&&[^aeiou]]+$', 'xyz', true],
    ['[a-z&&[^aeiou]]', 'a&', false],
    ['[\\w--\\d--a]', '1a', false],
    ['[^a-c&&b-d]', 'bc', false],
    ['^[a[0-9]]+$', 'a1', true],
    ['^[--a&~]+$', '-a&~', true],
    ['\\<cat\\>', 'a cat', true],
    ['\\b{start}cat\\b{end}', 'cats', false],
    ['^a{2}{1, 2}b*+$', 'aaaa', true],
    ['(?U)^a+\\a\\U0001F600$', 'aa\x07😀', true],
    ['(?-u)\\w', 'ä', false],
    ['(?m)a$', 'a\r\n', false],
    ['^\\s\\S$', '\x85\ufeff', true],
    ['^\\p{greek}\\pl\\p{sc:Han}\\p{gc!=Lu}\\p{uppercase letter}$', 'αb字dE', true],
    ['(?<größe.1>a)', 'a', true],
    ['[a', 'a', undefined],
    ['[a&&', 'a', undefined],
    ['(a)\\1', 'aa', undefined],
    ['(?=a)', 'a', undefined],
  ];
  for (const [source, text, expected] of cases) equal(search(source, text), expected, source);
});

test('syntax that only Redis has is refused by name', () => {
  throws(() => search('[a~~b]', 'a'), /not support the operator ~~/);
  throws(() => search('(?mR)a$', 'a'), /not support the flag R/);
  throws(() => search('\\p{Age=6.0}', 'a'), /not support the Unicode class Age=6.0/);
});

test('any expression matches, is invalid, or is refused', async () => {
  const tokens =
    'a ä 1 [ [ ] ] ^ - -- && ~~ [:^alpha:] (?x) (?i) (?-u) ( ) # \\ \\W \\p{ L } {2} *';
  const sources = fc.array(fc.constantFrom(' ', ...tokens.split(' ')), { maxLength: 9 });
  let validCount = 0;
  const check = (parts: string[]) => {
    try {
      if (search(parts.join(''), 'aä 1') !== undefined) validCount++;
    } catch (error) {
      ok(error instanceof JsonError, `${error}`);
    }
  };
  await fc.assert(fc.property(sources, check), { numRuns: 2_000 });
  ok(validCount > 300);
});

test('an expression that makes others backtrack takes linear time', () => {
  equal(search('^(a+)+$', `${'a'.repeat(20_000)}!`), false);
  equal(search('(a*)*(|a)*b', 'a'.repeat(20_000)), false);
});

test('large expressions are refused', () => {
  throws(() => search('((a{100}){100}){100}', 'a'), /more than 10000 parts/);
  throws(() => search('(){999999999999}', 'a'), /more than 10000 parts/);
  throws(() => search('('.repeat(1_000), 'a'), /nested groups/);
  for (const source of ['['.repeat(1_000), `[a${'&&a'.repeat(1_000)}]`, `a${'*'.repeat(1_000)}`]) {
    throws(() => search(source, 'a'), /64 nested groups, classes or repetitions/);
  }
  throws(() => search(`[${'\\w'.repeat(51)}]`, 'a'), /too many different Unicode classes/);
});
