import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { Problem } from '../problem.ts';
import { type BodyForm, checkBody, STEP_BYTES, parseCommands as scan } from './command-json.ts';

const isBadRequest = (thrown: unknown) =>
  thrown instanceof Problem && thrown.code === 'BAD_REQUEST';
const texts = (command: readonly Buffer[]) => command.map(String);

function read(body: Buffer, form: BodyForm, wordsMax = 1_000_000) {
  Array.from(checkBody(body, form, wordsMax));
  return [...scan(body, form)].filter((step) => step !== undefined);
}
const parseCommand = (body: Buffer) => read(body, 'command')[0] ?? [];
const parseCommandList = (body: Buffer) => read(body, 'list');

test('a command in a JSON array keeps every digit and every character', () => {
  const body = '["SET", "grüße", 12345678901234567890, 1.50, -3, true, "\\u0000\\ud83d\\ude00"]';
  const command = texts(parseCommand(Buffer.from(body)));
  deepEqual(command, [
    ...['SET', 'grüße', '12345678901234567890', '1.50', '-3', 'true', '\u0000😀'],
  ]);
  deepEqual(parseCommandList(Buffer.from('[["PING"],["GET","a"]]')).map(texts), [
    ['PING'],
    ['GET', 'a'],
  ]);
  deepEqual(parseCommandList(Buffer.from('[]')), []);
  deepEqual(texts(parseCommand(Buffer.from('\ufeff [60.0,\r\n1e3] '))), ['60', '1000']);
  equal(String(parseCommand(Buffer.from(`[0.10, "${'x'.repeat(2 ** 21)}"]`))[0]), '0.10');
});

test('JSON that is not a command is rejected', () => {
  for (const body of ['', '{}', '[]', '"PING"', '["SET", null]', '["SET", ["a"]]', '["GET"', '1']) {
    throws(() => parseCommand(Buffer.from(body)), isBadRequest, body);
  }
  for (const body of ['["PING"]', '[[]]', '{"0":["PING"]}', 'null']) {
    throws(() => parseCommandList(Buffer.from(body)), isBadRequest, body);
  }
  for (const body of [
    '["a",]',
    '["a"] x',
    '["\\x"]',
    '["\\u12"]',
    '["a\nb"]',
    '[01]',
    '["\xe9"]',
  ]) {
    throws(() => parseCommand(Buffer.from(body, 'latin1')), isBadRequest, body);
  }
});

test('nesting and too many words are rejected early, however long the body is', () => {
  for (const start of ['[', '{"a":']) {
    const check = checkBody(Buffer.from(start.repeat(1_000_000)), 'list', 10);
    throws(() => check.next(), isBadRequest);
  }
  equal(read(Buffer.from('[1,2,3]'), 'command', 3).length, 1);
  const check = checkBody(Buffer.from(`[${'1,'.repeat(1_000_000)}1]`), 'command', 3);
  throws(() => check.next(), /a command has more than 3 words/);
});

test('every kind of long body offers pauses in proportion to its length', () => {
  const count = 100_000;
  for (const body of [
    `[${'["a"],'.repeat(count)}[1]]`,
    `[[${'"",'.repeat(count)}1]]`,
    `[["${'é'.repeat(count)}"]]`,
    `[["${'\\udc00'.repeat(count)}"]]`,
    `[${' '.repeat(count)}]`,
  ].map((each) => Buffer.from(each))) {
    const pauses = [...checkBody(body, 'list', 2 * count)].length;
    ok(pauses >= body.length / (2 * STEP_BYTES), `${pauses} in ${body.subarray(0, 12)}`);
  }
});

test('a character that spans a pause is read intact', () => {
  for (const tail of ['😀é', '\\ud83d\\ude00\\ud83d\\ude00', '\\\\ud83d\\udc00', '\\"\\\\']) {
    for (let length = STEP_BYTES - 26; length <= STEP_BYTES; length++) {
      const body = `["${'x'.repeat(length)}${tail}"]`;
      deepEqual(parseCommand(Buffer.from(body)), [Buffer.from(JSON.parse(body)[0])]);
    }
  }
});

test('arbitrary bytes are parsed as by JSON.parse(), or rejected as a bad request', async () => {
  const samples = ['[["SET","a\\n\\u00e9","b","EX",60]]', '[["GET","a"], ["SET",true,1.5e3]]'];
  const isCommand = (value: unknown) => {
    const isFlat = Array.isArray(value) && value.every((word) => typeof word !== 'object');
    return isFlat && value.length > 0;
  };
  const expectedOf = (body: Buffer): unknown[][] | undefined => {
    try {
      const all = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(body));
      return Array.isArray(all) && all.every(isCommand) ? all : undefined;
    } catch {
      return undefined;
    }
  };
  await fc.assert(
    fc.property(mutants(samples.map((each) => Buffer.from(each))), (body) => {
      const expected = expectedOf(body);
      if (expected === undefined) return throws(() => parseCommandList(body), isBadRequest);
      const found = parseCommandList(body).map((command, index) => {
        return texts(command).map((word, at) => {
          return typeof expected[index]?.[at] === 'string' ? word : JSON.parse(word);
        });
      });
      equal(JSON.stringify(found), JSON.stringify(expected));
    }),
  );
});
