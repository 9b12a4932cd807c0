import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  bytesOfText,
  detectLineEnding,
  formatHexDump,
  indentedJson,
  locateSyntaxError,
  patternOfDeletion,
  patternOfSearch,
  textOfBytes,
  visiblePieces,
} from './value-text.ts';

test('JSON gets a line for each value, as JSON.stringify() would write it', async () => {
  await fc.assert(
    fc.property(fc.json({ maxDepth: 4 }), fc.constantFrom(undefined, 1, '\t'), (text, space) => {
      const value = JSON.parse(text);
      const spaced = JSON.stringify(value, undefined, space);
      equal(indentedJson(spaced), JSON.stringify(value, undefined, 2));
    }),
  );
});

test('JSON numbers keep their digits, and fields keep their order', () => {
  const text = '{"id":12345678901234567890,"price":1.10,"2":1e400,"1":-0}';
  equal(indentedJson(text)?.replaceAll(/\s/g, ''), text);
  equal(indentedJson('{"a":1,}'), undefined);
});

test('deeply nested JSON stays small', () => {
  const text = `${'['.repeat(5_000)}1${']'.repeat(5_000)}`;
  equal(indentedJson(text)?.replaceAll(/\s/g, ''), text);
  equal((indentedJson(text) ?? '').length < 1_000_000, true);
});

test('line endings are detected, unless they are mixed', () => {
  equal(detectLineEnding('one line'), '\n');
  equal(detectLineEnding('a\r\nb\r\n'), '\r\n');
  equal(detectLineEnding('a\rb'), '\r');
  equal(detectLineEnding('a\r\nb\n'), undefined);
});

test('a truncated text may end inside a character', () => {
  const cut = bytesOfText('größer').subarray(0, 3);
  equal(textOfBytes(cut), undefined);
  equal(textOfBytes(cut, true), 'gr');
  equal(textOfBytes(Uint8Array.of(0xff), true), undefined);
});

test('bytes that are not shown are counted', () => {
  equal(formatHexDump(Uint8Array.of(0, 65)), `000000  00 41${' '.repeat(44)}·A`);
  equal(formatHexDump(new Uint8Array(65_537)).split('\n').at(-1), '… and 1 more bytes');
});

test('invisible characters are shown as escapes', () => {
  deepEqual(visiblePieces('a\r\nb\u202ec'), [
    { text: 'a', isEscape: false },
    { text: '\\r\\n', isEscape: true },
    { text: 'b', isEscape: false },
    { text: '\\u202e', isEscape: true },
    { text: 'c', isEscape: false },
  ]);
  deepEqual(visiblePieces('مفتاح 👩‍👧'), [{ text: 'مفتاح 👩‍👧', isEscape: false }]);
});

test('a syntax error is found by its line and column, even if they are out of range', () => {
  const locate = (message: string) => locateSyntaxError('[\n  1,\n  tru\n]', message);
  deepEqual(locate('at line 2 column 4'), { line: 2, offset: 5, excerpt: '1,' });
  deepEqual(locate('at line 4 column 0'), { line: 3, offset: 12, excerpt: 'tru' });
  deepEqual(locate('(line 1 column 99)'), { line: 1, offset: 1, excerpt: '[' });
  equal(locate('the key has another type'), undefined);
});

test('a bulk delete takes a searched text as a prefix, and a pattern as it is', () => {
  deepEqual(['user:', '*:old', ''].map(patternOfDeletion), ['user:*', '*:old', '']);
});

test('a search takes a text that ends in a colon as a prefix, unless it begins with one', () => {
  const patterns = ['user:', 'user', ':cart:', 'user:?'].map(patternOfSearch);
  deepEqual(patterns, ['user:*', '*user*', '*:cart:*', 'user:?']);
});
