// How FT.ALTER extends the words of a definition.

import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { SCHEMA_RELEASE, SEARCH_RELEASE } from '../../base/release.ts';
import {
  addFields,
  findReleaseOfDefinition,
  parseRecordedDefinition,
  splitDefinition,
} from './definition.ts';

const VECTOR = 'VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2';

function alter(schema: string, added: string): string[] {
  return addFields(`docs SCHEMA ${schema}`.split(' '), added.split(' '));
}

function findRelease(words: readonly string[]): number {
  return findReleaseOfDefinition(parseRecordedDefinition(words));
}

test('an added field never changes the field before it', () => {
  const names = 'plain weight SORTABLE nostem Separator PHONETIC indexmissing AS SCHEMA ADD TAG';
  for (const type of ['TEXT', 'TEXT WEIGHT 2', 'TAG SORTABLE', 'NUMERIC', VECTOR]) {
    for (const name of names.split(' ')) {
      const { fields } = splitDefinition(alter(`first ${type}`, `${name} TAG last TEXT`));
      const texts = fields.map((field) => field.join(' '));
      deepEqual(texts, [`first ${type}`, `${name} TAG`, 'last TEXT']);
    }
  }
});

test('options without a field are refused', () => {
  for (const added of ['NOSTEM SORTABLE', 'WEIGHT 2', 'SORTABLE title TAG', 'SCHEMA ADD']) {
    throws(() => alter('first TEXT', added), /Invalid field type/, added);
  }
});

test('only a name that the field before it would take needs a separator', () => {
  const plain = alter('size NUMERIC', 'weight NUMERIC');
  equal(plain.join(' '), 'docs SCHEMA size NUMERIC weight NUMERIC');
  equal(findRelease(plain), SEARCH_RELEASE);
  const separated = addFields(alter('title TEXT', 'weight NUMERIC'), ['color', 'TAG']);
  equal(separated.join(' '), 'docs SCHEMA title TEXT SCHEMA ADD weight NUMERIC color TAG');
  equal(findRelease(separated), SCHEMA_RELEASE);
});

test('a record of release 0.6.0 keeps its meaning, even if FT.ALTER has appended options', () => {
  const words = 'docs PREFIX 2 SCHEMA ADD SCHEMA ADD TEXT NOSTEM SORTABLE SCHEMA TAG'.split(' ');
  const { fields, prefixes } = parseRecordedDefinition(words);
  deepEqual(prefixes, ['SCHEMA', 'ADD']);
  deepEqual(
    fields.map(({ flags, name }) => [name, ...flags]),
    [['ADD', 'NOSTEM', 'SORTABLE'], ['SCHEMA']],
  );
  equal(findRelease(words), SEARCH_RELEASE);
});
