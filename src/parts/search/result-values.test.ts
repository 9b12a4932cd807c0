// The values that a result takes from the index are those of its document.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SearchFixture, toHash } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';
import type { Source } from './source.ts';

const FIELDS = [
  'NUMERIC',
  'NUMERIC SORTABLE NOINDEX',
  'GEO',
  'TAG',
  'TAG SORTABLE',
  'TAG CASESENSITIVE SORTABLE',
  'TAG INDEXEMPTY INDEXMISSING',
  'TEXT',
  'TEXT INDEXMISSING',
  'TEXT SORTABLE',
  'TEXT SORTABLE UNF',
];
const NUMBERS = ['0', '-0.0', '7', '7.0', '1.50', '1e21', '1e-7', '9007199254740993', '0.1'];
const LONG_TEXTS = [127, 128, 129, 4_095, 4_096, 4_097].map((length) => 'x'.repeat(length));
const TEXTS = ['', ' ', 'red', 'Red', ' red, Blue ', 'the', 'Größe', ...LONG_TEXTS];
const LOCATIONS = ['13.40,52.5', '13.4,52.5', '0,0'];

/** Generates the field of a hash or the JSON text of a value, or undefined for none. */
function generateValue(field: string, type: Source['type']): fc.Arbitrary<string | undefined> {
  const isNumeric = field.startsWith('NUMERIC');
  const text = fc.constantFrom(...(isNumeric ? NUMBERS : field === 'GEO' ? LOCATIONS : TEXTS));
  if (type === 'hash') return fc.option(text, { nil: undefined });
  const scalar = isNumeric ? text : text.map((each) => JSON.stringify(each));
  const array = fc.array(scalar, { maxLength: 2 }).map((each) => `[${each}]`);
  return fc.oneof(scalar, scalar, array, fc.constantFrom('null', 'true', undefined));
}

function toSource(type: Source['type'], value: string | undefined): Source {
  if (type === 'hash') return toHash(value === undefined ? { other: 1 } : { value });
  return { type, text: Buffer.from(value === undefined ? '{}' : `{"value":${value}}`) };
}

for (const type of ['hash', 'json'] as const) {
  test(`RETURN has the same values with and without reading a ${type} document`, async () => {
    for (const field of FIELDS) {
      const location = type === 'hash' ? 'value' : '$.value AS value';
      const versions = fc.array(generateValue(field, type), { minLength: 1, maxLength: 3 });
      let unreadCount = 0;
      const check = (
        values: readonly (string | undefined)[],
        dialect: number,
        isSaved: boolean,
      ) => {
        const fixture = new SearchFixture(`ON ${type} SCHEMA ${location} ${field}`);
        for (const value of values) fixture.put('key', toSource(type, value));
        if (isSaved) fixture.reload();
        const request = fixture.parse('*', 'RETURN 4 value value AS again DIALECT', dialect);
        const search = () => finish(fixture.index.search(request, fixture.options));
        const read = search();
        for (const key of read.wantedKeys(1)) finish(read.accept(key, fixture.stored.get(key)));
        deepEqual(fixture.fill(search()).listRows(), read.listRows());
        const page = search();
        const keys = page.wantedKeys(1);
        unreadCount += keys.length - finish(page.acceptAsIndexed(keys)).length;
      };
      await fc.assert(fc.property(versions, fc.constantFrom(2, 3), fc.boolean(), check));
      ok(unreadCount > 0, field);
    }
  });
}
