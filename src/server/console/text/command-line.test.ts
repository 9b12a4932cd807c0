import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { joinWords, splitWords } from './command-words.ts';
import { formatReply, parseReplies } from './replies.ts';
import { bytesOfText } from './value-text.ts';

const split = (line: string) => splitWords(line)?.map((word) => String.fromCharCode(...word));
const textOfParts = (...parts: string[]) => fc.string({ unit: fc.constantFrom(...parts) });

test('a line is split as redis-cli splits it', () => {
  deepEqual(split(String.raw` set "a b\x00\n\q" 'it\'s \n' k"e y" "" `), [
    ...['set', 'a b\0\nq', "it's \\n", 'ke y', ''],
  ]);
  for (const line of ['get "a', "get 'a", 'get "a"b', 'get "a\\"']) equal(split(line), undefined);
});

test('any words survive quoting, and any line is split or rejected', async () => {
  const word = fc.oneof(fc.uint8Array(), fc.string({ unit: 'binary' }).map(bytesOfText));
  await fc.assert(
    fc.property(fc.array(word), (words) => deepEqual(splitWords(joinWords(words)), words)),
  );
  const lines = textOfParts('"', "'", '\\', ' ', 'x', 'f', '😀');
  await fc.assert(fc.property(lines, (line) => (splitWords(line)?.length ?? 0) <= line.length));
});

test('replies are shown as redis-cli shows them', () => {
  const bytes = bytesOfText('+OK\r\n*3\r\n$2\r\na\n\r\n*2\r\n:9007199254740993\r\n$-1\r\n*0\r\n');
  deepEqual(parseReplies(bytes).map(formatReply), [
    'OK',
    '1) "a\\n"\n2) 1) (integer) 9007199254740993\n   2) (nil)\n3) (empty array)',
  ]);
});

test('malformed replies are rejected with a SyntaxError', async () => {
  const replies = textOfParts('*', '$', ':', '+', '-', '1', '9999999999', '\r\n', '*1\r\n');
  const check = (text: string) => {
    try {
      parseReplies(bytesOfText(text)).map(formatReply);
    } catch (error) {
      ok(error instanceof SyntaxError, String(error));
    }
  };
  await fc.assert(fc.property(replies, check));
});
