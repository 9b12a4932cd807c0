// The language of APPLY and FILTER: its results, its errors, and its parser under random input.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { aggregate } from '../../../../test/support/search/aggregate-fixture.ts';
import { SearchFixture, toHash } from '../../../../test/support/search-fixture.ts';
import { SearchError } from '../option-reader.ts';
import { toCalendarTime } from './calendar.ts';
import { NESTING_MAX, TOKENS_MAX } from './expression-parser.ts';
import { FUNCTIONS } from './functions.ts';
import type { Printed } from './row-printer.ts';
import { formatTime, parseTime } from './time-formats.ts';

const fixture = new SearchFixture('SCHEMA n NUMERIC s TAG none TAG a.b TAG at NUMERIC', {
  // The time is Thursday, 29 February 2024, 13:05:09.
  only: toHash({ n: 6, s: 'Hello, World', 'a.b': 'dot', at: 1_709_211_909 }),
});

function evaluate(expression: string | Buffer): Printed | undefined {
  return aggregate(fixture, '* APPLY', Buffer.from(expression), 'AS result')[0]?.result;
}

function expectResults(results: Readonly<Record<string, Printed>>): void {
  for (const [expression, result] of Object.entries(results)) {
    deepEqual(evaluate(expression), result, expression);
  }
}

test('operators bind and convert as in Redis', () => {
  expectResults({
    '1 + 2 * 3 - 4 / 8': '6.5',
    '@n-1 -1': '4',
    '2 ^ 3 ^ 2': '512',
    '2 * 3 ^ 2': '18',
    '-2 ^ 2': '4',
    '7.5 % 2 + -@n': '-4.5',
    '"3" + 1e2': '103',
    '1 || 0 && 0': '1',
    '!@n == 5': '1',
    '!0 && 0': '0',
    '0 && @none': '0',
    '@n || @none': '1',
    '"10" < 9': '0',
    '"10" < "9"': '1',
    '@s == 1': '0',
    '@s != 1': '1',
    'NULL < -inf': '1',
    'NULL == NULL': '1',
    '!""': '1',
    "'it\\'s \\n'": "it's \\n",
    '@a\\.b': 'dot',
    NULL: null,
  });
});

test('numbers have 12 digits, unless they are integers of 64 bits', () => {
  expectResults({
    '1 / 3': '0.333333333333',
    '-1 - 3.14': '-4.14',
    '0 * -1': '0',
    '637387878524969984 * 10': '6373878785249699840',
    '2 ^ 63': '9.22337203685e+18',
    '1234567890123.5': '1.23456789012e+12',
    '999999999999.75': '1e+12',
    '1234567890.125': '1234567890.12',
    '1234567890.375': '1234567890.38',
    '0.0001': '0.0001',
    '0.00001234': '1.234e-05',
    '1 / 0': 'inf',
    'log(0)': '-inf',
    'sqrt(-1)': 'nan',
  });
});

test('the functions on numbers, strings and locations', () => {
  expectResults({
    'abs(-2) + ceil(1.1) + floor(-1.1) + log2(8) + SQRT(16) + log(exp(1))': '10',
    'abs(@s)': 'nan',
    'upper(@s)': 'HELLO, WORLD',
    'lower("@AZ[É")': '@az[\xc3\x89',
    'upper(3.14)': null,
    'strlen("é")': '2',
    'startswith(@s, "Hell") + 2 * startswith(@s, "World")': '1',
    'contains("aaaa", "aa")': '3',
    'contains("ab", "")': '3',
    'substr(@s, 7, 3)': 'Wor',
    'substr(@s, -5, -1)': 'Worl',
    'substr(@s, 50, 3)': '',
    'format("%s%% of %s: %s", 1.5, @s, NULL)': '1.5% of Hello, World: (null)',
    'split(@s)': ['Hello', 'World'],
    'split("[a];;[b] c", "; ", "[]")': ['a', 'b', 'c'],
    'to_number("1e3")': '1000',
    'strlen(to_str(1.50))': '3',
    'exists(@none) + 2 * exists(@n)': '2',
    'case(exists(@none), @none, "other")': 'other',
    'case(@n > 5, "many", @none)': 'many',
    'geodistance("13.361389,38.115556", "15.087269,37.502669")': '166274.26',
    'geodistance(13.361389, 38.115556, "15.087269 37.502669")': '166274.26',
    'geodistance("13.361389,38.115556", 15.087269, 37.502669)': '166274.26',
    'geodistance(@s, 1, 2)': 'nan',
    'geodistance(1, 2, 3)': 'nan',
  });
});

