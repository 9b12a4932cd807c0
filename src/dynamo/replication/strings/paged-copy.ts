// The copy of a paged string on the fast path. Replicas confirm only the version of its head, which
// determines all bytes. A _complete_ copy has the string behind the stored object:
//
//   │ version │ head │ bytes of the string │
//
// It begins with its version like any object, so remote reads send it, and hot keys keep it, as
// they do a whole string. It is never stored.

import { ByteReader, type ByteSpan, badBytes } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import {
  type CollectionId,
  decodeEnvelope,
  isPagedString,
} from '../../../parts/datatypes/envelope.ts';
import {
  type ByteRange,
  NO_RANGES,
  type StringValue,
} from '../../../parts/datatypes/strings/excerpt.ts';
import { PagedString, StringBuilder } from '../../../parts/datatypes/strings/paged-string.ts';
import { ORIGIN_FORMAT, readObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import { positionIn } from '../../causality/position.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import { peekPages } from '../../local-data/string-pages.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { TOKEN_COUNT } from '../../protocol/messages/collection-chunks.ts';
import type { GetOutcome, PreparedReplies, Receipt } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';

const plain = new PlainObject();

export class PagedCopy {
  readonly object: StoredObject;
  readonly head: Sibling;
  readonly string: PagedString;
  /** The encoding of `object`. */
  readonly stored: Buffer;
  /** The whole string, if the copy is complete. */
  readonly value: Buffer | undefined;
  readonly #id: CollectionId;

  /** Returns undefined for any other object, also if it is damaged. The bytes must not change. */
  static decode(bytes: Buffer): PagedCopy | undefined {
    return unlessDamaged(() => {
      const reader = new ByteReader(bytes);
      const object = readObject(reader);
      const isPaged = object.siblings.length === 1 && isPagedString(object.siblings[0] as Sibling);
      return isPaged ? new PagedCopy(object, bytes, reader.at) : undefined;
    });
  }

  /** Like decode(), for a span of the engine. It is cheap for other objects. */
  static decodeStored(stored: ByteSpan): PagedCopy | undefined {
    const { bytes, from, length } = stored;
    if ((bytes[from] as number) < ORIGIN_FORMAT) return undefined;
    if (!plain.readAnyType(bytes, from, length) || !plain.isCollection) return undefined;
    const value = bytes.subarray(plain.valueFrom, plain.valueFrom + plain.valueLength);
    if (!isPagedString({ value, isCollection: true })) return undefined;
    return PagedCopy.decode(Buffer.from(stored.view()));
  }

  private constructor(object: StoredObject, bytes: Buffer, storedLength: number) {
    this.object = object;
    this.head = object.siblings[0] as Sibling;
    const envelope = decodeEnvelope(this.head.value);
    this.#id = envelope.id;
    this.string = new PagedString(envelope.head);
    this.stored = bytes.subarray(0, storedLength);
    if (bytes.length === storedLength) return;
    if (bytes.length !== this.completeLength) throw badBytes('a string has the wrong length');
    this.value = bytes.subarray(storedLength);
  }

  get completeLength(): number {
    return this.stored.length + this.string.length;
  }

  /** Whether the head may have outlived a flush, which only string-assembly.ts can decide. */
  mayBeFlushed({ watermarks }: ReplicationContext, { keyspace }: SlotAt): boolean {
    const position = positionIn(watermarks.keyspaceWatermarkOf(keyspace));
    return position > 0 && this.#id <= Math.max(position, TOKEN_COUNT);
  }

  /** Returns the encoding of the complete copy, if all pages can be read without waiting. */
  complete(engine: NodeEngine, at: SlotAt): Buffer | undefined {
    const bytes = Buffer.alloc(this.completeLength);
    const target = bytes.subarray(this.stored.copy(bytes));
    const builder = new StringBuilder(this.string, undefined, target);
    return this.#fill(builder, engine, at) ? bytes : undefined;
  }

  /** Returns the bytes that the ranges select, if their pages can be read without waiting. */
  read(engine: NodeEngine, at: SlotAt, ranges?: readonly ByteRange[]): StringValue | undefined {
    const builder = new StringBuilder(this.string, ranges);
    return this.#fill(builder, engine, at) ? builder.finish() : undefined;
  }

  /** Returns what a read needs, if that takes no pages. */
  select(ranges: readonly ByteRange[] | undefined): StringValue | undefined {
    if (this.value !== undefined) return { value: this.value };
    return ranges?.length === 0 ? new StringBuilder(this.string, ranges).finish() : undefined;
  }

  toOutcome({ excerpt, value }: StringValue, receipt: Receipt): GetOutcome {
    const { dot, expiresAt, time } = this.head;
    const values = [{ value, expiresAt, dot, time, excerpt }];
    return { kind: 'found', values, context: this.object.context, receipt };
  }

  #fill(builder: StringBuilder, engine: NodeEngine, { keyspace, slot }: SlotAt): boolean {
    const lookUp = peekPages(engine, { keyspace, slot, id: this.#id });
    return unlessDamaged(() => builder.fill(lookUp, 1))?.length === 0;
  }
}

/** Returns the ranges of the read that is being offered, or undefined if it needs all bytes. */
export function findWantedRanges(replies: PreparedReplies): readonly ByteRange[] | undefined {
  if (replies.ignoresValue) return NO_RANGES;
  const { ranges } = replies;
  return ranges?.some(({ start, end }) => start === 0 && end === -1) ? undefined : ranges;
}

/** The coordinator reports the damage, unless other replicas can serve the read. */
function unlessDamaged<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof KvorumError) return undefined;
    throw error;
  }
}
