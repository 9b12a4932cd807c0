import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { parsePathCommand } from './command-path.ts';

const CASES: readonly [path: string, body: string | undefined, words: string[]][] = [
  ['get/a%2Fb', undefined, ['get', 'a/b']],
  ['set/a/b%20c+d?EX=60&_token=secret', undefined, ['set', 'a', 'b c+d', 'EX', '60']],
  ['set/a?EX=60&NX', 'the body', ['set', 'a', 'the body', 'EX', '60', 'NX']],
  ['set/a//KEEPTTL', undefined, ['set', 'a', '', 'KEEPTTL']],
  ['scan/0?MATCH=a?b+c=%ff', undefined, ['scan', '0', 'MATCH', 'a?b c=\xff']],
  ['set/a', '', ['set', 'a', '']],
  ['set/a?NX', '', ['set', 'a', '', 'NX']],
  ['setex/a/60', '', ['setex', 'a', '60', '']],
  ['set/a', undefined, ['set', 'a']],
  ['set/a/b', '', ['set', 'a', 'b']],
  ['del/a', '', ['del', 'a']],
  ['del', '', ['del']],
  ['info', '', ['info']],
];

test('a command in a URL consists of the path segments, the body, then the query', () => {
  for (const [path, body, words] of CASES) {
    const found = parsePathCommand(path, body === undefined ? undefined : Buffer.from(body));
    deepEqual(
      found.map((word) => word.toString('latin1')),
      words,
      path,
    );
  }
});