test('the functions of time', () => {
  expectResults({
    'timefmt(@at)': '2024-02-29T13:05:09Z',
    'timefmt(minute(@at))': '2024-02-29T13:05:00Z',
    'timefmt(hour(@at))': '2024-02-29T13:00:00Z',
    'timefmt(day(@at))': '2024-02-29T00:00:00Z',
    'timefmt(month(@at))': '2024-02-01T00:00:00Z',
    'format("%s %s %s", dayofweek(@at), dayofmonth(@at), dayofyear(@at))': '4 29 59',
    'format("%s %s", monthofyear(@at), year(@at))': '1 2024',
    'timefmt(@at, "%c|%A %^B|%D|%r|%j %U %W %-m %l %%%Q")':
      'Thu Feb 29 13:05:09 2024|Thursday FEBRUARY|02/29/24|01:05:09 PM|060 08 09 2  1 %%Q',
    'timefmt(1609459200, "%G-W%V-%u")': '2020-W53-5',
    'timefmt(-1)': '1969-12-31T23:59:59Z',
    'timefmt(@s)': null,
    'timefmt(inf)': null,
    'year(-1)': null,
    'parsetime("20240229130509", "%Y%m%d%H%M%S")': '1709211909',
    'parsetime("thursday,  29 FEB 24 1:05:09 pm +0100", "%a, %e %B %y %r %z")': '1709211909',
    'parsetime("2024 060", "%Y %j")': '1709164800',
    'parsetime("2024-13-01", "%F")': null,
    'parsetime("2024/01/01", "%F")': null,
  });
});

test('the calendar agrees with that of JavaScript, and parsing reverses formatting', async () => {
  const yearOf = (year: number) => Date.UTC(year) / 1_000;
  await fc.assert(
    fc.property(fc.integer({ min: yearOf(1000), max: yearOf(9999) }), (seconds) => {
      const time = toCalendarTime(seconds);
      const date = new Date(seconds * 1_000);
      ok(time !== undefined);
      equal(formatTime(time, '%FT%T.000Z'), date.toISOString());
      equal(formatTime(time, '%a, %d %b %Y %T %Z'), date.toUTCString());
      for (const pattern of ['%c', '%Y%j %r']) {
        equal(parseTime(formatTime(time, pattern), pattern), seconds);
      }
    }),
    { numRuns: 500 },
  );
});

