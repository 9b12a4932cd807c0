// What an import does with the search commands in a log.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { isMovable } from '../../entries/moved-index.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { AofReplay } from './aof-replay.ts';

const CREATE = 'FT._CREATEIFNX docs SCHEMA title TEXT';

/** Returns a line for each index, and the lines of the omissions. */
function replay(...lines: string[]): string[] {
  const content = new SourceContent();
  try {
    const log = new AofReplay(content);
    for (const line of lines) log.push(line.split(' ').map((word) => Buffer.from(word)));
    const indexes = content.indexes.list().map((index) => {
      if (!isMovable(index)) return `${index.name}: ${index.obstacle}`;
      return `${index.words.join(' ')} (${index.aliases})`;
    });
    return [...indexes, ...content.omissions.lines()];
  } finally {
    content.keys.close();
  }
}

test('the log yields the last definition of each index', () => {
  const alter = '_FT._ALTERIFNX shop SKIPINITIALSCAN SCHEMA ADD weight NUMERIC';
  deepEqual(replay(CREATE, 'FT._ALIASADDIFNX shop docs', 'SELECT 3', alter), [
    'docs SCHEMA title TEXT SCHEMA ADD weight NUMERIC (shop)',
  ]);
  const aliases = ['FT.ALIASADD a docs', 'FT.ALIASADD b docs', 'FT.ALIASUPDATE a next'];
  deepEqual(replay(CREATE, 'FT.CREATE next SKIPINITIALSCAN SCHEMA a TAG', ...aliases), [
    'docs SCHEMA title TEXT (b)',
    'next SCHEMA a TAG (a)',
  ]);
  deepEqual(replay(CREATE, 'FT.ALIASADD a docs', 'FT._ALIASDELIFX a'), [
    'docs SCHEMA title TEXT ()',
  ]);
});

test('the commands that each shard of a cluster repeats count once', () => {
  const alter = '_FT._ALTERIFNX docs SCHEMA ADD weight NUMERIC';
  const alias = '_FT._ALIASADDIFNX shop docs';
  const expected = ['docs SCHEMA title TEXT SCHEMA ADD weight NUMERIC (shop)'];
  deepEqual(replay(CREATE, CREATE, alter, alter, alias, alias), expected);
  deepEqual(replay(CREATE, alter, alias, CREATE), expected);
  deepEqual(replay(CREATE, 'FT._CREATEIFNX docs SCHEMA color TAG'), ['docs SCHEMA color TAG ()']);
});

test('the removal of a definition leaves nothing to copy', () => {
  const drops = ['FT._DROPINDEXIFX docs _FORCEKEEPDOCS', 'FT.DROP docs KEEPDOCS'];
  for (const line of [...drops, 'FLUSHDB', 'FLUSHALL']) deepEqual(replay(CREATE, line), [], line);
});

test('a definition that cannot be copied is named with the reason', () => {
  deepEqual(replay(CREATE, 'FT.ALTER docs SCHEMA ADD name TEXT PHONETIC dm:en'), [
    'docs: Kvorum does not support PHONETIC matching. Leave it out.',
  ]);
  for (const line of ['FT._ALTERIFNX docs SCHEMA ADD size NUMERIC', 'FT.ALIASADD latest docs']) {
    deepEqual(replay(line), [
      'docs: the source has changed it, but its definition could not be read',
    ]);
  }
});

test('a search command that changes keys is an omission', () => {
  for (const line of ['FT.DROPINDEX docs dd', 'FT.DROP docs', 'FT.SUGADD words word 1']) {
    deepEqual(replay(line), [`search command: 1 (${line.split(' ')[0]})`]);
  }
});
