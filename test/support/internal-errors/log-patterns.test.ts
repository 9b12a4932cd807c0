// Checks the patterns against the errors that this version of Node.js really throws.

import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { assert } from '../../../src/base/assert.ts';
import { describeInternalError } from './log-patterns.js';

const BUGS = [
  "assert(false, 'there is room')",
  'undefined.field',
  'null.field = 1',
  'const { field } = undefined',
  'Math.missing()',
  'new Math.max()',
  '[...1]',
  'missing',
  'early; let early',
  '1n + 1',
  'BigInt(0.5)',
  'new Array(-1)',
  'new Uint8Array(1).set([1, 2])',
  '[].reduce(Math.max)',
  'new Date(NaN).toISOString()',
  '(function recurse() { recurse(); })()',
  'Buffer.alloc(1).readUInt32LE(0)',
  'Buffer.alloc(1).writeUInt8(256)',
  'Buffer.from(undefined)',
];

test('a bug is recognized from its message alone, also inside another message', () => {
  for (const code of BUGS) {
    throws(
      () => runInNewContext(code, { assert, Buffer }),
      ({ message }: Error) => {
        ok(describeInternalError('n1', 'not repaired', { why: `n2 says: ${message}` }), message);
        return true;
      },
    );
  }
});

test('any stack trace and any crash is an internal error', () => {
  ok(describeInternalError('n1', 'background-work-failed', { why: new Error('odd').stack }));
  ok(describeInternalError('n1', 'crash', { why: 'a rejection with a string' }));
});

test('faults of the machine and the text of scripts are no internal errors', () => {
  equal(describeInternalError('n1', 'log-poisoned', { cause: 'i/o error (EIO)' }), undefined);
  equal(describeInternalError('n1', 'script-says', { text: 'assertion failed!' }), undefined);
});
