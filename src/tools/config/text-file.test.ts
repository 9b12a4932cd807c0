import { deepEqual, throws } from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import { decodeText, readTextFile } from './text-file.ts';

const TEXT = 'name = "Müller"\nrack = "東京"\n';
const MARK = '\uFEFF';

function utf16be(text: string): Buffer {
  return Buffer.from(text, 'utf16le').swap16();
}

test('every encoding and line ending decodes to the same text', () => {
  const windows = TEXT.replaceAll('\n', '\r\n');
  const forms = [
    Buffer.from(TEXT),
    Buffer.from(MARK + TEXT),
    Buffer.from(windows),
    Buffer.from(TEXT.replaceAll('\n', '\r')),
    Buffer.from(MARK + windows, 'utf16le'),
    utf16be(MARK + TEXT),
  ];
  for (const bytes of forms) deepEqual(decodeText(bytes, 'a'), TEXT);
  deepEqual(decodeText(Buffer.alloc(0), 'a'), '');
});

test('bytes of an unknown encoding are rejected with their line', () => {
  const latin1 = Buffer.from('a = 1\r\n# x\rname = "Müller"\n', 'latin1');
  throws(() => decodeText(latin1, 'a.toml'), {
    code: 'BAD_OPTION',
    message: 'a.toml:3 is not UTF-8',
    fix: /Save the file as UTF-8/,
  });
});

test('an error says where a relative path was looked for', () => {
  throws(() => readTextFile('nowhere.toml'), {
    message: new RegExp(`'${resolve('nowhere.toml')}'`),
  });
});

test('binary or truncated files are rejected', () => {
  const cases: readonly (readonly [Buffer, RegExp])[] = [
    [Buffer.from('a = 1\nb\0c'), /:2 contains a NUL byte, so it is not UTF-8 text/],
    [Buffer.from('a = 1', 'utf16le'), /:1 contains a NUL byte/],
    [Buffer.from(MARK + TEXT, 'utf16le').subarray(0, -1), /is damaged or cut off/],
    [Buffer.from([0x89, 0x50, 0x4e, 0x47]), /:1 is not UTF-8/],
  ];
  for (const [bytes, message] of cases) throws(() => decodeText(bytes, 'a'), { message });
});
