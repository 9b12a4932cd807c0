// Turns stored values into what the reader of a string gets: its bytes or an excerpt of them, and
// never the head of a paged string (datatypes/strings/paged-string.ts).

import {
  type CollectionId,
  decodeEnvelope,
  isPagedString,
} from '../../parts/datatypes/envelope.ts';
import { type ByteRange, cutExcerpt } from '../../parts/datatypes/strings/excerpt.ts';
import { LARGE_STRING_BYTES, PagedString } from '../../parts/datatypes/strings/paged-string.ts';
import type { StoredPages } from './execution.ts';
import type { GetOutcome, GetRequest, LiveValue } from './request.ts';

export interface PageSource {
  pagesOf(key: Buffer, id: CollectionId): StoredPages;
}

type Selection = Pick<GetRequest, 'key' | 'ranges'>;

/** Applies readString() to the values of an outcome. */
export function readStrings<Outcome extends GetOutcome>(
  outcome: Outcome,
  selection: Selection,
  source: PageSource,
): Outcome {
  if (outcome.kind !== 'found' || !outcome.values.some(isLargeString)) return outcome;
  const values: LiveValue[] = [];
  for (const live of outcome.values) values.push(readString(live, selection, source));
  return { ...outcome, values };
}

/** Returns a collection or a short string as it is. Throws like Pages.read(). */
export function readString<Value extends LiveValue>(
  live: Value,
  { key, ranges }: Selection,
  source: PageSource,
): Value {
  if (!isPagedString(live)) return narrowToRanges(live, ranges);
  const { head, id } = decodeEnvelope(live.value);
  const string = new PagedString(head);
  const pages = source.pagesOf(key, id);
  const bytes = pages.readString?.(string, ranges) ?? string.read(ranges, pages);
  return { ...live, ...bytes, isCollection: undefined };
}

/** Replaces a whole large string with an excerpt, and returns any other value as it is. */
export function narrowToRanges<Value extends LiveValue>(
  live: Value,
  ranges: readonly ByteRange[] | undefined,
): Value {
  if (ranges === undefined || live.isCollection || live.excerpt !== undefined) return live;
  return isLargeString(live) ? { ...live, ...cutExcerpt(live.value, ranges) } : live;
}

function isLargeString(live: LiveValue): boolean {
  return live.isCollection ? isPagedString(live) : live.value.length >= LARGE_STRING_BYTES;
}
