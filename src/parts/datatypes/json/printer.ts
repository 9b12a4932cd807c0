// Prints JSON values as Redis does. A float always has a point or an exponent, so the parser reads
// back exactly the value that was printed.

import { finish, type Steps } from '../steps.ts';
import {
  type Container,
  DEPTH_MAX,
  isContainer,
  type Json,
  JsonError,
  sizeOf,
  ValueCount,
} from './value.ts';

/** The options INDENT, NEWLINE and SPACE of JSON.GET. */
export interface Layout {
  readonly indent: string;
  readonly newline: string;
  readonly space: string;
}

export interface PrintOptions {
  readonly layout?: Layout;
  /** Whether the text will be stored, so that it must keep the limits of the parser. */
  readonly isDocument?: boolean;
  /** Gets the size of the text while it grows, and throws if that is too large. */
  readonly checkBytes?: (bytes: number) => void;
}

export const COMPACT: Layout = { indent: '', newline: '', space: '' };

/** The text becomes bytes in chunks of this length, because a rope of pieces is far larger. */
const CHUNK_LENGTH = 64 * 1024;
/** Floats in this range have no exponent. */
const PLAIN_FLOATS = { min: 1e-5, end: 1e16 };

/** Returns the compact text of a value. */
export function printJson(value: Json): string {
  return isContainer(value) ? finish(printInSteps(value)).toString() : printScalar(value);
}

/** Returns the text of a value in UTF-8. */
export function printInSteps(value: Json, options: PrintOptions = {}): Steps<Buffer> {
  return new Printer(options).print(value);
}

function printScalar(value: Exclude<Json, Container>): string {
  if (typeof value === 'string') return JSON.stringify(value);
  return typeof value === 'number' ? printFloat(value) : String(value);
}

function printFloat(value: number): string {
  if (value === 0) return Object.is(value, -0) ? '-0.0' : '0.0';
  const size = Math.abs(value);
  if (size < PLAIN_FLOATS.min || size >= PLAIN_FLOATS.end) {
    return value.toExponential().replace('+', '');
  }
  return Number.isInteger(value) ? `${value}.0` : String(value);
}

class Printer {
  readonly #options: PrintOptions;
  readonly #layout: Layout;
  readonly #count = new ValueCount();
  readonly #chunks: Buffer[] = [];
  #bytes = 0;
  #text = '';

  constructor(options: PrintOptions) {
    this.#options = options;
    this.#layout = options.layout ?? COMPACT;
  }

  *print(root: Json): Steps<Buffer> {
    this.#count.add(root);
    if (isContainer(root)) yield* this.#printContainer(root, 1);
    else this.#text = printScalar(root);
    this.#flush();
    return this.#chunks.length === 1 ? (this.#chunks[0] as Buffer) : Buffer.concat(this.#chunks);
  }

  *#printContainer(container: Container, depth: number): Steps<void> {
    if (depth > DEPTH_MAX && this.#options.isDocument) {
      throw new JsonError('ERR recursion limit exceeded');
    }
    const isArray = Array.isArray(container);
    let separator = '';
    this.#text += isArray ? '[' : '{';
    for (const [key, child] of container.entries()) {
      this.#text += separator;
      separator = ',';
      this.#breakLine(depth);
      if (!isArray) this.#text += `${JSON.stringify(key)}:${this.#layout.space}`;
      this.#count.add(child);
      if (this.#text.length >= CHUNK_LENGTH) {
        this.#flush();
        yield;
      }
      if (isContainer(child)) yield* this.#printContainer(child, depth + 1);
      else this.#text += printScalar(child);
    }
    if (sizeOf(container) > 0) this.#breakLine(depth - 1);
    this.#text += isArray ? ']' : '}';
  }

  #breakLine(depth: number): void {
    if (this.#layout === COMPACT) return;
    const { indent, newline } = this.#layout;
    this.#options.checkBytes?.(this.#bytes + this.#text.length + depth * indent.length);
    this.#text += newline + indent.repeat(depth);
  }

  #flush(): void {
    const chunk = Buffer.from(this.#text);
    this.#text = '';
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    this.#options.checkBytes?.(this.#bytes);
    if (this.#options.isDocument) this.#count.check();
  }
}
