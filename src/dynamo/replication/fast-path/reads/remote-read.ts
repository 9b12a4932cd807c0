// The read of one key from R primaries, by a node without a replica. The first primary is asked for
// its copy and the others for their versions. A further primary stands in for a late primary.
// A primary whose copy is on the device sends the digest of its slot instead (vouching.ts). It is
// asked again, for its version, unless the copy comes with the same digest.
//
// The requests for a hot key that arrive before its batches are sent share a read. Each of them
// began before any replica was asked, so it is a quorum read for each. Such a read names the
// version that this node has kept, and takes the agreed object from the first of these sources:
//
//   the kept copy of that version ──► the response ──► a request of its own (object-fetches.ts)
//
// A read passes through these states:
//
//   joinable ──► asking ── R versions are equal ──► agreed ──► ended
//                  └─────────────── falls back ──────────────────▲

import { assert } from '../../../../base/assert.ts';
import { ByteReader, ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import type { Digest } from '../../../../parts/storage/engine-key.ts';
import { isMergedFormat, readVersion } from '../../../causality/object-format.ts';
import { isStillLive } from '../../../objects/expiry-rules.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { isSameDigest } from '../../../protocol/key-digest.ts';
import type { BatchItems } from '../../../protocol/messages/batch-items.ts';
import {
  addConditionalItem,
  addReadItem,
  type EntryReader,
  type ReadExtent,
} from '../../../protocol/messages/read-items.ts';
import type { Receipt } from '../../../protocol/request.ts';
import { type HotKey, hasVersion, type KeptCopy } from '../../hot-keys/hot-key-cache.ts';
import type { ObjectFetches } from '../../hot-keys/object-fetches.ts';
import { PagedCopy } from '../../strings/paged-copy.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import { missingOutcome } from '../batched-requests.ts';
import type { ChosenPrimaries, ForwardRoutes } from '../forward-routes.ts';
import type { Rules } from '../replica-sets.ts';
import { ClientRead, Fallback, type Reader } from './client-read.ts';
import { type CopyOutcome, expiryOf, outcomeOf } from './outcomes.ts';
import { ReadTally } from './read-tally.ts';

export interface RequestBatch {
  readonly items: BatchItems;
  /** The remote read of each item. */
  readonly reads: RemoteRead[];
  /** The monotonic time and the cluster time at which the batch was created. */
  readonly startMs: number;
  readonly askedMs: number;
}

export interface RemoteReadDependencies extends BatchDependencies {
  readonly fetches: ObjectFetches;
  readonly routes: ForwardRoutes;
  /** The remote read of each hot key that has not been sent. */
  readonly openReads: Map<HotKey, RemoteRead>;
  /** Returns the batch that is being filled for a member. */
  batchFor(rules: Rules, member: MemberIndex): RequestBatch;
}

/** A client, or a reader of the encoded object, which is undefined for an absent key. */
type WaitingReader = ClientRead | Reader<Buffer | undefined>;

type State =
  /** No primary has been asked, so further readers may join. */
  | 'joinable'
  | 'asking'
  /** The version is known. Its object may still have to be fetched. */
  | 'agreed'
  /** Each reader has its result, or has fallen back. */
  | 'ended';

export class RemoteRead {
  readonly primaries: ChosenPrimaries;
  /** The batch for the first primary. It was created before any primary was asked. */
  readonly firstBatch: RequestBatch;
  /** The readers that are still waiting. */
  readers: WaitingReader[] = [];
  readonly #dependencies: RemoteReadDependencies;
  readonly #wanted: ReadExtent;
  readonly #hot: HotKey | undefined;
  /**
   * The copy whose version the remote read names. The key may lose it before the responses arrive.
   */
  readonly #known: KeptCopy | undefined;
  #state: State = 'joinable';
  #asked: readonly MemberIndex[];
  /** A bit for each of `#asked` that has reported the version of `#content`, and their number. */
  #agreedBits = 0;
  #agreedCount = 0;
  #hasDiffered = false;
  /** The longest entry so far; see read-items.ts. */
  readonly #content = new ByteSpan();
  #versionLength = 0;
  /** The digest that has come with the agreed version. */
  #digest: Digest | undefined;
  /** The primaries that have sent only a digest, which has not been matched. */
  #unmatched: { readonly member: MemberIndex; readonly digest: Digest }[] | undefined;

  /** Adds the key to the batches for the primaries. */
  constructor(
    dependencies: RemoteReadDependencies,
    key: KeySpan,
    primaries: ChosenPrimaries,
    wanted: ReadExtent,
    hot?: HotKey,
  ) {
    const { members, rules } = primaries;
    this.#dependencies = dependencies;
    this.primaries = primaries;
    this.firstBatch = dependencies.batchFor(rules, members[0] as MemberIndex);
    this.#asked = members;
    this.#wanted = wanted;
    this.#hot = hot;
    this.#known = hot?.copy;
    for (const member of members) this.#ask(member, key, member === members[0]);
  }

  addReader(reader: WaitingReader): void {
    assert(this.#state === 'joinable', 'a reader joins before any primary is asked');
    // Most remote reads have one reader, and push() would reserve room for many.
    if (this.readers.length === 0) this.readers = [reader];
    else this.readers.push(reader);
  }

  /** Called when a batch with the key is sent. A later read must see later writes. */
  close(): void {
    if (this.#state === 'joinable') this.#state = 'asking';
    if (this.#hot !== undefined) this.#dependencies.openReads.delete(this.#hot);
  }

  /** Whether the remote read needs further responses. */
  get isOpen(): boolean {
    return this.#state === 'joinable' || this.#state === 'asking';
  }

  /** Asks a further primary. Returns false if there is none. */
  askAnother(key: KeySpan): boolean {
    const member = this.#dependencies.routes.chooseAnother(this.primaries, key.slot, this.#asked);
    if (member === undefined) return false;
    this.#asked = [...this.#asked, member];
    this.#ask(member, key, true);
    return true;
  }

  /**
   * Adds a response to an open remote read. Returns false if it must fall back. Throws BAD_BYTES.
   */
  addEntry(member: MemberIndex, entry: EntryReader, answeredMs: number, tally: ReadTally): boolean {
    assert(this.#state === 'asking', 'only a read that lacks responses takes an entry');
    const { content, digest } = entry;
    if (digest !== undefined && content.length === 0)
      (this.#unmatched ??= []).push({ member, digest });
    else if (!this.#addVersion(member, entry)) return false;
    if (this.#unmatched !== undefined) this.#matchDigests();
    if (this.#agreedCount < this.primaries.members.length) return true;
    this.#state = 'agreed';
    if (this.#hot === undefined || this.#takeObject(this.#hot))
      return this.#confirm(answeredMs, tally) || this.#fetchString(answeredMs);
    if (this.#versionLength === 0) return false;
    this.#fetchObject(this.#hot);
    return true;
  }

  /** Whether a primary has sent a digest that does not prove the version of the other primaries. */
  get lacksVersions(): boolean {
    return this.isOpen && this.#unmatched !== undefined && this.#agreedCount > 0;
  }

  /** Has these primaries read their versions. */
  askForVersions(key: KeySpan): void {
    for (const { member } of this.#unmatched ?? []) {
      const { items, reads } = this.#dependencies.batchFor(this.primaries.rules, member);
      addReadItem(items, key, 'version');
      reads.push(this);
    }
    this.#unmatched = undefined;
  }

  /** `hasResponse` means that a primary may have omitted the value because of its size. */
  fallBack(key: KeySpan, hasResponse: boolean): void {
    assert(this.#state !== 'joinable', 'a read falls back only after it was sent');
    this.#state = 'ended';
    const mayBeLarge = hasResponse && !this.#hasDiffered;
    const options = { key, reason: 'replies', sequence: 0, mayBeLarge } as const;
    const fallback = new Fallback(this.#dependencies, options);
    for (const reader of this.readers.splice(0)) reader.onUnconfirmed(fallback, 0);
  }

  #ask(member: MemberIndex, key: KeySpan, wantsValue: boolean): void {
    const { batchFor } = this.#dependencies;
    const { items, reads } = batchFor(this.primaries.rules, member);
    // The copies of a hot key are in memory.
    const acceptsDigest = this.#hot === undefined;
    if (wantsValue && this.#hot !== undefined)
      addConditionalItem(items, key, this.#wanted, this.#known?.version);
    else addReadItem(items, key, wantsValue ? this.#wanted : 'version', acceptsDigest);
    reads.push(this);
  }

  /** Returns false if the version differs from that of another primary. */
  #addVersion(member: MemberIndex, entry: EntryReader): boolean {
    const { bytes, from, length } = entry.content;
    this.#hasDiffered = this.#agreedCount > 0 && !this.#hasVersionOf(entry);
    if (this.#hasDiffered) return false;
    if (length >= this.#content.length) this.#content.pointAt(bytes, from, length);
    this.#versionLength = entry.versionLength;
    this.#digest ??= entry.digest;
    this.#countAgreement(member);
    return true;
  }

  #matchDigests(): void {
    const agreed = this.#digest;
    if (agreed === undefined) return;
    const unmatched = [];
    for (const each of this.#unmatched ?? []) {
      if (isSameDigest(each.digest, agreed)) this.#countAgreement(each.member);
      else unmatched.push(each);
    }
    this.#unmatched = unmatched.length > 0 ? unmatched : undefined;
  }

  #countAgreement(member: MemberIndex): void {
    this.#agreedBits |= 1 << this.#asked.indexOf(member);
    this.#agreedCount += 1;
  }

  #hasVersionOf({ content, versionLength }: EntryReader): boolean {
    if (versionLength !== this.#versionLength) return false;
    return this.#content.startsWith(content.bytes, content.from, versionLength);
  }

  /** Uses or replaces the kept copy. Returns false if the content remains a mere version. */
  #takeObject(hot: HotKey): boolean {
    const { hotKeys } = this.#dependencies;
    const kept = [this.#known, hot.copy].find((copy) => {
      return copy && this.#versionLength > 0 && hasVersion(this.#content, copy.version);
    });
    if (kept !== undefined) {
      this.#content.pointAt(kept.object);
      return true;
    }
    const isWhole = this.#hasWholeEntry();
    if (isWhole && this.#versionLength > 0) hotKeys.keep(hot, this.#content, this.#versionLength);
    else hotKeys.dropCopy(hot);
    return isWhole;
  }

  /** Whether the content is an object or a watermark. A tombstone ends with its version. */
  #hasWholeEntry(): boolean {
    const { bytes, from, length } = this.#content;
    if (length > this.#versionLength) return true;
    if (length === 0 || isMergedFormat(bytes[from] as number)) return false;
    return readVersion(new ByteReader(bytes, from)).siblings.every((each) => each.isTombstone);
  }

  /** Fetches the bytes of a hot paged string whose head is agreed. Returns false for other keys. */
  #fetchString(answeredMs: number): boolean {
    if (this.#hot === undefined || this.#wanted !== 'string') return false;
    const paged = this.#decodePaged(answeredMs);
    if (paged !== undefined) this.#fetchObject(this.#hot, paged);
    return paged !== undefined;
  }

  #fetchObject(hot: HotKey, paged?: PagedCopy): void {
    const { context, fetches, meters } = this.#dependencies;
    const member = this.#listAgreed()[0] as MemberIndex;
    const version = this.#content.view().subarray(0, this.#versionLength);
    fetches.request({ hot, member, version, paged }, (object) => {
      if (object !== undefined) {
        const tally = new ReadTally(meters);
        this.#content.pointAt(object);
        this.#confirm(context.view.wallMs(), tally);
        tally.flush();
      }
      this.fallBack(hot.key, true);
    });
  }

  /** Gives the readers the agreed object. Returns false if it does not answer the clients. */
  #confirm(answeredMs: number, tally: ReadTally): boolean {
    assert(this.#state === 'agreed', 'only an agreed version is confirmed');
    const { readers } = this;
    const outcome = readers.some(isClient) ? this.#outcomeAt(answeredMs) : undefined;
    this.readers = [];
    for (const reader of readers) {
      if (!isClient(reader))
        reader.confirm(this.#versionLength > 0 ? this.#content.view() : undefined);
      else if (outcome === undefined) this.readers.push(reader);
      else {
        tally.add(outcome.kind, reader.startMs);
        reader.replies.correct(reader.number, outcome);
      }
    }
    if (this.readers.length > 0) this.#answerFromPagedCopy(answeredMs, tally);
    if (this.readers.length > 0) return false;
    this.#state = 'ended';
    return true;
  }

  /** Answers the clients for which the agreed copy of a paged string has enough bytes. */
  #answerFromPagedCopy(answeredMs: number, tally: ReadTally): void {
    const paged = this.#decodePaged(answeredMs);
    if (paged === undefined) return;
    for (const reader of this.readers.splice(0) as ClientRead[]) {
      const bytes = paged.select(reader.replies.rangesOf?.(reader.number));
      if (bytes === undefined) this.readers.push(reader);
      else {
        tally.add('found', reader.startMs);
        reader.replies.correct(reader.number, paged.toOutcome(bytes, this.#makeReceipt()));
      }
    }
  }

  /** Returns the agreed copy if it is a live paged string. */
  #decodePaged(answeredMs: number): PagedCopy | undefined {
    const paged = PagedCopy.decode(this.#content.view());
    return paged && isStillLive(paged.head.expiresAt, answeredMs) ? paged : undefined;
  }

  #makeReceipt(): Receipt {
    const { view } = this.#dependencies.context;
    const { members, receipt } = this.primaries;
    if (this.#asked === members) return receipt;
    return { ...receipt, nodes: this.#listAgreed().map((member) => view.nodeId(member)) };
  }

  #outcomeAt(answeredMs: number): CopyOutcome | undefined {
    const receipt = this.#makeReceipt();
    if (this.#versionLength === 0) return missingOutcome(this.#content, receipt);
    const outcome = outcomeOf(this.#content, receipt, this.firstBatch.askedMs);
    return outcome && isStillLive(expiryOf(outcome), answeredMs) ? outcome : undefined;
  }

  #listAgreed(): MemberIndex[] {
    return this.#asked.filter((_, index) => (this.#agreedBits & (1 << index)) !== 0);
  }
}

function isClient(reader: WaitingReader): reader is ClientRead {
  return reader instanceof ClientRead;
}
