// Bad definitions, queries and saved chunks are refused with clear errors, and never crash.

import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import { SearchFixture, toBlob, toHash, toWords } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';
import { parseDefinition } from './definition.ts';
import { SearchError } from './option-reader.ts';
import { SearchIndex } from './search-index.ts';

const VECTOR = 'VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE';

function createFixture(): SearchFixture {
  const schema = `SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC at GEO v ${VECTOR}`;
  return new SearchFixture(schema, {
    a: toHash({ t: 'cats chase cats', g: 'x,yy', n: 1, at: '1,2', v: toBlob(1, 2) }),
    b: toHash({ t: 'Dogs', n: 'inf', v: toBlob(0, 0) }),
    c: toHash({ t: '' }),
  });
}

/** Returns whether `run` succeeded. Any error but a SearchError fails the test. */
function isAccepted(run: () => unknown): boolean {
  try {
    run();
    return true;
  } catch (error) {
    if (error instanceof SearchError) return false;
    throw error;
  }
}

function joinPieces(pieces: string, separator: fc.Arbitrary<string>): fc.Arbitrary<string> {
  const piece = fc.tuple(fc.constantFrom(...pieces.split(/\s+/)), separator);
  return fc.array(piece, { maxLength: 9 }).map((parts) => parts.flat().join(''));
}

test('FT.CREATE refuses by name what would change results, and accepts tuning', () => {
  const refusals = {
    'FILTER @a>1 SCHEMA a TAG': /not support FILTER/,
    'TEMPORARY 60 SCHEMA a TAG': /not support TEMPORARY/,
    'SKIPINITIALSCAN SCHEMA a TAG': /not support SKIPINITIALSCAN/,
    'LANGUAGE german SCHEMA a TEXT': /not support LANGUAGE GERMAN/,
    'SCHEMA a GEOSHAPE FLAT': /not support fields of the type GEOSHAPE/,
    'SCHEMA a TEXT PHONETIC dm:en': /not support PHONETIC/,
    'Quick SCHEMA a TAG': /Unknown argument `Quick`/,
    'ON HASH': /No schema found/,
    'SCHEMA a TAG a TEXT': /Duplicate field in schema - a/,
    'SCHEMA a TAG NOSTEM': /Field `NOSTEM` does not have a type/,
    'SCHEMA a TAG SEPARATOR ab': /single character/,
    'ON JSON SCHEMA $.[ TAG': /Invalid JSONPath/,
    'SCHEMA a VECTOR FLAT 4 TYPE FLOAT32 DIM 2': /without specifying DISTANCE_METRIC/,
    'SCHEMA a VECTOR FLAT 2 DIM 99999': /1 to 32768 dimensions/,
    'SCHEMA a VECTOR HNSW 2 TYPE BIT': /Expected one of FLOAT32.*not BIT/,
    [`SCHEMA ${'a'.repeat(70_000)} TAG`]: /limited to 65536 bytes/,
  };
  for (const [words, message] of Object.entries(refusals)) {
    throws(() => parseDefinition(toWords('index', words)), message);
  }
  const tuned = 'NOOFFSETS NOHL language English score 1.0 SCHEMA a TEXT WEIGHT 1.0 WITHSUFFIXTRIE';
  equal(parseDefinition(toWords('index', tuned, 'b', VECTOR)).fields.length, 2);
});

test('FT.SEARCH refuses by name what it lacks, and says where a query is wrong', () => {
  const fixture = createFixture();
  const refusals = [
    ['%%cat%', '', /Syntax error/],
    ['%%%%cat%%%%', '', /Syntax error at offset 3 near %/],
    ['@n:[1 2 3 km]', '', /Expected a GEO field at offset 0 near n/],
    ['@at:[1 2]', '', /Expected a NUMERIC field/],
    ['@at:[1 2 3]', '', /Syntax error at offset 10/],
    ['@at:[(1 2 3 km]', '', /Syntax error/],
    ['@at:[1 2 3 yards]', '', /Invalid GeoFilter unit/],
    ['@at:[181 2 3 km]', '', /Invalid GeoFilter lat\/lon/],
    ['@at:[1 -90.1 3 km]', '', /Invalid GeoFilter lat\/lon/],
    ['@at:[1 2 0 km]', '', /Invalid GeoFilter radius/],
    ['@at:[1 $y 3 km]', 'PARAMS 2 y north', /Invalid numeric value \(north\) for parameter `y`/],
    ['*', 'GEOFILTER at 1 2 3', /GEOFILTER requires 5 arguments/],
    ['*', 'GEOFILTER at 1 north 3 km', /Bad arguments for <lat>/],
    ['*', 'GEOFILTER at 1 2 3 yards', /Unknown distance unit yards/],
    ['*', 'GEOFILTER n 1 2 3 km', /Expected a GEO field/],
    ['cat', 'HIGHLIGHT', /not support HIGHLIGHT/],
    ['cat', 'SCORER HAMMING', /not support SCORER HAMMING/],
    ['cat', 'SCORER BEST', /No such scorer BEST/],
    ['cat', 'Fast', /Unknown argument `Fast` at position 3/],
    ['cat', 'SORTBY size', /Property `size` not loaded nor in schema/],
    ['cat', 'LIMIT 0 1000001', /LIMIT exceeds maximum of 1000000/],
    ['cat', 'DIALECT 5', /DIALECT requires/],
    ['cat=>{$speed: 1}', '', /Invalid attribute SPEED/],
    ['@g:{a-b}', '', /Syntax error at offset 5 near -/],
    ['(cat', '', /Syntax error at offset 1 near cat/],
    ['$name', '', /No such parameter `name`/],
    ['*=>[KNN 1 @v $v]', 'DIALECT 1', /vectors need DIALECT 2/],
  ] as const;
  for (const [query, options, message] of refusals) {
    throws(() => fixture.search(query, 'DIALECT 2', options), message);
  }
});

