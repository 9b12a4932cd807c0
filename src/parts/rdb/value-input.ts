// The input while one collection of an RDB file or DUMP payload is read. A collection that Kvorum
// cannot store is read to its end all the same, because the next key of the file follows it.

import { NO_BYTES } from '../../base/bytes.ts';
import type { CollectionPart } from '../datatypes/collection-part.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import { readString, takeShortString } from './rdb-string.ts';

/** Why a collection cannot be stored. */
export type Obstacle = 'long element' | 'invalid document';

/** Converts an element to the form that Kvorum stores, in at most `bytesMax` bytes. */
export type Conversion = (element: Buffer, bytesMax: number) => Steps<Buffer | Obstacle>;

/** Maps the id of each hash template in a file to its field names (Redis 8.10). */
export type HashTemplates = ReadonlyMap<number, readonly Buffer[]>;

export interface ValueOptions {
  /** Maximum size of an element. */
  readonly bytesMax: number;
  readonly templates?: HashTemplates;
  /** Receives the parts up to the first obstacle. Their buffers may be views of the input. */
  readonly onPart: (part: CollectionPart) => void;
}

/** A packed list may hold one element of the maximum size, and this much besides. */
const PACKING_BYTES_MAX = 1024 * 1024;

export class ValueInput {
  readonly bytes: ByteInput;
  readonly templates: HashTemplates | undefined;
  obstacle: Obstacle | undefined;
  readonly #options: ValueOptions;
  #conversion: Steps<Buffer | Obstacle> | undefined;

  constructor(bytes: ByteInput, options: ValueOptions) {
    this.bytes = bytes;
    this.templates = options.templates;
    this.#options = options;
  }

  emit(part: CollectionPart): void {
    if (this.obstacle === undefined) this.#options.onPart(part);
  }

  /** Emits the only element of a value in finish(), because a reader can pause only for bytes. */
  emitConverted(element: Buffer, convert: Conversion): void {
    if (this.obstacle === undefined) this.#conversion = convert(element, this.#options.bytesMax);
  }

  /** Call it after the reader has ended. Returns undefined if all parts have been emitted. */
  *finish(): Steps<Obstacle | undefined> {
    if (this.#conversion === undefined) return this.obstacle;
    const value = yield* this.#conversion;
    if (typeof value === 'string') return value;
    this.emit({ kind: 'element', value });
    return undefined;
  }

  /** Reads an element. It is empty if it is too long. */
  *string(): Reading<Buffer> {
    const { bytesMax } = this.#options;
    return takeShortString(this.bytes, bytesMax) ?? (yield* this.#read(bytesMax)) ?? NO_BYTES;
  }

  /** Reads a string that holds a packed list. Returns undefined if it is too long. */
  packed(): Reading<Buffer | undefined> {
    return this.#read(this.#options.bytesMax + PACKING_BYTES_MAX);
  }

  /** Reads a time in milliseconds. */
  *time(): Reading<number> {
    return Number((yield* this.bytes.take(8)).readBigInt64LE());
  }

  *#read(bytesMax: number): Reading<Buffer | undefined> {
    const string = yield* readString(this.bytes, bytesMax);
    if (string === undefined) this.obstacle ??= 'long element';
    return string;
  }
}
