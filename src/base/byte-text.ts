// Keys, names and passwords are bytes. Where code needs a string it uses a byte string, which has
// one character for each byte (latin1). The Unicode rules of JavaScript are wrong for byte strings:
// `\s` and trim() match byte A0, the second half of "à", and toLowerCase() changes bytes C0 to DE.

/** Returns the UTF-8 encoding of a text as a byte string. */
export function encodeUtf8(text: string): string {
  return Buffer.from(text).toString('latin1');
}

/** Returns the bytes of a byte string. */
export function toBytes(byteString: string): Buffer {
  return Buffer.from(byteString, 'latin1');
}

/** Converts only the letters A to Z, as tolower() of C does. */
export function asciiLowerCase(byteString: string): string {
  return byteString.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Characters that move the cursor, start a terminal sequence, or reorder the text around them. */
const UNSAFE = /[\p{Cc}\u2028-\u202E\u2066-\u2069]/gu;
const NOT_PRINTABLE_ASCII = /[^ -~]/g;

/**
 * Formats bytes as one line of text for a message, a log or a terminal. UTF-8 stays readable;
 * control characters and the bytes of other encodings become `\xNN`. A backslash is doubled, so
 * different bytes never look the same.
 */
export function printable(bytes: Buffer | string): string {
  const buffer = typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes;
  const isText = Buffer.from(buffer.toString()).equals(buffer);
  const text = buffer.toString(isText ? 'utf8' : 'latin1').replaceAll('\\', '\\\\');
  return isText ? escapeControls(text) : text.replace(NOT_PRINTABLE_ASCII, escapeByte);
}

/** Replaces each control character of a text with the `\xNN` of its UTF-8 bytes. */
export function escapeControls(text: string): string {
  return text.replace(UNSAFE, (character) => [...encodeUtf8(character)].map(escapeByte).join(''));
}

/** Like escapeControls(), but keeps newlines and tabs. */
export function escapeControlsInLines(text: string): string {
  return text.replace(/[^\t\n]+/g, escapeControls);
}

/**
 * Escapes the control characters that JSON.stringify() leaves in its output. The JSON value stays
 * the same.
 */
export function escapeControlsInJson(json: string): string {
  return json.replace(UNSAFE, (character) => {
    const code = character.charCodeAt(0);
    return code < 0x20 ? character : `\\u${code.toString(16).padStart(4, '0')}`;
  });
}

function escapeByte(byte: string): string {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;
}
