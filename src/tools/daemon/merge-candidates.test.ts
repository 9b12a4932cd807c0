import { equal, match } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { checkMergeFunctions, createUserModuleJobs } from './merge-candidates.ts';

const FIRST = `export const values = 'json'; export const merge = (a) => a;`;

test('a corpus holds the same values in every encoding', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-corpus-'));
  const guests = createUserModuleJobs();
  t.after(() => Promise.all([guests.close(), rm(directory, { recursive: true })]));
  const module = join(directory, 'first.js');
  await writeFile(module, FIRST);
  const rule = { name: 'first.js', module: pathToFileURL(module).href, limitMs: 100 };
  const outcomes: unknown[] = [];
  const text = '"ä"\n"bcde"\n';
  for (const bytes of [
    Buffer.from(text),
    Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`),
    Buffer.from(`\uFEFF${text}`, 'utf16le'),
    Buffer.from(text.replaceAll('\n', '\r')),
  ]) {
    await writeFile(join(directory, 'first.corpus'), bytes);
    outcomes.push(
      await checkMergeFunctions(guests, [rule]).then(
        () => 'lawful',
        (error) => error.message,
      ),
    );
  }
  equal(new Set(outcomes).size, 1, outcomes.join('\n'));
  match(outcomes.join(), /not commutative: for a = "ä", b = "bcde"/);
});