test('deep, huge and costly queries are refused', () => {
  const fixture = createFixture();
  const refusals = [
    ['('.repeat(100_000), /nested more than 256/],
    ['-'.repeat(100_000), /nested more than 256/],
    ['@t:'.repeat(40_000), /nested more than 256/],
    ['cat '.repeat(5_000), /more than 4096 clauses/],
    [`"${'cat '.repeat(5_000)}"`, /more than 4096 clauses/],
    ['*at '.repeat(200), /more than 128 patterns/],
    ['%cat% '.repeat(200), /more than 128 patterns/],
    ['x'.repeat(200_000), /longer than 131072 bytes/],
  ] as const;
  for (const [query, message] of refusals) {
    for (const dialect of [1, 2]) throws(() => fixture.search(query, 'DIALECT', dialect), message);
  }
  equal(fixture.find(`${'('.repeat(250)}cat${' cat)'.repeat(250)}`), 'a');
  const repeated = `@g:{${'$p|'.repeat(9_000)}x}`;
  throws(() => fixture.search(repeated, 'PARAMS 2 p', 'y'.repeat(4_000)), /parameters add more/);
  const ids = Array.from({ length: 15_000 }, (_, number) => `id${number}`);
  equal(fixture.find(`@g:{${ids.join('|')}|x}`), 'a');
  fixture.put('d', toHash({ t: 'echo '.repeat(20_000) }));
  equal(fixture.find('"echo echo echo"'), 'd');
  throws(() => fixture.search(`"${'echo '.repeat(200)}"`), /too costly/);
});

test('any query with any options gives results or an error', async () => {
  const fixture = createFixture();
  const query = joinPieces(
    `cats cats the ca* *at* w'c?t*' w'[ "cats,chase" "" ' " \\ ( ) (cat|dog) | - ~ * % : ; { } [ ]
     @t: @g: @t|g: @g:{x} @g:{yy*|$p} @n:[1,2] @n:[(0 inf] @n>=$p @n: 1e999 $p $v ismissing(@g) é
     @at:[1,2,3,km] @at:[-180,90,inf,m] @at:[$p,-$p,1e-9,FT] @at:[1 1,1 km] $p]
     %cat% %%$p%% %%%é%%% w'é?'
     => =>{$slop:1;$inorder:true} =>{$weight:2} =>[KNN KNN 2 @v AS @v:[VECTOR_RANGE,1,$v] $v]`,
    fc.constantFrom(' ', ' ', ''),
  );
  const suffix = fc.constantFrom('', '', '=>[KNN 2 @v $v]');
  const options = fc.oneof(
    fc.constant(''),
    joinPieces(
      'SORTBY LIMIT RETURN AS SLOP INORDER INKEYS INFIELDS FILTER WITHSCORES DESC 0 1 2 -1 n t v',
      fc.constant(' '),
    ),
    fc.constantFrom('TFIDF', 'BM25', 'DISMAX').map((name) => `SCORER ${name}`),
    joinPieces('0 1 1 -90 inf km mi', fc.constant(' ')).map((words) => `GEOFILTER at 1 ${words}`),
  );
  let accepted = 0;
  await fc.assert(
    fc.property(
      query,
      suffix,
      options,
      fc.integer({ min: 1, max: 4 }),
      (text, end, words, dialect) => {
        const fixed = ['PARAMS 4 p 1 v', toBlob(1, 1), 'DIALECT', dialect];
        if (isAccepted(() => fixture.search(text + end, ...fixed, words))) accepted += 1;
      },
    ),
    { numRuns: 4_000 },
  );
  ok(accepted > 200, `${accepted} queries were valid`);
});

test('any definition gives an index or an error', async () => {
  const pieces = joinPieces(
    'ON JSON PREFIX STOPWORDS SCORE SCHEMA AS TEXT TAG TAG NUMERIC GEO VECTOR FLAT DIM WEIGHT ' +
      'SEPARATOR SORTABLE NOINDEX t t n $.t $..[ 0 1 2 99999999999',
    fc.constant(' '),
  );
  const starts = fc.constantFrom('', 'SCHEMA t TEXT', 'ON JSON SCHEMA $.t TAG', 'SCHEMA n');
  let accepted = 0;
  await fc.assert(
    fc.property(starts, pieces, (start, words) => {
      const documents = { a: toHash({ t: 'text', n: 1 }) };
      if (isAccepted(() => new SearchFixture(`${start} ${words}`, documents))) accepted += 1;
    }),
    { numRuns: 2_000 },
  );
  ok(accepted > 50, `${accepted} definitions were valid`);
});

test('a damaged chunk is refused, or gives an index that works', async () => {
  const fixture = createFixture();
  const { definition } = fixture.index;
  const request = fixture.parse(
    '~ca* ~@n:[0 9] ~@at:[1 2 3 km]=>[KNN 2 @v $v]',
    'SORTBY t DIALECT 2 PARAMS 2 v',
    toBlob(1, 1),
  );
  await fc.assert(
    fc.property(mutants([...fixture.index.save()]), (chunk) => {
      const index = new SearchIndex(definition);
      readOrExpectedError(() => finish(index.load(chunk)), ['BAD_BYTES']);
      finish(index.search(request, { nowMs: 0 }));
      for (const key of [...index.keys()]) finish(index.delete(key));
      equal(index.postingCount, 0);
    }),
    { numRuns: 1_000 },
  );
});
