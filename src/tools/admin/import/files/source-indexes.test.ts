// What an import does with the search commands in a log.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { describeOmittedIndexes } from '../../entries/omitted-indexes.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { AofReplay } from './aof-replay.ts';

function replay(line: string) {
  const content = new SourceContent();
  try {
    new AofReplay(content).push(line.split(' ').map((word) => Buffer.from(word)));
    return { notes: [...content.notes], omissionCount: content.omissions.lines().length };
  } finally {
    content.keys.close();
  }
}

test('a new definition gets a note with its name, and does not stop the import', () => {
  for (const line of [
    'FT.CREATE docs SCHEMA color TAG',
    'FT._CREATEIFNX docs SCHEMA color TAG',
    'FT._ALTERIFNX docs SCHEMA ADD size NUMERIC',
    'FT.ALIASADD latest docs',
  ]) {
    const notes = [describeOmittedIndexes('The source', [Buffer.from('docs')])];
    deepEqual(replay(line), { notes, omissionCount: 0 }, line);
  }
});

test('the removal of a definition leaves nothing to copy', () => {
  for (const line of ['FT._DROPINDEXIFX docs _FORCEKEEPDOCS', 'FT.DROP docs KEEPDOCS']) {
    deepEqual(replay(line), { notes: [], omissionCount: 0 }, line);
  }
});

test('a search command that changes keys is an omission', () => {
  for (const line of ['FT.DROPINDEX docs dd', 'FT.DROP docs', 'FT.SUGADD words word 1']) {
    deepEqual(replay(line), { notes: [], omissionCount: 1 }, line);
  }
});
