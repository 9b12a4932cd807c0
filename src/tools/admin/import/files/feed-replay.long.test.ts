// Tests that an export appends to a file without losing its content, and that an import reads it.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { listStaged } from '../../../../../test/support/transfer/test-source-server.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { finishLastLine } from '../../export/last-line.ts';
import { readFileSource } from './file-source.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-feed-'));
const path = join(directory, 'changes');
after(() => rmSync(directory, { recursive: true }));

const formatHeader = (options = {}) =>
  `${JSON.stringify({ follow: { consumer: 'a', cluster: 'c', keyspace: 'k', ...options } })}\n`;
const format = (...lines: object[]) =>
  lines.map((line) => `${JSON.stringify({ keyspace: 'k', ...line })}\n`).join('');
const RESET = format({ reset: 'start' });
const START = formatHeader() + RESET;
const END = '{"caughtUp":true}\n';

function finish(text: string): string {
  writeFileSync(path, text);
  const file = openSync(path, 'a+');
  finishLastLine(file);
  closeSync(file);
  return readFileSync(path, 'utf8');
}

async function read(text: string) {
  writeFileSync(path, text);
  const content = new SourceContent();
  try {
    await readFileSource(path, content);
    return { keys: listStaged(content.keys), gap: content.gap, tail: content.truncatedTail };
  } finally {
    content.keys.close();
  }
}

test('only an unfinished line of a feed is removed', () => {
  const long = format({ key: 'a', value: 'x'.repeat(200_000) }).trimEnd();
  for (const text of ['notes', '{"a":1}\r{"b":2}\r', '[{"key":"a"}]', '{"key":', long]) {
    equal(finish(text), `${text}\n`);
    equal(finish(START + text), `${START}${text}\n`);
  }
  for (const text of ['{', long.slice(0, -1), '\0\0']) {
    equal(finish(text), `${text}\n`);
    equal(finish(`${long}\n${START}${text}`), `${long}\n${START}`);
  }
});

test('a feed that was killed at any byte and resumed gives the last states', async () => {
  const copy = `{"key":"own","value":"1"}\n${START}${format({ key: 'a', value: '1' })}`;
  const changes = format(
    { key: 'a', deleted: true },
    { key: 'b', type: 'list', piece: 1, more: true, items: ['1'] },
    { key: 'b', type: 'list', piece: 2, more: false, items: ['2'] },
  );
  const list = format({ key: 'b', type: 'list', items: ['1', '2'] });
  const expected = await read(`{"key":"own","value":"1"}\n${list}`);
  const run = formatHeader({ cursor: '1' }) + changes + END;
  for (let length = 0; length <= run.length; length++) {
    deepEqual(await read(finish(copy + run.slice(0, length)) + run), expected);
  }
});

test('a reset discards the earlier keys with the prefix of its run', async () => {
  const copy = START + format(...['', 'ä1', 'b'].map((key) => ({ key, value: '1' })));
  deepEqual((await read(copy + RESET)).keys, {});
  const { keys } = await read(copy + formatHeader({ prefix: 'ä' }) + RESET);
  deepEqual(keys, { 'k:': '1@0', 'k:b': '1@0' });
});

test('an import learns what a feed may lack', async () => {
  match(`${(await read(START)).gap}`, /not finished/);
  match(`${(await read(formatHeader() + END)).gap}`, /no copy/);
  match(`${(await read(formatHeader({ prefix: 'a' }) + RESET + END)).gap}`, /no copy/);
  match(`${(await read(`${START}{"keysp`)).tail}`, /the last change/);
  await rejects(read(formatHeader({ keysOnly: true })), /has no values/);
});

test('a feed is no complete copy once a user with only some keys has written to it', async () => {
  const confined = formatHeader({ isConfined: true });
  equal((await read(START + END)).gap, undefined);
  match(`${(await read(confined + RESET + END)).gap}`, /no copy/);
  match(`${(await read(START + confined + formatHeader() + END)).gap}`, /no copy/);
  equal((await read(confined + RESET + START + END)).gap, undefined);
});

test('an import takes the indexes of the last run, and repeats what it has left out', async (t) => {
  const toIndex = (name: unknown) => ({ index: [name, 'SCHEMA', 'color', 'TAG'] });
  const runs = [
    { indexes: [toIndex('dropped')] },
    { indexes: [toIndex('bikes')] },
    { indexes: [toIndex({ base64: '/w==' })], isConfined: true },
  ];
  writeFileSync(path, runs.map(formatHeader).join(''));
  const content = new SourceContent();
  t.after(() => content.keys.close());
  await readFileSource(path, content);
  const names = content.indexes.list().map(({ keyspace, name }) => `${keyspace}:${name}`);
  deepEqual(names, ['k:bikes', 'k:\xff']);
  match([...content.notes].join(), /only some keys of keyspace k/);
  await rejects(read(formatHeader({ indexes: 'bikes' })), /not the first line/);
  await rejects(read(formatHeader({ indexes: [toIndex(1)] })), /a word is 1/);
});
