// Converts values and keys to readable, editable text without changing what the user did not touch:
// JSON numbers keep their digits, lines keep their endings, and binary data is shown as bytes.

/** Maximum indentation depth of JSON. Deeper levels are not indented further. */
const INDENTS_MAX = 20;
/** The characters that are quoted on each side of a syntax error. */
const EXCERPT_REACH = 40;
const ROW_BYTES = 16;
/** Maximum number of hex dump rows, which is 64 KiB. */
const ROWS_MAX = 4_096;
const GLOB_MARK = /[*?[\\]/;
const JSON_PART = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
/** Matches characters that are invisible or change the text direction. */
const INVISIBLE = /[\p{Cc}\u200b\u2028\u2029\u202a-\u202e\u2066-\u2069\ufeff]/u;

export function bytesOfText(text: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(text) as Uint8Array<ArrayBuffer>;
}

export function bytesOfBase64(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

export function base64Of(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
}

/** Returns a pattern for SCAN that matches exactly this text. */
export function escapeGlob(text: string): string {
  return text.replace(/[*?[\]\\]/g, '\\$&');
}

/**
 * Returns the pattern for a search. A glob stays as it is. A text that ends in a colon is a prefix,
 * like a folder of the key tree, and any other text matches anywhere in the name.
 */
export function patternOfSearch(search: string): string {
  if (search === '') return '*';
  if (GLOB_MARK.test(search)) return search;
  return /^[^:].*:$/s.test(search) ? `${search}*` : `*${search}*`;
}

/** Returns the pattern that a bulk delete offers after a search. A plain text is a prefix. */
export function patternOfDeletion(search: string): string {
  return search === '' || GLOB_MARK.test(search) ? search : `${search}*`;
}

/**
 * Decodes UTF-8, or returns undefined if the bytes are invalid. With `isBeginning` they may end
 * inside a character.
 */
export function textOfBytes(bytes: Uint8Array, isBeginning = false): string | undefined {
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    return decoder.decode(bytes, { stream: isBeginning });
  } catch {
    return undefined;
  }
}

/** Returns the parser's message, or undefined if the text is JSON. */
export function findSyntaxError(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

/** Returns the place in a text that a parser's message names by its line and column. */
export function locateSyntaxError(text: string, message: string) {
  const [, named, column] = (/\bline (\d+) column (\d+)/.exec(message) ?? []).map(Number);
  if (named === undefined || column === undefined) return undefined;
  // Column 0 stands for the line feed before the line.
  const isAtLineFeed = column === 0 && named > 1;
  const line = isAtLineFeed ? named - 1 : named;
  const lines = text.split('\n');
  const faulty = lines[line - 1] ?? '';
  const start = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, 0);
  const at = isAtLineFeed ? faulty.length : Math.min(Math.max(0, column - 1), faulty.length);
  const excerpt = faulty.slice(Math.max(0, at - EXCERPT_REACH), at + EXCERPT_REACH).trim();
  return { line, offset: start + at, excerpt };
}

/**
 * Pretty-prints JSON, or returns undefined if the text is not JSON. JSON.parse() only validates it,
 * because it would round large numbers.
 */
export function indentedJson(text: string): string | undefined {
  if (findSyntaxError(text) !== undefined) return undefined;
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.min(depth, INDENTS_MAX))}`;
  return text.replace(JSON_PART, (part) => {
    if (part.startsWith('"')) return part;
    const mark = part.replace(/\s+/g, '');
    if (mark === '{' || mark === '[') {
      depth += 1;
      return `${mark}${line()}`;
    }
    if (mark === '}' || mark === ']') {
      depth -= 1;
      return `${line()}${mark}`;
    }
    if (mark === ',') return `,${line()}`;
    return mark === ':' ? ': ' : mark;
  });
}

/** Removes the white space between the tokens of valid JSON. */
export function compactJson(text: string): string {
  return text.replace(JSON_PART, (part) =>
    part.startsWith('"') ? part : part.replace(/\s+/g, ''),
  );
}

/**
 * Returns the line ending of a text, or undefined if it has mixed endings. A text field converts
 * all of them to line feeds.
 */
export function detectLineEnding(text: string): string | undefined {
  const [end = '\n', ...others] = new Set(text.match(/\r\n|\r|\n/g));
  return others.length === 0 ? end : undefined;
}

/** Formats a hex dump with sixteen bytes per row, in hexadecimal and as characters. */
export function formatHexDump(bytes: Uint8Array): string {
  const rows: string[] = [];
  for (let at = 0; at < bytes.length && rows.length < ROWS_MAX; at += ROW_BYTES) {
    const row = Array.from(bytes.subarray(at, at + ROW_BYTES));
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const characters = row.map((byte) =>
      byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·',
    );
    rows.push(
      `${at.toString(16).padStart(6, '0')}  ${hex.padEnd(3 * ROW_BYTES)} ${characters.join('')}`,
    );
  }
  const left = bytes.length - ROWS_MAX * ROW_BYTES;
  if (left > 0) rows.push(`… and ${left.toLocaleString('en')} more bytes`);
  return rows.join('\n');
}

/** Splits a text into pieces. Pieces of invisible characters are escaped and marked. */
export function visiblePieces(
  text: string,
): readonly { readonly text: string; readonly isEscape: boolean }[] {
  return text.split(new RegExp(`(${INVISIBLE.source}+)`, 'u')).flatMap((piece, index) => {
    if (piece === '') return [];
    const isEscape = index % 2 === 1;
    return { text: isEscape ? Array.from(piece, escapeOf).join('') : piece, isEscape };
  });
}

function escapeOf(character: string): string {
  const short = { '\n': '\\n', '\r': '\\r', '\t': '\\t' }[character];
  return short ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
