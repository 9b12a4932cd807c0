import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { error, map, OK, type Reply, simple } from '../../../redis/commands/replies/reply.ts';
import { RespWriter } from '../../../redis/commands/replies/resp-writer.ts';
import type { ReplyPart } from '../../resp/connection/http-session.ts';
import { eventPieces } from './event-stream.ts';
import { ReplyEncoder, type ReplyFormat } from './reply-formats.ts';

function piecesOf(format: ReplyFormat, ...parts: readonly ReplyPart[]): Buffer[] {
  const encoder = new ReplyEncoder(format, 'command');
  return parts.flatMap((part) => Array.from(encoder.encode(part), (piece) => Buffer.from(piece)));
}

function encoded(format: ReplyFormat, reply: Reply): Buffer {
  return Buffer.concat(piecesOf(format, { kind: 'reply', reply }));
}

const CASES: readonly [Reply, utf8: string, base64: string][] = [
  [OK, '"OK"', '"OK"'],
  [simple('PONG'), '"PONG"', '"UE9ORw=="'],
  [null, 'null', 'null'],
  [9223372036854775807n, '9223372036854775807', '9223372036854775807'],
  [Buffer.from('"ü"'), '"\\"ü\\""', '"IsO8Ig=="'],
  [
    [Buffer.from([0xff]), 1, [null, 'x'], []],
    '["�",1,[null,"x"],[]]',
    '["/w==",1,[null,"eA=="],[]]',
  ],
  // @upstash/redis decodes every string within an array.
  [[OK, error('ERR\n')], '["OK","ERR\\n"]', '["T0s=","RVJSCg=="]'],
  [map([['a', 1]]), '["a",1]', '["YQ==",1]'],
  [{ kind: 'null-array' }, 'null', 'null'],
  [{ kind: 'boolean', value: true }, '1', '1'],
  [{ kind: 'boolean', value: false }, '0', '0'],
  [{ kind: 'double', text: '3.5' }, '"3.5"', '"My41"'],
  [{ kind: 'big-number', text: '123' }, '"123"', '"MTIz"'],
];

test('replies are encoded as JSON, as JSON with base64 text, and as RESP2', () => {
  for (const [reply, utf8, base64] of CASES) {
    equal(String(encoded('utf8', reply)), `{"result":${utf8}}`);
    equal(String(encoded('base64', reply)), `{"result":${base64}}`);
    const writer = new RespWriter();
    writer.write(reply);
    deepEqual(encoded('resp2', reply), writer.take());
  }
  equal(String(encoded('base64', error('ERR "no"'))), '{"error":"ERR \\"no\\""}');
});

test('a failed item of a long array does not look like a value', () => {
  const parts: ReplyPart[] = [
    { kind: 'array', count: 2 },
    { kind: 'item', reply: 'a', isLast: false },
    { kind: 'item', reply: error('ERR no'), isLast: true },
  ];
  equal(piecesOf('utf8', ...parts).join(''), '{"result":["a",{"error":"ERR no"}]}');
  equal(piecesOf('resp2', ...parts).join(''), '*2\r\n$1\r\na\r\n-ERR no\r\n');
});

test('a large value is encoded in small pieces, and a deep reply without recursion', () => {
  const reply = Buffer.from('\u0001😀é'.repeat(200_000));
  for (const format of ['utf8', 'base64'] as const) {
    const pieces = piecesOf(format, { kind: 'reply', reply });
    ok(pieces.every(({ length }) => length < 300_000));
    equal(JSON.parse(pieces.join('')).result, reply.toString(format));
  }
  let deep: Reply = [];
  for (let depth = 1; depth < 20_000; depth++) deep = [deep];
  equal(String(encoded('utf8', deep)), `{"result":${'['.repeat(20_000)}${']'.repeat(20_000)}}`);
});

test('no line of a message can end its event', () => {
  // Some of these line endings span two pieces.
  const event = [...eventPieces(['message', Buffer.from('a\r\n\rb'.repeat(50_000)), 1])].join('');
  equal(event, `data: message,${'a\ndata: \ndata: b'.repeat(50_000)},1\n\n`);
});
