// A view of a change whose key and value lie within a larger buffer, such as a log batch. A single
// ChangeView is reused for successive changes, because creating a Buffer.subarray for each key and
// value would take a sixth of the log replay time.

import { ByteSpan, NO_BYTES } from '../../base/bytes.ts';
import type { Change, Excerpt, Growth, SharedPart, SharedValue } from './engine-key.ts';
import { CommonSuffix, KeySpan } from './engine-key.ts';
import { type EntryKind, REMOVAL, VALUE } from './table-entry.ts';

export class ChangeView {
  readonly key = new KeySpan();
  kind: EntryKind = VALUE;
  /** The value is empty for a removal. */
  readonly value = new ByteSpan();
  growth: Growth = 0;
  /** The two halves of the digest, as signed 32-bit numbers. */
  digestHigh = 0;
  digestLow = 0;
  shared: SharedValue | undefined;
  excerpt: SharedPart | undefined;
  suffix: CommonSuffix | undefined;

  setExcerpt(excerpt: Excerpt | undefined): void {
    const isSuffix = excerpt instanceof CommonSuffix;
    this.excerpt = isSuffix ? undefined : excerpt;
    this.suffix = isSuffix ? excerpt : undefined;
  }

  /** Points this view at `change` and returns it. */
  of(change: Change): this {
    this.key.of(change);
    this.growth = change.growth;
    this.digestHigh = change.digest?.high ?? 0;
    this.digestLow = change.digest?.low ?? 0;
    this.kind = change.kind === 'put' ? VALUE : REMOVAL;
    this.value.pointAt(change.kind === 'put' ? change.value : NO_BYTES);
    this.shared = change.kind === 'put' ? change.shared : undefined;
    this.setExcerpt(change.kind === 'put' ? change.excerpt : undefined);
    return this;
  }
}
