import { deepEqual, equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { drainSource, entry } from '../../../../test/support/storage/test-table.ts';
import { EntrySpan } from '../entry-span.ts';
import { EntryMerge, type MergeSource } from './entry-merge.ts';

/** `a3 b4` are entries by key and sequence. `~` delays an entry or the end. */
function source(drawing: string): MergeSource {
  const words = drawing.split(' ');
  const span = new EntrySpan();
  return {
    entry: span,
    next() {
      const word = words.shift() ?? '';
      const [text, key, sequence] = /([a-z]+)(\d+)/.exec(word) ?? [];
      if (text !== undefined) span.of(entry(`\0\0\0${key}`, text, Number(sequence)));
      return word.startsWith('~') ? Promise.resolve(text !== undefined) : text !== undefined;
    },
  };
}

async function draw(merge: EntryMerge): Promise<string> {
  return (await drainSource(merge)).map(({ value }) => value.toString()).join(' ');
}

const CASES: readonly (readonly [readonly string[], string])[] = [
  [[], ''],
  [[''], ''],
  [['a1 b1 c1'], 'a1 b1 c1'],
  [['a1 c1', 'b1 d1'], 'a1 b1 c1 d1'],
  [['a1 b1', 'a2 b0'], 'a2 b1'],
  [['a1 b1 c1', '~b2 c0 ~d1 ~', ''], 'a1 b2 c1 d1'],
  [['a1', 'a3', 'a2'], 'a3'],
  [['aaaaaaaaa1 aaaaaaaab1', 'aaaaaaaa1 aaaaaaaab2'], 'aaaaaaaa1 aaaaaaaaa1 aaaaaaaab2'],
  [['~a9 ~', '~a1 ~b1', '~a5 ~c1 ~'], 'a9 b1 c1'],
];

for (const [sources, merged] of CASES) {
  test(`[${sources.join('], [')}] gives [${merged}]`, async () => {
    equal(await draw(new EntryMerge(sources.map(source))), merged);
  });
}

test('a mask hides older entries, and its own entries are not returned', async () => {
  const merge = new EntryMerge([source('a1 b1 c5 e1')], [source('a2 ~c2 d2 e2 f2')]);
  equal(await draw(merge), 'b1 c5');
});

test('after the first entry, sources in memory are merged synchronously', async () => {
  const merge = new EntryMerge([source('a1 b1 c1'), source('a2 c2')]);
  deepEqual(
    [await merge.next(), merge.next(), merge.next(), merge.next()],
    [true, true, true, false],
  );
  equal(merge.replaced, 2);
});

test('an error in a source fails the merge', async () => {
  const failing = { entry: new EntrySpan(), next: () => Promise.reject(new Error('unreadable')) };
  await rejects(drainSource(new EntryMerge([source('a1'), failing])), /unreadable/);
});
