// Turns the events of the change feed into the documents of an index: the live fields of a hash, or
// the text of a JSON value.

import { assert } from '../../../base/assert.ts';
import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { isLivePart } from '../../../parts/datatypes/collection-part.ts';
import { partsOf } from '../../../parts/datatypes/content.ts';
import { decodeEnvelope, sizeOfValue, typeOfValue } from '../../../parts/datatypes/envelope.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { PageNumber, Pages } from '../../../parts/datatypes/tree/pages.ts';
import type { Unindexable } from '../../../parts/search/analysis.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { Source } from '../../../parts/search/source.ts';
import type { KeyEvent } from '../feed/key-events.ts';

/**
 * A document is read whole after each change. A larger hash is not indexed, because an index
 * without a prefix would otherwise read every huge hash of its database again and again.
 */
const DOCUMENT_BYTES_MAX = 32 * 1024 * 1024;
const TOO_LARGE = `the hash has more than ${DOCUMENT_BYTES_MAX} bytes`;
const FIELDS_PER_STEP = 1_024;

interface Typed {
  readonly type: IndexDefinition['keyType'];
}

/** Tells which values are documents. */
interface Coverage {
  hasIndexFor(key: Buffer, value: ChunkValue): boolean;
}

export interface Document extends Typed {
  readonly source: Source;
  /** In cluster time. Both are infinite if there is no such expiry. */
  readonly expiresAtMs: number;
  readonly nextFieldExpiryMs: number;
}

/** What a key holds. It is undefined if the key is missing, or no index has its type. */
export type KeyContent = Document | (Unindexable & Typed) | undefined;

export function isDocument(content: KeyContent): content is Document {
  return content !== undefined && 'source' in content;
}

export function isTooLarge(value: ChunkValue): boolean {
  return sizeOfValue(value) > DOCUMENT_BYTES_MAX;
}

/** Decodes one sequence of events, in which the pages of a collection precede its key. */
export class DocumentDecoder {
  readonly #coverage: Coverage;
  #pages = new Map<PageNumber, Buffer>();

  constructor(coverage: Coverage) {
    this.#coverage = coverage;
  }

  addPages({ pages }: Extract<KeyEvent, { kind: 'pages' }>): void {
    for (const [number, bytes] of pages) this.#pages.set(number, bytes);
  }

  /** Leaves out the fields that have expired by `nowMs`. */
  *decode({ key, values }: Extract<KeyEvent, { kind: 'key' }>, nowMs: number): Steps<KeyContent> {
    const pages = this.#pages;
    if (pages.size > 0) this.#pages = new Map();
    const [value] = values;
    if (value === undefined || !this.#coverage.hasIndexFor(key, value)) return undefined;
    const type = typeOfValue(value) as Typed['type'];
    if (isTooLarge(value)) return { type, reason: TOO_LARGE };
    const expiresAtMs = value.expiresAt || Number.POSITIVE_INFINITY;
    const collection = Collection.open(decodeEnvelope(value.value).head, new ReadOnlyPages(pages));
    const fields = new Map<string, Buffer>();
    let nextFieldExpiryMs = Number.POSITIVE_INFINITY;
    let count = 0;
    for (const part of partsOf(collection)) {
      if (part.kind === 'element') {
        return { type, source: { type: 'json', text: part.value }, expiresAtMs, nextFieldExpiryMs };
      }
      assert(part.kind === 'field', 'a document is a hash or a JSON value');
      if (++count % FIELDS_PER_STEP === 0) yield;
      if (!isLivePart(part, nowMs)) continue;
      fields.set(part.field.toString('latin1'), part.value);
      nextFieldExpiryMs = Math.min(nextFieldExpiryMs, part.expiresAt ?? nextFieldExpiryMs);
    }
    if (fields.size === 0) return undefined;
    return { type, source: { type: 'hash', fields }, expiresAtMs, nextFieldExpiryMs };
  }
}

class ReadOnlyPages implements Pages {
  readonly #pages: ReadonlyMap<PageNumber, Buffer>;

  constructor(pages: ReadonlyMap<PageNumber, Buffer>) {
    this.#pages = pages;
  }

  read(page: PageNumber): Buffer {
    const bytes = this.#pages.get(page);
    assert(bytes !== undefined, 'the feed has sent all pages of the collection');
    return bytes;
  }

  prefetch(): boolean {
    return true;
  }

  write = refuseChange;
  free = refuseChange;
  detach = refuseChange;
}

function refuseChange(): void {
  assert(false, 'reading a collection changes no page');
}
