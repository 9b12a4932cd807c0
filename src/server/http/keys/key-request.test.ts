import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { encodeContext } from '../../../dynamo/causality/context.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { DEFAULT_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import { Problem } from '../problem.ts';
import {
  parseKey,
  parseWriteGuard,
  readCondition,
  rejectUnsupportedHeaders,
  tagOf,
} from './key-request.ts';

const VECTOR = [{ actor: actorOf(7, 1), counter: 3 }];
const TEXT = encodeContext(VECTOR, DEFAULT_KEYSPACE.number);
const isBadRequest = (error: unknown) => error instanceof Problem && error.code === 'BAD_REQUEST';

test('the context and condition of a write are parsed from its headers', () => {
  const nothing = { context: undefined, condition: undefined };
  const cases = [
    [{}, nothing],
    [{ 'x-kvorum-context': TEXT }, { context: VECTOR, condition: undefined }],
    [{ 'if-match': `"${TEXT}"` }, { context: VECTOR, condition: 'unchanged', valueCount: 1 }],
    [{ 'if-match': `W/"${TEXT}"` }, { context: VECTOR, condition: 'unchanged', valueCount: 1 }],
    [{ 'if-match': '*' }, { context: undefined, condition: 'present' }],
    [{ 'if-none-match': '*' }, { context: undefined, condition: 'absent' }],
  ] as const;
  for (const [headers, seen] of cases) deepEqual(parseWriteGuard(headers, DEFAULT_KEYSPACE), seen);
});

test('headers that would be ignored are rejected', () => {
  rejectUnsupportedHeaders({
    'x-kvorum-context': TEXT,
    'content-type': 'a/b',
    'x-request-id': '1',
  });
  rejectUnsupportedHeaders({ 'content-encoding': 'Identity' });
  for (const headers of [
    { 'x-kvorum-contxt': TEXT },
    { 'x-kvorum-receipt': '{}' },
    { 'content-range': 'bytes 0-1/2' },
    { 'content-encoding': 'gzip' },
  ]) {
    throws(() => rejectUnsupportedHeaders(headers), isBadRequest);
  }
});

test('contradictory headers and unsupported entity tags are rejected', () => {
  const cases = [
    { 'x-kvorum-context': TEXT, 'if-match': `"${TEXT}"` },
    { 'if-match': '*', 'if-none-match': '*' },
    { 'if-match': TEXT },
    { 'if-match': `"${TEXT}", "${TEXT}"` },
    { 'if-none-match': `"${TEXT}"` },
  ];
  for (const headers of cases)
    throws(() => parseWriteGuard(headers, DEFAULT_KEYSPACE), isBadRequest);
});

test('a truncated, invented or foreign-keyspace context is BAD_CONTEXT', () => {
  const elsewhere = encodeContext(VECTOR, 1 as KeyspaceNumber);
  for (const context of [TEXT.slice(1), 'AAAA', '', elsewhere]) {
    for (const headers of [{ 'x-kvorum-context': context }, { 'if-match': `"${context}"` }]) {
      throws(
        () => parseWriteGuard(headers, DEFAULT_KEYSPACE),
        (error) => hasCode(error, 'BAD_CONTEXT'),
        JSON.stringify(headers),
      );
    }
  }
});

test('read conditions depend only on the entity tag', () => {
  const tag = tagOf(TEXT);
  equal(tag, `"${TEXT}"`);
  const other = '"other"';
  const cases = [
    [{}, undefined],
    [{ 'if-none-match': `${other}, W/${tag}` }, 'known'],
    [{ 'if-none-match': other }, undefined],
    [{ 'if-none-match': '*' }, 'known'],
    [{ 'if-match': other }, 'failed'],
    [{ 'if-match': `${other}, ${tag}` }, undefined],
    [{ 'if-match': '*' }, undefined],
    [{ 'if-match': other, 'if-none-match': tag }, 'failed'],
    [{ 'if-match': tag, 'if-none-match': tag }, 'known'],
  ] as const;
  for (const [headers, outcome] of cases) {
    equal(readCondition(headers, tag), outcome, JSON.stringify(headers));
  }
});

test('keys are UTF-8, or any bytes as base64url', () => {
  deepEqual(parseKey('grün', 'utf8'), Buffer.from('grün'));
  deepEqual(parseKey('__8A', 'base64url'), Buffer.from([255, 255, 0]));
  throws(() => parseKey('a/b+', 'base64url'), isBadRequest);
});
