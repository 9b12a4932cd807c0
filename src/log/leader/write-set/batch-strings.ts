// Large strings, as one run of a batch writes them. An edit of a few bytes moves a large string
// into pages (datatypes/strings/paged-string.ts), and later edits rewrite only the pages that they
// change. Any other write that needs the value gets it whole, and stores it whole.

import { NO_BYTES } from '../../../base/bytes.ts';
import { newestLive } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { type Decision, defaultExpiry } from '../../../dynamo/objects/change.ts';
import type { LiveValue, WriteRequest } from '../../../dynamo/protocol/request.ts';
import { type PageSource, readString } from '../../../dynamo/protocol/string-values.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import {
  type CollectionId,
  decodeEnvelope,
  encodeEnvelope,
  isPagedString,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import {
  type Edit,
  evaluateEdit,
  isPatch,
  listReadRanges,
} from '../../../parts/datatypes/strings/edit.ts';
import type { NextValue, PatchTarget } from '../../../parts/datatypes/strings/edited.ts';
import { viewString } from '../../../parts/datatypes/strings/excerpt.ts';
import { LARGE_STRING_BYTES, PagedString } from '../../../parts/datatypes/strings/paged-string.ts';
import type { BatchPages } from './batch-pages.ts';
import { WriteSetPages } from './write-set-pages.ts';

/** A paged string stays this far below `object-max`, so that it fits into one object again. */
const METADATA_BYTES_MAX = 1024;

export class BatchStrings implements PageSource {
  readonly #pages: BatchPages;

  constructor(pages: BatchPages) {
    this.#pages = pages;
  }

  pagesOf(key: Buffer, id: CollectionId): WriteSetPages {
    return new WriteSetPages(this.#pages, { slot: slotOf(key), key }, id);
  }

  /**
   * Decides an edit and writes its pages. The value of the decision is the new head. Returns
   * undefined if the request must be decided on the whole value.
   */
  editPages(known: StoredObject, request: WriteRequest): Decision | undefined {
    const { before, change, condition, context, key } = request;
    if (change.kind !== 'edit' || !isPatch(change) || returnsValue(request)) return undefined;
    if ((before ?? condition ?? context) !== undefined) return undefined;
    const { keyspace, nowMs } = this.#pages.writeSet;
    // Under other conflict rules a head could become one of several siblings, which are read whole.
    if (keyspace.conflictRule !== 'latest') return undefined;
    const stored = newestLive(known, nowMs);
    const isPaged = stored !== undefined && isPagedString(stored);
    if (!(isPaged || gainsFromPages(stored, change))) return undefined;
    const previous = stored && readString(stored, { key, ranges: listReadRanges(change) }, this);
    const next = evaluateEdit(change, previous).next as NextValue | undefined;
    if (next === undefined) return { kind: 'condition-failed', previous };
    const fits = next.length + METADATA_BYTES_MAX <= keyspace.limits.objectBytesMax;
    const keepsLength = isPaged && next.length === viewString(previous).length;
    if (next.length < LARGE_STRING_BYTES || !(fits || keepsLength)) return undefined;
    const value = this.#writePages(key, stored, next);
    const expiresAt = stored?.expiresAt ?? defaultExpiry(keyspace, nowMs);
    return { kind: 'write', seen: known.context, isTombstone: false, value, expiresAt, previous };
  }

  /** Returns the object with the bytes of its newest value, if the write needs them. */
  withNeededBytes(known: StoredObject, request: WriteRequest): StoredObject {
    const { change } = request;
    const usesBytes = returnsValue(request) || (change.kind === 'edit' && change.name !== 'expiry');
    const stored = usesBytes ? newestLive(known, this.#pages.writeSet.nowMs) : undefined;
    if (stored === undefined || !isPagedString(stored)) return known;
    const whole = readString(stored, request, this);
    return { ...known, siblings: known.siblings.with(known.siblings.indexOf(stored), whole) };
  }

  #writePages(key: Buffer, stored: LiveValue | undefined, next: NextValue): Buffer {
    const envelope = stored?.isCollection && decodeEnvelope(stored.value);
    const pages = this.pagesOf(key, envelope?.id ?? NO_PAGES);
    this.#pages.writeSet.checkSpace(pages.slot);
    const patch = (target: PatchTarget) => {
      if (envelope === undefined) target.set(stored?.value ?? NO_BYTES, 0);
      next.patch?.(target);
    };
    const string = envelope === undefined ? PagedString.EMPTY : new PagedString(envelope.head);
    const head = string.edit(next.length, patch, pages);
    return encodeEnvelope({ id: pages.id, head });
  }
}

function returnsValue({ replacesAnyType, returnPrevious }: WriteRequest): boolean {
  return returnPrevious === true && !replacesAnyType;
}

/** Whether an edit may result in a large string, of which it carries less than half. */
function gainsFromPages(stored: LiveValue | undefined, edit: Edit): boolean {
  if (stored?.isCollection) return false;
  const lengthMax = (stored?.value.length ?? 0) + (evaluateEdit(edit, undefined).next?.length ?? 0);
  if (lengthMax < LARGE_STRING_BYTES) return false;
  return 2 * edit.words.reduce((sum, { length }) => sum + length, 0) < lengthMax;
}
