import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { hasCode } from '../../base/errors.ts';
import { ReplyError, ReplyParser, type RespValue } from './reply-parser.ts';

function repliesTo(bytes: string | Buffer, chunkBytes = Number.POSITIVE_INFINITY): RespValue[] {
  const replies: RespValue[] = [];
  const parser = new ReplyParser((reply) => replies.push(reply));
  const all = Buffer.from(bytes);
  for (let at = 0; at < all.length; at += chunkBytes) {
    parser.push(all.subarray(at, at + chunkBytes));
  }
  return replies;
}

const CASES: readonly (readonly [bytes: string, value: RespValue])[] = [
  ['+OK\r\n', 'OK'],
  ['-ERR no\r\n', new ReplyError('ERR no')],
  [':-42\r\n', -42],
  [':9223372036854775807\r\n', 9_223_372_036_854_775_807n],
  ['$5\r\na\r\nbc\r\n', Buffer.from('a\r\nbc')],
  ['$0\r\n\r\n', Buffer.from('')],
  ['$-1\r\n', null],
  ['*-1\r\n', null],
  ['*0\r\n', []],
  ['*2\r\n$1\r\na\r\n*1\r\n:1\r\n', [Buffer.from('a'), [1]]],
  ['_\r\n', null],
  ['#t\r\n', true],
  ['#f\r\n', false],
  [',1.5\r\n', 1.5],
  [',-inf\r\n', Number.NEGATIVE_INFINITY],
  ['(123456789012345678901234567890\r\n', 123_456_789_012_345_678_901_234_567_890n],
  ['=7\r\ntxt:abc\r\n', Buffer.from('abc')],
  ['!5\r\nERR x\r\n', new ReplyError('ERR x')],
  ['%1\r\n$1\r\na\r\n:1\r\n', new Map<RespValue, RespValue>([['a', 1]])],
  [
    '%2\r\n$3\r\nné\r\n$1\r\na\r\n$20\r\na-name-of-20-letters\r\n_\r\n',
    new Map<RespValue, RespValue>([
      ['né', Buffer.from('a')],
      ['a-name-of-20-letters', null],
    ]),
  ],
  ['~2\r\n:1\r\n:2\r\n', new Set([1, 2])],
  ['|1\r\n+ttl\r\n:3\r\n+OK\r\n', 'OK'], // A RESP3 attribute annotates the next reply.
];

test('every kind of reply parses, whole and byte by byte', () => {
  for (const [bytes, value] of CASES) {
    deepEqual(repliesTo(bytes), [value], JSON.stringify(bytes));
    deepEqual(repliesTo(bytes, 1), [value], `${JSON.stringify(bytes)} byte by byte`);
  }
});

test('consecutive replies parse in chunks of any size', () => {
  const stream = CASES.map(([bytes]) => bytes).join('');
  const values = CASES.map(([, value]) => value);
  for (const chunkBytes of [1, 2, 3, 7, 16, 1000]) deepEqual(repliesTo(stream, chunkBytes), values);
});

test('a long string parses in small chunks', () => {
  const body = Buffer.alloc(1_000_000, 'x');
  const bytes = Buffer.concat([Buffer.from('$1000000\r\n'), body, Buffer.from('\r\n+OK\r\n')]);
  deepEqual(repliesTo(bytes, 1_000), [body, 'OK']);
});

test('values outlive the chunk that they came in', () => {
  const chunk = Buffer.from('$3\r\nabc\r\n');
  const replies: RespValue[] = [];
  new ReplyParser((reply) => replies.push(reply)).push(chunk);
  chunk.fill(0);
  deepEqual(replies, [Buffer.from('abc')]);
});

test('map keys stay correct when cached names are evicted', () => {
  for (let i = 0; i < 2_000; i++) {
    const name = `n${i % 700}`;
    const [map] = repliesTo(`%1\r\n$${name.length}\r\n${name}\r\n:${i}\r\n`);
    deepEqual(map, new Map([[name, i]]));
  }
});

test('a push is not delivered as a reply', () => {
  const replies: RespValue[] = [];
  const pushes: RespValue[] = [];
  const parser = new ReplyParser(
    (reply) => replies.push(reply),
    (push) => pushes.push(push),
  );
  parser.push(Buffer.from('+A\r\n>2\r\n+message\r\n:1\r\n+B\r\n'));
  deepEqual(replies, ['A', 'B']);
  deepEqual(pushes, [['message', 1]]);
});

test('malformed input fails with BAD_BYTES', () => {
  const deep = '*1\r\n'.repeat(40);
  const bad = [
    'HTTP/1.1 400 Bad Request\r\n',
    '\r\n',
    '+OK\n',
    ':abc\r\n',
    ':\r\n',
    ',1,5\r\n',
    '#x\r\n',
    '$x\r\n',
    '$-2\r\n',
    '$99999999999\r\n',
    '$1\r\nab\r\n',
    '%-1\r\n',
    '=3\r\nabc\r\n',
    '*1\r\n>1\r\n+x\r\n',
    `+${'x'.repeat(70_000)}`,
    deep,
  ];
  for (const bytes of bad) {
    throws(
      () => repliesTo(bytes),
      (error) => hasCode(error, 'BAD_BYTES'),
      JSON.stringify(bytes),
    );
  }
});

test('the word of an error reply is its code', () => {
  equal(new ReplyError('MOVED 1 127.0.0.1:7001').word, 'MOVED');
});

test('replies with repeated receipts parse as they would alone, in any chunks', async () => {
  const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`;
  const reply = fc
    .tuple(fc.nat(99), fc.nat(3), fc.nat(11), fc.integer({ min: 4, max: 6 }))
    .map(([context, node, epoch, count]) => {
      const fields = [
        `${bulk('nodes')}*1\r\n${bulk(`n${node}`)}`,
        `${bulk('fallbacks')}*0\r\n`,
        `${bulk('data-centers')}%1\r\n${bulk('context')}:1\r\n`,
        `${bulk('durability')}${bulk('fsync')}`,
        `${bulk('epoch')}:${epoch}\r\n`,
        `${bulk('token')}:${context}\r\n`,
      ].slice(0, count);
      return `%${count + 1}\r\n${bulk('context')}${bulk(`c${context}`)}${fields.join('')}`;
    });
  const read = (text: string, step = text.length) => {
    const replies: RespValue[] = [];
    const parser = new ReplyParser((each) => replies.push(each));
    for (let at = 0; at < text.length; at += step)
      parser.push(Buffer.from(text.slice(at, at + step)));
    return replies;
  };
  const texts = fc.array(reply, { minLength: 30, maxLength: 60 });
  const check = fc.property(texts, fc.integer({ min: 1, max: 900 }), (each, step) => {
    deepEqual(
      read(each.join(''), step),
      each.flatMap((text) => read(text)),
    );
  });
  await fc.assert(check);
});
