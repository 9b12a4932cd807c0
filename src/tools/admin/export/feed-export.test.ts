// Tests when an export saves and confirms its cursor.

import { deepEqual, equal } from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { FeedPart } from '../../client/change-feed.ts';
import { readCursorFile, writeCursorFile } from '../entries/cursor-file.ts';
import { exportFeed } from './feed-export.ts';

const SOURCE = { consumer: 'a', cluster: 'c', keyspace: 'default' };
const ignore = () => undefined;

function nameFile(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-cursor-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return join(directory, 'cursor');
}

test('the next page is requested only after the reader has saved the cursor', async (t) => {
  const cursorFile = nameFile(t);
  async function* parts(): AsyncGenerator<FeedPart> {
    yield { kind: 'cursor', cursor: '1', isCaughtUp: true };
    equal((await readCursorFile(cursorFile))?.cursor, '1');
  }
  // This reader is so slow that the export has to probe it first.
  const write = async ([line]: readonly string[]) => {
    if (line === '') await writeCursorFile(cursorFile, { consumer: 'a', cursor: '1' });
  };
  const header = { ...SOURCE, savedBy: 'reader' } as const;
  await exportFeed({
    header,
    parts: parts(),
    output: { write, sync: ignore },
    cursorFile,
    notify: ignore,
  });
});

test('a cursor is saved after its lines are durable, and removed before a reset', async (t) => {
  const cursorFile = nameFile(t);
  await writeCursorFile(cursorFile, { consumer: 'a', cursor: '0' });
  async function* parts(): AsyncGenerator<FeedPart> {
    yield { kind: 'keys', lines: ['key'] };
    yield { kind: 'cursor', cursor: '1', isCaughtUp: true };
    yield { kind: 'reset', lines: ['reset'] };
  }
  const steps: string[] = [];
  const record = (step: unknown) => {
    steps.push(`${step} at ${JSON.parse(readFileSync(cursorFile, 'utf8')).cursor}`);
  };
  const output = { write: async (lines: unknown) => record(lines), sync: () => record('sync') };
  const header = { ...SOURCE, savedBy: 'export' } as const;
  await exportFeed({ header, parts: parts(), output, cursorFile, notify: ignore });
  deepEqual(steps.slice(1, -1), ['key at 0', 'sync at 0', 'sync at 1', 'reset at undefined']);
});
