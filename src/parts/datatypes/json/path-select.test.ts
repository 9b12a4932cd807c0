import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { finish } from '../steps.ts';
import { parseJson } from './parser.ts';
import { PathBudget } from './path-budget.ts';
import { type JsonPath, PATH_LENGTH_MAX, PathSyntaxError, parsePath } from './path-parser.ts';
import { selectInSteps } from './path-select.ts';
import { printJson } from './printer.ts';
import { type Json, JsonError } from './value.ts';

const SHOP = parseJson(
  Buffer.from(`{
    "items": [
      {"id": 1, "name": "Tea", "price": 4.5, "tags": ["hot", "leaf"], "sale": true},
      {"id": 2, "name": "Käse", "price": 12, "tags": []},
      {"id": 9007199254740993, "name": "tea pot", "price": 30, "sale": false, "note": null}
    ],
    "limit": 12, "n": [0, 1, 2, 3, 4], "a-b": {"c.d": 1, "it's": 2, "ü": 3}
  }`),
);

const CASES: Readonly<Record<string, string>> = {
  '$.limit': '[12]',
  '.limit': '[12]',
  'n[1]': '[1]',
  '["limit"]': '[12]',
  '$.n.[1]': '[1]',
  '$ .n [1]': '[1]',
  '$\n["limit"]': '[12]',
  '$.missing.x': '[]',
  '$.a-b.ü': '[3]',
  "$['a-b']['c.d','it\\'s',\"\\u00fc\"]": '[1,2,3]',
  '$.n[-1, 0, 0, 9]': '[4,0,0]',
  '$.n[-9]': '[0]',
  '$.n[1:3]': '[1,2]',
  '$.n[-2:]': '[3,4]',
  '$.n[::2]': '[0,2,4]',
  '$.n[::-2]': '[4,2,0]',
  '$.n[3:0:-1,4]': '[3,2,1,4]',
  '$.n[::0]': '[]',
  '$.a-b.*': '[1,2,3]',
  '$..price': '[4.5,12,30]',
  '$.items..[1].id': '[2]',
  '$.items[0]..*': '[1,"Tea",4.5,["hot","leaf"],true,"hot","leaf"]',
  '$.items[?(@.price <= $.limit)].id': '[1,2]',
  '$.items[?@.price == 12.0].id': '[2]',
  '$.items[?(@.id == 9007199254740992)].id': '[]',
  '$.items[?(@.id > 9007199254740992)].price': '[30]',
  '$.items[?(@.sale)].price': '[4.5,30]',
  '$.items[?(!@.sale)].price': '[12]',
  '$.items[?(@.sale != true)].price': '[12,30]',
  '$.items[?(@.note == null)].price': '[30]',
  '$.items[?(@.x == @.y)]': '[]',
  '$.items[?(@.name > 5)]': '[]',
  '$.items[?(@.id == 2 || @.id == 1 && @.sale == false)].id': '[2]',
  '$.items[?((@.id == 2 || @.id == 1) && @.sale == true)].id': '[1]',
  '$.items[?(@.tags == ["hot", "leaf"])].id': '[1]',
  '$.items[?(@.tags[?(@ == "hot")])].id': '[1]',
  '$.items[?(@.tags[*] == "leaf")].id': '[1]',
  '$.items[?(@.tags[*] != "leaf")].price': '[12,30]',
  '$.items[?(@.price in [12.0, 30, "4.5"])].price': '[12,30]',
  '$.items[?("hot" in @.tags)].id': '[1]',
  '$.items[?(@.id nin $.n)].price': '[30]',
  '$.items[?(@.sale nin [true])].price': '[12,30]',
  '$.items[?(@.price in $.limit)]': '[]',
  '$.n[?(@ == $.a-b.*)]': '[1,2,3]',
  '$.items[?(@.name =~ "(?i)^tea")].price': '[4.5,30]',
  '$.items[?(@.name =~ "[")]': '[]',
  '$.items[?match(@.name, "K.se|tea")].id': '[2]',
  '$.items[?length(@.name) == 4 || count(@.tags.*) == 2].id': '[1,2]',
  '$.a-b[?(@ > 1)]': '[2,3]',
  '$.limit[?(@ < 20)]': '[12]',
};

/** Throws JsonError if the path is too costly. */
function selectValues(path: JsonPath, root: Json): Json[] {
  return finish(selectInSteps(path.segments, root)).map(({ value }) => value);
}

test('paths select the expected values', () => {
  for (const [path, expected] of Object.entries(CASES)) {
    equal(printJson(selectValues(parsePath(path), SHOP)), expected, path);
  }
});

test('a syntax error shows its position', () => {
  throws(() => parsePath('$.a[x]'), /^Error: Error occurred on position 4, "\$\.a\[ ---->>>> x\]"/);
  for (const path of [
    '',
    '$.',
    '$...a',
    '$[',
    '$[1',
    '$["a]',
    '$[?(@.a ==)]',
    '$[01]',
    'a b',
    '$["\\ud800"]',
  ]) {
    throws(() => parsePath(path), PathSyntaxError, path);
  }
});

test('long and deep paths are refused', () => {
  throws(() => parsePath(`$${'.a'.repeat(PATH_LENGTH_MAX)}`), /longer than/);
  for (const opening of ['(', '!', '@[?', 'length(', '[']) {
    throws(() => parsePath(`$[?${opening.repeat(5_000)}`), /nested more than 64/, opening);
  }
  equal(selectValues(parsePath(`$[?${'@ && '.repeat(10_000)}@]`), SHOP).length, 4);
});

test('a costly path runs in steps, and ends with its budget', () => {
  const { segments } = parsePath(`$${'..[?$'.repeat(12)}${']'.repeat(12)}`);
  const budget = new PathBudget();
  budget.spend(9_900_000);
  let steps = 0;
  throws(() => {
    for (const _ of selectInSteps(segments, SHOP, budget)) steps++;
  }, /needs more than 10000000 steps/);
  ok(steps > 10);
});

test('the work of comparing large values ends steps too', () => {
  const numbers = new Array<number>(5_000).fill(1);
  ok(
    [...selectInSteps(parsePath('$[0][?($[1] == $[1])]').segments, [[1, 2, 3, 4], numbers])]
      .length >= 3,
  );
});

test('a damaged path gives values or an error reply', async () => {
  const samples = Object.keys(CASES).map((path) => Buffer.from(path));
  let selectedCount = 0;
  const check = (bytes: Buffer) => {
    try {
      selectedCount += selectValues(parsePath(`${bytes}`), SHOP).length;
    } catch (error) {
      ok(error instanceof JsonError, String(error));
    }
  };
  await fc.assert(fc.property(mutants(samples), check), { numRuns: 5_000 });
  ok(selectedCount > 100);
});
