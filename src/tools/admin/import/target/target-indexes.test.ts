// What an import does to the indexes of its target, and what it reports, if a reply is lost.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { toBytes } from '../../../../base/byte-text.ts';
import { KvorumError } from '../../../../base/errors.ts';
import type { ClusterRequest } from '../../../client/cluster.ts';
import type { RespValue } from '../../../client/reply-parser.ts';
import { isMovable, type MovedIndex } from '../../entries/moved-index.ts';
import { SourceIndexes } from '../../entries/source-indexes.ts';
import { LoggedCommand } from '../files/logged-command.ts';
import { changeIndexes } from '../files/logged-indexes.ts';
import { ImportTarget } from './import-target.ts';
import { describeOutcome, writeIndexes } from './target-indexes.ts';

/** Its second field needs FT.ALTER, so that the index is written in two steps. */
const WANTED = toIndex('docs SCHEMA title TEXT SCHEMA ADD weight NUMERIC', 'shop');

function toIndex(line: string, ...aliases: string[]): MovedIndex {
  const words = line.split(' ');
  return { name: words[0] as string, words, aliases };
}

/** Has only definitions, and loses the reply to the write with the number `lostWrite`. */
class LossyTarget extends ImportTarget {
  readonly indexes = new SourceIndexes();
  lostWrite = 0;
  writeCount = 0;

  override async open(): Promise<void> {}

  override async send(database: string, { isRead, words }: ClusterRequest): Promise<RespValue> {
    if (words[0] === 'KV.INDEXES') {
      const indexes = this.indexes.list().filter(isMovable);
      return indexes.map((index) => [index.words.map(toBytes), index.aliases.map(toBytes)]);
    }
    if (isRead) throw new KvorumError('BAD_OPTION', 'Unknown index name', '');
    const command = new LoggedCommand(words.map((word) => Buffer.from(String(word))));
    changeIndexes(this.indexes, { command, database });
    this.writeCount += 1;
    if (this.writeCount !== this.lostWrite) return 'OK';
    throw new KvorumError('INDETERMINATE', 'the reply was lost', '');
  }
}

/** Imports WANTED with the loss of each reply in turn, and once without a loss. */
async function checkImports(
  existing: readonly MovedIndex[],
  expected: { readonly aliases: readonly string[]; readonly notes: readonly string[] },
): Promise<void> {
  for (let lostWrite = 1; ; lostWrite++) {
    const target = new LossyTarget({ nodes: [], login: undefined, timeoutMs: 1_000 });
    target.lostWrite = lostWrite;
    for (const index of existing) target.indexes.put('0', index);
    const options = { overwrites: existing.length > 0 };
    const outcomes = await writeIndexes([{ ...WANTED, keyspace: '0' }], target, options);
    const notes = outcomes.flatMap((outcome) => describeOutcome(outcome) ?? []);
    deepEqual(
      { index: target.indexes.find('0', 'docs'), notes },
      { index: { ...WANTED, aliases: expected.aliases, keyspace: '0' }, notes: expected.notes },
      `the reply to write ${lostWrite} is lost`,
    );
    if (target.writeCount < lostWrite) return;
  }
}

test('a new index is completed', async () => {
  await checkImports([], { aliases: ['shop'], notes: [] });
});

test('an index that gets further fields is named', async () => {
  await checkImports([toIndex('docs SCHEMA title TEXT', 'own')], {
    aliases: ['own', 'shop'],
    notes: ['The index docs of keyspace 0 lacked some fields, which are added.'],
  });
});

test('a replaced index keeps its aliases, and each replacement is named', async () => {
  const existing = [toIndex('docs SCHEMA color TAG', 'own'), toIndex('old SCHEMA a TAG', 'shop')];
  await checkImports(existing, {
    aliases: ['own', 'shop'],
    notes: [
      'The index docs of keyspace 0 was different, and is replaced.',
      'The alias shop of keyspace 0 was different, and is replaced.',
    ],
  });
});
