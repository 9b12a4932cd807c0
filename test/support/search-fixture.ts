// An index with its documents in a map, which answers queries as a node does, but without pauses.

import { encodeUtf8 } from '../../src/base/byte-text.ts';
import { finish } from '../../src/parts/datatypes/steps.ts';
import { parseDefinition } from '../../src/parts/search/definition.ts';
import type { ResultPage, SearchOptions } from '../../src/parts/search/result-page.ts';
import { SearchIndex } from '../../src/parts/search/search-index.ts';
import { parseSearchRequest, type SearchRequest } from '../../src/parts/search/search-request.ts';
import type { Source } from '../../src/parts/search/source.ts';

export type Word = string | number | Buffer;

/** Splits each string at its spaces. */
export function toWords(...parts: readonly Word[]): Buffer[] {
  return parts.flatMap((part) =>
    Buffer.isBuffer(part)
      ? [part]
      : (`${part}`.match(/\S+/g) ?? []).map((word) => Buffer.from(word)),
  );
}

export function toBlob(...elements: readonly number[]): Buffer {
  return Buffer.from(Float32Array.from(elements).buffer);
}

export function toHash(fields: Readonly<Record<string, Word>>): Source {
  const entries = Object.entries(fields).map(
    ([name, value]) =>
      [encodeUtf8(name), Buffer.isBuffer(value) ? value : Buffer.from(`${value}`)] as const,
  );
  return { type: 'hash', fields: new Map(entries) };
}

export function toJson(value: unknown): Source {
  return { type: 'json', text: Buffer.from(JSON.stringify(value)) };
}

export class SearchFixture {
  index: SearchIndex;
  /** What a read of each key returns. A test may change it behind the index's back. */
  readonly stored = new Map<string, Source>();
  options: SearchOptions = { nowMs: 0 };

  /** `definition` has the arguments of FT.CREATE after the name. */
  constructor(definition: string, documents: Readonly<Record<string, Source>> = {}) {
    this.index = new SearchIndex(parseDefinition(toWords('index', definition)));
    for (const [key, source] of Object.entries(documents)) this.put(key, source);
  }

  put(key: string, source: Source, expiresAtMs?: number): void {
    this.stored.set(key, source);
    finish(this.index.put(key, source, expiresAtMs));
  }

  delete(key: string): void {
    this.stored.delete(key);
    finish(this.index.delete(key));
  }

  /** Replaces the index with a saved and loaded copy. */
  reload(): void {
    const loaded = new SearchIndex(this.index.definition);
    for (const chunk of this.index.save()) finish(loaded.load(chunk));
    this.index = loaded;
  }

  parse(query: string, ...options: readonly Word[]): SearchRequest {
    return parseSearchRequest(this.index.definition, [Buffer.from(query), ...toWords(...options)]);
  }

  /** Hands the stored documents to a page, until it is complete. */
  fill(page: ResultPage): ResultPage {
    for (let keys = page.wantedKeys(3); keys.length > 0; keys = page.wantedKeys(3)) {
      const unread = finish(page.acceptAsIndexed(keys));
      for (const key of unread) finish(page.accept(key, this.stored.get(key)));
    }
    return page;
  }

  search(query: string, ...options: readonly Word[]): ResultPage {
    return this.fill(finish(this.index.search(this.parse(query, ...options), this.options)));
  }

  /** Returns the keys of the results in their order, separated by spaces. */
  list(query: string, ...options: readonly Word[]): string {
    const rows = this.search(query, ...options).listRows();
    return rows.map(({ key }) => key).join(' ');
  }

  /** Like list(), in alphabetical order. */
  find(query: string, ...options: readonly Word[]): string {
    return this.list(query, ...options)
      .split(' ')
      .sort()
      .join(' ');
  }

  /** Returns the values of each result as text. */
  read(query: string, ...options: readonly Word[]): Record<string, string>[] {
    const rows = this.search(query, ...options).listRows();
    return rows.map(({ values }) =>
      Object.fromEntries(values.map(([name, value]) => [name, `${value}`])),
    );
  }
}