test('a bad expression gets an error that names its cause', () => {
  const refusals = {
    '': /^Syntax error at offset 0 near ''/,
    '1 + * 2': /^Syntax error at offset 4 near '\*'/,
    '(1': /^Syntax error at offset 2/,
    '1 2': /^Syntax error at offset 2 near '2'/,
    '"open': /^Syntax error at offset 0/,
    '@n = 1': /^Syntax error at offset 3 near '='/,
    '@': /^Syntax error/,
    'abs(1,)': /^Syntax error/,
    price: /^Unknown symbol 'price'/,
    'constructor(1)': /^Unknown function name 'constructor'/,
    'matched_terms()': /not support the function matched_terms/,
    'abs(1, 2)': /^Function 'abs' expects 1 arguments, but got 2/,
    'split()': /^Function 'split' expects between 1 and 3 arguments, but got 0/,
    '@other': /^Property `other` not loaded nor in pipeline/,
    '@none + 1': /consider using EXISTS if applicable for none$/,
    '@s + 1': /^Could not convert value to a number/,
    '@s < 1': /^Error converting string 'Hello, World' to number/,
    'strlen(1)': /argument 0 in function 'strlen'/,
    'substr(@s, "1", 2)': /argument 1 in function 'substr'/,
    'to_number(@s)': /^to_number: cannot convert string 'Hello, World'/,
    'format("%")': /^Bad format string!/,
    'format("%s")': /^Not enough arguments for format/,
    'format("%d", 1)': /^Unknown format specifier passed/,
    ['('.repeat(100_000)]: new RegExp(`may nest ${NESTING_MAX} levels`),
    ['2^'.repeat(1_000)]: /may nest/,
    ['1+'.repeat(TOKENS_MAX)]: new RegExp(`may have ${TOKENS_MAX} tokens`),
  };
  for (const [expression, message] of Object.entries(refusals)) {
    throws(() => evaluate(expression), { message }, expression.slice(0, 50));
  }
  equal(evaluate(`${'1+'.repeat(TOKENS_MAX / 2 - 1)}1`), `${TOKENS_MAX / 2}`);
  const doublings = 'APPLY `format("%s%s", @s, @s)` AS s '.repeat(40);
  throws(() => aggregate(fixture, '*', doublings), /too costly for one row/);
});

test('a random expression has a result, or is refused', async () => {
  const atom = fc.constantFrom(
    ...'@n @s @none @at NULL inf -1 0 2.5 1e308 "" "1,2" "%s%" "%F%" "%Y%c%-"'.split(' '),
  );
  const operator = fc.constantFrom(...'+ - * / % ^ == != < <= > >= && ||'.split(' '));
  const { tree } = fc.letrec<{ tree: string }>((tie) => ({
    tree: fc.oneof(
      { maxDepth: 3 },
      atom,
      fc.tuple(tie('tree'), operator, tie('tree')).map((parts) => `!(${parts.join('')})`),
      fc
        .tuple(
          fc.constantFrom(...FUNCTIONS),
          fc.array(tie('tree'), { minLength: 4, maxLength: 4 }),
          fc.nat(2),
        )
        .map(([[name, { arity }], operands, more]) => {
          return `${name}(${operands.slice(0, Math.min(arity[0] + more, arity[1]))})`;
        }),
    ),
  }));
  const samples = ['case(@n>=1 && !exists(@none), format("%s\\"", @a\\.b), -2^.5e1)'];
  const outcomes = { results: 0, refusals: 0 };
  await fc.assert(
    fc.property(fc.oneof(tree, mutants(samples.map((text) => Buffer.from(text)))), (expression) => {
      try {
        evaluate(expression);
        outcomes.results += 1;
      } catch (error) {
        if (!(error instanceof SearchError)) throw error;
        outcomes.refusals += 1;
      }
    }),
    { numRuns: 2_000 },
  );
  ok(outcomes.results > 250 && outcomes.refusals > 250, JSON.stringify(outcomes));
});

test('a function counts its work on long arguments before it does that work', () => {
  const call = (expression: string, text: string) => {
    const texts = new SearchFixture('SCHEMA n NUMERIC', { only: toHash({ text }) });
    return aggregate(texts, '* LOAD 1 text APPLY', Buffer.from(expression), 'AS result')[0]?.result;
  };
  const part = `${'a'.repeat(100)}b`;
  equal(call(`contains(@text, "${part}")`, `a${part}${part.slice(1)}${part}`), '2');
  equal(call(`contains(@text, "ab${'a'.repeat(20_000)}")`, 'a'.repeat(200_000)), '0');
  const costly = {
    [`contains(@text, "${'a'.repeat(100)}b${'a'.repeat(20_000)}")`]: 'a'.repeat(200_000),
    'format(@text)': '%%'.repeat(600_000),
    'split("a", @text)': 'x'.repeat(3_000_000),
    'timefmt(0, @text)': '%c'.repeat(30_000),
    'parsetime("", @text)': '%c'.repeat(30_000),
  };
  for (const [expression, text] of Object.entries(costly)) {
    throws(() => call(expression, text), /too costly for one row/, expression.slice(0, 20));
  }
});
