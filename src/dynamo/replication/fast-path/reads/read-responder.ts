// Responds to the reads of other nodes from the local copies: it compares a batch of versions,
// serves a batch of remote reads, or returns a single version. Like every read, these expose only
// durable data. A version is read without its value.

import { ByteSpan, ByteWriter } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../../base/maybe-promise.ts';
import { KeySpan, type PeekResult, StoredSpan } from '../../../../parts/storage/engine.ts';
import type { Digest } from '../../../../parts/storage/engine-key.ts';
import { lengthOfVersion } from '../../../causality/object-format.ts';
import { PlainObject } from '../../../causality/plain-object.ts';
import { writeVector } from '../../../causality/vector-format.ts';
import { KeyLoads, serveItems } from '../../../local-data/key-loads.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import { readCompareItem } from '../../../protocol/messages/compare-items.ts';
import type { ItemsRequest, Reply } from '../../../protocol/messages/messages.ts';
import {
  isDigestAccepted,
  isStringWanted,
  isValueWanted,
  knownVersionOf,
  writeEntry,
} from '../../../protocol/messages/read-items.ts';
import { hasVersion } from '../../hot-keys/hot-key-cache.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { PagedCopy } from '../../strings/paged-copy.ts';
import { findDigestFor, findVouchingDigest, isProvenBy, mayVouchFor } from './vouching.ts';

/** Values that would make the response longer than this limit are omitted. */
const REPLY_BYTES_MAX = 1024 * 1024;
/** Initial size of the response buffer, small enough for the Node.js buffer pool. */
const INITIAL_BUFFER_BYTES = 2048;

const NO_CONTENT = new ByteSpan();

/** What is known of a large object before its value is read. */
interface PeekedCopy {
  readonly length: number;
  readonly sequence: number;
  readonly digest: Digest | undefined;
}

/** Scratch objects that are reused for each item. */
const found = new StoredSpan();
const singleKey = new KeySpan();
const copy = new PlainObject();
const content = new ByteSpan();
const version = new ByteSpan();
const watermark = new ByteWriter();

/**
 * Lists the items whose versions this node does not confirm. Their sender reads those keys again,
 * and then learns of an unreadable copy. Throws BAD_BYTES.
 */
export function compareVersions(
  context: ReplicationContext,
  request: ItemsRequest,
): MaybePromise<Reply> {
  const { replica, view } = context;
  const differing: number[] = [];
  let sequence = 0;
  const loading = serveItems(context, request, {
    serve: ({ index, key, value }) => {
      const peeked = peekUnlessProven(context, key, readCompareItem(value, version));
      if (peeked === 'proven' || peeked === 'on-disk') return peeked === 'proven';
      const own = peeked === 'found' ? found : undefined;
      if (!mayVouchFor(context, key, own) || !isVersionOf(own, version)) differing.push(index);
      else if (own !== undefined) sequence = Math.max(sequence, own.sequence);
      return true;
    },
    giveUp: (item) => differing.push(item.index),
  });
  return thenOrNow(loading, () => {
    const reply = { kind: 'compared-many', differing: differing.sort((a, b) => a - b) } as const;
    return thenOrNow(
      replica.whenDurable(view.keyspace(request.keyspace), { sequence }),
      () => reply,
    );
  });
}

/** Looks up the local copy, unless it is in a table and the digest of its slot proves it. */
function peekUnlessProven(
  context: ReplicationContext,
  key: KeySpan,
  digest: Digest | undefined,
): PeekResult | 'proven' {
  const { engine } = context;
  if (digest === undefined) return engine.peekPrefix(key, found);
  const peeked = engine.peekMemory(key, found);
  if (peeked !== 'on-disk') return peeked;
  return isProvenBy(context, key, digest) ? 'proven' : engine.peekPrefix(key, found);
}

/** An object begins with its version, and no version is a prefix of another version. */
function isVersionOf(object: ByteSpan | undefined, { bytes, from, length }: ByteSpan): boolean {
  if (object === undefined) return length === 0;
  return length > 0 && object.startsWith(bytes, from, length);
}

/** Handles a batch of remote reads. Throws BAD_BYTES. */
export function handleRemoteReads(
  context: ReplicationContext,
  request: ItemsRequest,
): MaybePromise<Reply> {
  const { engine, traffic } = context;
  const { keyspace } = request;
  const reply = new ReadReply(context, request);
  // Each string whose pages are on disk would cost a buffer in vain.
  let hasMissedPage = false;
  const largeReads: Promise<void>[] = [];
  const loading = serveItems(context, request, {
    serve: ({ index, key, value }) => {
      const known = knownVersionOf(value);
      const wantsValue = known !== undefined || isValueWanted(value);
      const peeked = engine.peekPrefix(key, found);
      const acceptsDigest = isDigestAccepted(value);
      if (peeked === 'on-disk') return acceptsDigest && !wantsValue && reply.addDigest(index, key);
      if (!reply.mayServe(key, peeked === 'found' ? found : undefined)) return true;
      const digest = acceptsDigest ? findDigestFor(context, key, found) : undefined;
      if (wantsValue) traffic.note(keyspace, key.slot);
      const length = found.length + found.omittedBytes;
      const paged = peeked === 'found' ? PagedCopy.decodeStored(found) : undefined;
      if (paged?.mayBeFlushed(context, key)) return true;
      if (peeked === 'absent') reply.addAbsent(index, key, wantsValue);
      else if (known !== undefined && (hasVersion(found, known) || !reply.hasRoomFor(length))) {
        reply.addCopy(index, found, length, false);
      } else if (paged !== undefined && isStringWanted(value)) {
        const fits = !hasMissedPage && reply.hasRoomFor(paged.completeLength);
        const complete = fits ? paged.complete(engine, key) : undefined;
        hasMissedPage ||= fits && complete === undefined;
        found.pointAt(complete ?? paged.stored);
        reply.addCopy(index, found, found.length, true, digest);
      } else if (!wantsValue || found.omittedBytes === 0) {
        reply.addCopy(index, found, length, wantsValue, digest);
      } else if (reply.reserve(length)) {
        // The key is copied, because the frame buffer is reused during the disk read.
        const at = { keyspace, slot: key.slot, key: Buffer.from(key.view()) };
        largeReads.push(reply.addLarge(index, at, { length, digest, sequence: found.sequence }));
      }
      return true;
    },
    // The sender forwards a read that has no entry, and then learns of an unreadable copy.
    giveUp: () => undefined,
  });
  return thenOrNow(loading, () => {
    if (largeReads.length === 0) return reply.whenDurable();
    return Promise.all(largeReads).then(() => reply.whenDurable());
  });
}

