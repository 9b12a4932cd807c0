import { doesNotMatch, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  asciiLowerCase,
  encodeUtf8,
  escapeControlsInJson,
  escapeControlsInLines,
  printable,
} from './byte-text.ts';

test('only ASCII letters change their case', () => {
  equal(asciiLowerCase(encodeUtf8('VOILÀ')), encodeUtf8('voilÀ'));
});

test('text stays readable, and everything else is escaped', () => {
  equal(printable(Buffer.from('città:1')), 'città:1');
  equal(
    printable(Buffer.from('a\r\n\x1b[2J\u009b\u202e')),
    'a\\x0d\\x0a\\x1b[2J\\xc2\\x9b\\xe2\\x80\\xae',
  );
  equal(printable('\xff\xa0k'), '\\xff\\xa0k');
  equal(escapeControlsInLines('a\tb\n\x1b'), 'a\tb\n\\x1b');
});

test('printable text has no control characters, and is reversible', async () => {
  const piece = fc.oneof(fc.uint8Array(), fc.constantFrom('\\', '\\x41', 'à', '\u009b', '\n'));
  await fc.assert(
    fc.property(fc.array(piece), (pieces) => {
      const bytes = Buffer.concat(pieces.map((each) => Buffer.from(each)));
      const text = printable(bytes);
      doesNotMatch(text, /\p{Cc}/u);
      const unescaped = encodeUtf8(text).replace(/\\(?:\\|x(..))/g, (_, hex) => {
        return hex === undefined ? '\\' : String.fromCharCode(Number.parseInt(hex, 16));
      });
      equal(unescaped, bytes.toString('latin1'));
    }),
  );
});

test('escaped JSON has the same value', () => {
  const text = 'à\x1b\x7f\u009b\u2028\u202e\\';
  const line = escapeControlsInJson(`${JSON.stringify(text)}\n`);
  equal(JSON.parse(line), text);
  equal(line, '"à\\u001b\\u007f\\u009b\\u2028\\u202e\\\\"\n');
});
