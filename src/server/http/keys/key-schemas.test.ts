import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { LiveValue } from '../../../dynamo/protocol/request.ts';
import { multipartOf, randomBoundary, siblingsJson } from './key-schemas.ts';

function live(value: Buffer, expiresAt: number): LiveValue {
  const dot = { actor: 1, counter: 1 } as LiveValue['dot'];
  return { value, expiresAt, dot, time: 1 };
}

test('the JSON gives the encoding and the expiry time of each sibling', () => {
  const values = [live(Buffer.from('é'), 0), live(Buffer.from([255, 0]), 7)];
  deepEqual(JSON.parse([...siblingsJson(values, 'AQ')].join('')), {
    context: 'AQ',
    siblings: [
      { value: 'é', encoding: 'utf8', expiresAt: null },
      { value: '/wA=', encoding: 'base64', expiresAt: 7 },
    ],
  });
});

test('each part of a multipart body holds the exact bytes of one value', () => {
  const values = [live(Buffer.from([0, 255]), 0), live(Buffer.from('--kvorum-sibling\r\n'), 5)];
  const boundary = randomBoundary();
  equal(
    values.some(({ value }) => value.includes(boundary)),
    false,
  );
  const head = 'Content-Type: application/octet-stream\r\n';
  equal(
    Buffer.concat(
      Array.from(multipartOf(values, boundary), (piece) => Buffer.from(piece)),
    ).toString('latin1'),
    `--${boundary}\r\n${head}\r\n\x00\xff\r\n` +
      `--${boundary}\r\n${head}X-Kvorum-Expires: 5\r\n\r\n--kvorum-sibling\r\n\r\n` +
      `--${boundary}--\r\n`,
  );
});
