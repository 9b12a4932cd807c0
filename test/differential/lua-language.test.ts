// Runs scripts on our Lua engine and on redis-server. The replies must be equal byte for byte.
// lua-language.txt has one script on each line, in which ↵ stands for a line end.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { seedsFrom } from '../support/inputs/test-repeats.ts';
import { isAvailable, requires } from '../support/tools.ts';
import {
  generateBlock,
  generateLibraryCalls,
  generateProgram,
  PRELUDE,
} from './test-lua-programs.ts';
import { evaluate, findDifferences } from './test-redis-comparison.ts';
import { TestRedisServer } from './test-redis-server.ts';

const NEEDS = requires('redis7');

let redis: TestRedisServer;
before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
});
after(() => redis?.stop());

async function assertSame(sources: readonly string[]): Promise<void> {
  const differences = await findDifferences(redis, sources);
  assert.equal(differences.slice(0, 3).join('\n\n').replaceAll(PRELUDE, ''), '');
}

test('the language and its libraries behave as in redis-server', NEEDS, async () => {
  const text = readFileSync(new URL('lua-language.txt', import.meta.url), 'utf8');
  const sources = text
    .trimEnd()
    .split('\n')
    .map((line) => {
      return `${PRELUDE}do ${line.replaceAll('↵', '\n')}\nend return out`;
    });
  await assertSame(sources);
});

test('generated programs behave as in redis-server', NEEDS, async () => {
  const sources = seedsFrom(1, 200).map(generateProgram);
  await assertSame(sources);
  // The generator is only useful while its programs compile, and many run to their end.
  const lastLines = sources.map((source) => (evaluate({ source }) as string[]).at(-1) as string);
  assert.ok(lastLines.filter((line) => line.startsWith('true')).length > sources.length / 3);
});

test('generated library calls behave as in redis-server', NEEDS, async () => {
  await assertSame(seedsFrom(1, 60).map((seed) => generateLibraryCalls(seed, 40)));
});

test('corrupted programs get the same syntax errors as in redis-server', NEEDS, async () => {
  const insertions = [...'()[]{}"\'=.,;:-\\\n\0\xe9e0', ' end ', ' local ', '[[', '--[=[', '...'];
  const checks = seedsFrom(1, 600).map((seed) => {
    const block = generateBlock(seed);
    const at = (seed * 7_919) % block.length;
    const damaged =
      block.slice(0, at) + insertions[seed % insertions.length] + block.slice(at + (seed % 3));
    const escaped = damaged.replace(/[^ !#-[\]-~]/g, (byte) => {
      return `\\${String(byte.charCodeAt(0)).padStart(3, '0')}`;
    });
    return `select(2, loadstring("${escaped}", "=damaged")) or "valid"`;
  });
  await assertSame(checks.map((check) => `return ${check}`));
});

test('canary: a different reply is reported', NEEDS, async () => {
  assert.equal((await findDifferences(redis, ['return redis.SERVER_NAME', 'return 1'])).length, 1);
});
