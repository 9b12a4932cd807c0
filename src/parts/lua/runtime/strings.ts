// String operations that keep the script's memory accounting accurate.

import { allocateString, spend } from './meter.ts';
import { hold } from './run-state.ts';

/** From this length on, V8 represents a substring as a reference to the whole string. */
const SLICE_LENGTH_MIN = 13;
const PARTS_PER_CHUNK = 1_024;

/** Returns a substring that does not keep `text` alive. */
export function substring(text: string, from: number, to: number): string {
  if (to - from === text.length) return text;
  if (to <= from) return '';
  allocateString(to - from);
  const slice = text.slice(from, to);
  return slice.length < SLICE_LENGTH_MIN ? slice : ` ${slice}`.slice(1);
}

/** Returns the part before the first zero byte, where the C implementation of Lua stops reading. */
export function truncateAtNul(text: string): string {
  spend(text.length >>> 3);
  const end = text.indexOf('\0');
  return end < 0 ? text : text.slice(0, end);
}

/** Replaces each byte. Work is charged as it is done, so a long text can be interrupted. */
export function mapBytes(text: string, replace: (code: number, at: number) => number): string {
  allocateString(text.length);
  spend(200);
  const bytes = Buffer.allocUnsafe(text.length);
  for (let at = 0; at < text.length; at++) {
    spend(4);
    bytes[at] = replace(text.charCodeAt(at), at);
  }
  return bytes.toString('latin1');
}

/** Builds the result of a native function, and charges each part before it is added. */
export class StringBuilder {
  length = 0;
  #chunks = '';
  #parts: string[] = [];

  add(part: string): void {
    hold(part.length);
    spend(20);
    this.length += part.length;
    if (this.#parts.push(part) < PARTS_PER_CHUNK) return;
    this.#chunks += this.#parts.join('');
    this.#parts = [];
  }

  /** Adds a text, and replaces each character that the global pattern `special` matches. */
  addEscaped(text: string, special: RegExp, replace: (character: string) => string): void {
    spend(2 * text.length);
    let from = 0;
    for (special.lastIndex = 0; special.test(text); from = special.lastIndex) {
      const at = special.lastIndex - 1;
      if (at > from) this.add(text.slice(from, at));
      this.add(replace(text[at] as string));
    }
    this.add(text.slice(from));
  }

  finish(): string {
    const text = this.#chunks + this.#parts.join('');
    // Joining may return a single part unchanged, and that part may be a slice of a large string.
    return text.length < SLICE_LENGTH_MIN ? text : ` ${text}`.slice(1);
  }
}
