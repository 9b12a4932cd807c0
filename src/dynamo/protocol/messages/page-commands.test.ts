import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { type PageCommand, readTask, writeTask } from './page-commands.ts';

refuseLargeAllocations(1024 * 1024);

const key = Buffer.from('jobs');
const value = { value: Buffer.from('head'), expiresAt: 7, isCollection: true } as const;
const chunk = { key, token: 2 ** 49, isFirst: true, pages: [[300, Buffer.from('page')]] } as const;
const TASKS: readonly PageCommand['task'][] = [
  { kind: 'sweep', id: 2 ** 52, pages: [1, 70_000] },
  { kind: 'copy', cursor: { key, token: 5, unread: [9, 2] } },
  { kind: 'load', chunk: { ...chunk, isLast: true, value }, time: 1, keepsValue: true },
  {
    kind: 'load',
    chunk: { ...chunk, isLast: false, value: undefined },
    time: 9,
    keepsValue: false,
  },
];

function encode(task: PageCommand['task']): Buffer {
  const w = new ByteWriter();
  writeTask(w, task);
  return w.copy();
}

test('tasks survive their encoding', () => {
  for (const task of TASKS) assert.deepEqual(readTask(new ByteReader(encode(task))), task);
});

test('malformed tasks are rejected with BAD_BYTES', async () => {
  const property = fc.property(mutants(TASKS.map(encode)), (bytes) => {
    readOrExpectedError(() => readTask(new ByteReader(bytes)), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(500));
});
