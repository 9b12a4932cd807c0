// Reads text files in the usual encodings: UTF-8, and UTF-16 with a byte-order mark, with lines
// that end in LF, CR LF or CR. Files in a legacy code page are refused, because their encoding
// cannot be known: "Müller" and "Möller" could become the same name. An error names a line, but
// never quotes it, because it may have a password.

import { isUtf8 } from 'node:buffer';
import { badOption } from '../../base/errors.ts';
import { readInputFile } from '../../base/host/input-files.ts';
import { utf16Form } from '../../base/utf16.ts';

/**
 * Reads and decodes a text file. Throws BAD_OPTION if it is not text. File system errors name the
 * absolute path.
 */
export function readTextFile(path: string): string {
  return decodeText(readInputFile(path), path);
}

/**
 * Returns the text without a byte-order mark, and with lines that end in LF. `name` is used in
 * error messages. Throws BAD_OPTION.
 */
export function decodeText(bytes: Buffer, name: string): string {
  const text = decode(bytes, name).replaceAll(/\r\n?/g, '\n');
  const line = text.split('\n').findIndex((each) => each.includes('\0')) + 1;
  if (line === 0) return text;
  const why = `${name}:${line} contains a NUL byte, so it is not UTF-8 text`;
  const fix = 'Check the path. If the file is UTF-16 without a byte-order mark, save it as UTF-8.';
  throw badOption(why, fix);
}

function decode(bytes: Buffer, name: string): string {
  const form = utf16Form(bytes);
  try {
    return new TextDecoder(form, { fatal: true }).decode(bytes);
  } catch {
    const fix = 'Save the file as UTF-8.';
    if (form !== undefined)
      throw badOption(`${name} begins as UTF-16 and is damaged or cut off`, fix);
    // In UTF-8, the bytes of a line ending are never part of another character.
    const lines = bytes.toString('latin1').split(/\r\n?|\n/);
    const line = lines.findIndex((each) => !isUtf8(Buffer.from(each, 'latin1'))) + 1;
    throw badOption(`${name}:${line} is not UTF-8`, fix);
  }
}

const MISLEADING_CHARACTERS: readonly (readonly [RegExp, string])[] = [
  [/[\u00A0\u2007\u202F]/, 'a no-break space'],
  [/(?! )\p{Zs}/u, 'a non-ASCII space'],
  [/[\u00AD\u200B\u200E\u200F\u2028-\u202E\u2060-\u2069\uFEFF]/, 'an invisible character'],
  [/\t/, 'a tab'],
  [/[\r\n]/, 'a line end'],
  [/\p{Cc}/u, 'a control character'],
  [/\uFFFD/, 'a Unicode replacement character'],
];

/**
 * Describes the first invisible or look-alike character in a text, as `a no-break space (U+00A0)`.
 * Such characters come from web pages, word processors and chats, and make names differ that look
 * identical. Letters of all scripts are allowed.
 */
export function findMisleadingCharacter(text: string): string | undefined {
  for (const character of text) {
    const kind = MISLEADING_CHARACTERS.find(([pattern]) => pattern.test(character))?.[1];
    if (kind !== undefined) return `${kind} (${codePoint(character)})`;
  }
  return undefined;
}

/** Describes a character for an error message. */
export function characterName(character: string): string {
  return findMisleadingCharacter(character) ?? `${character} (${codePoint(character)})`;
}

function codePoint(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  return `U+${code.toString(16).toUpperCase().padStart(4, '0')}`;
}

/** The path of a TOML value, as keys and indexes from the root: ['keyspaces', 1, 'ttl']. */
export type TomlPath = readonly (string | number)[];

const HEADER = /^\s*(\[\[?)\s*([^[\]]+?)\s*\]/;
const KEY = /^\s*["']?([\w-]+)["']?\s*[.=]/;

/**
 * Returns the line of a value in a TOML file, or of its table if the value is missing, or else 1.
 * The parser does not report lines, so this searches for `[table]` and `[[table]]` headers and the
 * keys below them.
 */
export function lineOfValue(text: string, path: TomlPath): number {
  const tables = new Map<string, number>();
  let table: TomlPath = [];
  let found = { depth: 0, line: 1 };
  for (const [index, content] of text.split('\n').entries()) {
    const [, bracket, name = ''] = HEADER.exec(content) ?? [];
    const [, key] = KEY.exec(content) ?? [];
    if (bracket === undefined && key === undefined) continue;
    if (bracket !== undefined) {
      const count = tables.get(name) ?? 0;
      tables.set(name, count + 1);
      table = bracket === '[[' ? [name, count] : name.split('.');
    }
    const here = key === undefined ? table : [...table, key];
    const depth = here.every((part, at) => isSameKey(part, path[at])) ? here.length : 0;
    if (depth > found.depth) found = { depth, line: index + 1 };
  }
  return found.line;
}

/** Whether two keys are equal except for case, "-" and "_": `node_id`, `NodeId` and `node-id`. */
export function isSameKey(a: string | number, b: string | number | undefined): boolean {
  return b !== undefined && normalizeKey(a) === normalizeKey(b);
}

function normalizeKey(key: string | number): string {
  return String(key)
    .toLowerCase()
    .replaceAll(/[-_\s]/g, '');
}