/** Like Replica.read(), but a large object may end after its version. */
export function readVersionBytes(
  context: ReplicationContext,
  at: KeyAt,
  mayLoad = true,
): MaybePromise<Buffer | undefined> {
  const { engine, replica, view } = context;
  const keyspace = view.keyspace(at.keyspace);
  const peeked = engine.peekPrefix(singleKey.of(at), found);
  if (peeked === 'on-disk' && mayLoad) {
    const loads = new KeyLoads(context);
    if (loads.add(singleKey))
      return loads.whenLoaded().then(() => readVersionBytes(context, at, false));
  }
  if (peeked !== 'found' || found.omittedBytes === 0) return replica.read(keyspace, at);
  const prefix = Buffer.from(found.view());
  return thenOrNow(replica.whenDurable(keyspace, { sequence: found.sequence }), () => prefix);
}

class ReadReply {
  readonly #context: ReplicationContext;
  readonly #keyspace: ItemsRequest['keyspace'];
  readonly #entries = new ByteWriter(INITIAL_BUFFER_BYTES);
  #lastSequence = 0;
  /** Total length of the large objects that are being read for this reply. */
  #reservedBytes = 0;

  constructor(context: ReplicationContext, { keyspace }: ItemsRequest) {
    this.#context = context;
    this.#keyspace = keyspace;
  }

  mayServe(key: KeySpan, own: ByteSpan | undefined): boolean {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(this.#keyspace, key.slot), key.slot);
    return primaries.includes(view.self) && mayVouchFor(this.#context, key, own);
  }

  addAbsent(index: number, at: SlotAt, wantsValue: boolean): void {
    watermark.clear();
    if (wantsValue) writeVector(watermark, this.#context.watermarks.objectAt(at).context);
    content.pointAt(watermark.reserve(0), 0, watermark.length);
    writeEntry(this.#entries, index, 0, content);
  }

  /** Vouches for a copy on disk without reading it. Returns false if the copy must be read. */
  addDigest(index: number, key: KeySpan): boolean {
    const digest = findVouchingDigest(this.#context, key);
    if (digest === undefined || !this.mayServe(key, undefined)) return false;
    writeEntry(this.#entries, index, 0, NO_CONTENT, digest);
    return true;
  }

  /** `length` is that of the whole object. `object` may lack the value if that is not wanted. */
  addCopy(
    index: number,
    object: StoredSpan,
    length: number,
    wantsValue: boolean,
    digest?: Digest,
  ): void {
    const { bytes, from, sequence } = object;
    if (wantsValue && !this.hasRoomFor(length)) return;
    const isPlain = copy.read(bytes, from, length);
    const versionLength = isPlain ? copy.versionEnd - from : lengthOfVersion(object.view());
    content.pointAt(bytes, from, wantsValue ? length : versionLength);
    writeEntry(this.#entries, index, versionLength, content, digest);
    if (sequence > this.#lastSequence) this.#lastSequence = sequence;
  }

  /** Makes room for addLarge(). Returns false if the object would not fit, and need not be read. */
  reserve(length: number): boolean {
    if (!this.hasRoomFor(length)) return false;
    this.#reservedBytes += length;
    return true;
  }

  /** An unreadable copy gets no entry. The retried read reports the error. */
  async addLarge(index: number, at: KeyAt, peeked: PeekedCopy): Promise<void> {
    try {
      const stored = await this.#context.engine.get(at);
      this.#reservedBytes -= peeked.length;
      if (stored === undefined) return;
      found.pointAt(stored.value);
      found.sequence = stored.sequence;
      if (!this.mayServe(singleKey.of(at), found)) return;
      const digest = stored.sequence === peeked.sequence ? peeked.digest : undefined;
      this.addCopy(index, found, found.length, true, digest);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  whenDurable(): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    const reply = { kind: 'read-copies', entries: this.#entries.view() } as const;
    const sequence = this.#lastSequence;
    const durable = replica.whenDurable(view.keyspace(this.#keyspace), { sequence });
    return durable === undefined ? reply : durable.then(() => reply);
  }

  hasRoomFor(length: number): boolean {
    return this.#entries.length + this.#reservedBytes + length <= REPLY_BYTES_MAX;
  }
}
