// The direct reads of hot keys (hot-keys.ts). All reads of a key that arrive before its batches are
// sent form one round, and share its items and its result. Each of them began before any replica
// was asked, so the round is a quorum read for each. A read that arrives later joins the next
// round.
//
// A round names the version of which this node has a copy, and receives the value only if the
// version has changed. When the R primaries agree, the object comes from the first of these
// sources:
//
//   the kept copy of that version ──► the response ──► a request of its own (object-fetches.ts)

import { ByteReader, ByteSpan } from '../../base/bytes.ts';
import { isCountedFormat, readVersion } from '../../causality/object-format.ts';
import { uniteRanges } from '../../datatypes/strings/excerpt.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { BatchItems } from '../../protocol/messages/batch-items.ts';
import { addConditionalItem, addReadItem } from '../../protocol/messages/read-items.ts';
import type { Failure, GetOutcome } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { type HotKey, hasVersion, type KeptCopy } from '../hot-keys/hot-keys.ts';
import type { ObjectFetches } from '../hot-keys/object-fetches.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { CopyRequest } from './copy-reads.ts';
import { type DirectBatchOptions, DirectRead, EndedReads, type Readers } from './direct-reads.ts';
import type { ForwardedRequest, OutcomeReceiver } from './forwarded-batch.ts';

export interface SharedReadDependencies extends BatchDependencies {
  readonly fetches: ObjectFetches;
  /** The round of each hot key that has not been sent. */
  readonly openRounds: Map<HotKey, SharedRead>;
}

interface RoundOptions {
  readonly hot: HotKey;
  readonly readers: Readers;
  readonly startMs: number;
}

/** A scratch object for the content of the agreed entry. */
const agreed = new ByteSpan();

export class SharedRead extends DirectRead {
  readonly startMs: number;
  readonly #dependencies: SharedReadDependencies;
  readonly #hot: HotKey;
  /** The copy whose version the round names. The key may lose it before the responses arrive. */
  readonly #known: KeptCopy | undefined;
  /** The first read of a client, which stands for the further reads also if it is forwarded. */
  #request: ForwardedRequest | undefined;
  #further: SharedOutcome | undefined;
  #copyRequests: CopyRequest[] | undefined;
  #readCount = 0;

  constructor(dependencies: SharedReadDependencies, { hot, readers, startMs }: RoundOptions) {
    super(readers);
    this.startMs = startMs;
    this.#dependencies = dependencies;
    this.#hot = hot;
    this.#known = hot.copy;
  }

  /** Adds the read of a client. Returns whether it is the first, which stands for all. */
  addRequest(request: ForwardedRequest): boolean {
    const first = (this.#request ??= request);
    this.#readCount += 1;
    if (first === request) return true;
    this.#further ??= new SharedOutcome(this.#dependencies, first);
    this.#further.add(request);
    first.replies = this.#further;
    return false;
  }

  addCopyRequest(request: CopyRequest): void {
    this.#readCount += 1;
    (this.#copyRequests ??= []).push(request);
  }

  override addItem(items: BatchItems, key: KeySpan, member: MemberIndex): void {
    if (member === this.readers.members[0]) addConditionalItem(items, key, this.#known?.version);
    else addReadItem(items, key, false);
  }

  override close(): number {
    this.#dependencies.openRounds.delete(this.#hot);
    return this.#readCount;
  }

  complete(ended: EndedReads, options: DirectBatchOptions): boolean {
    const { hotKeys } = this.#dependencies;
    const hot = this.#hot;
    agreed.pointAt(this.bytes as Buffer, this.from, this.length);
    const kept = this.#ifAgreed(this.#known) ?? this.#ifAgreed(hot.copy);
    if (kept !== undefined) return this.#endWith(kept.object, ended);
    if (this.#hasWholeEntry()) {
      if (this.versionLength === 0) hotKeys.dropCopy(hot);
      else hotKeys.keep(hot, agreed, this.versionLength);
      return this.#endWith(agreed.view(), ended);
    }
    hotKeys.dropCopy(hot);
    if (this.versionLength === 0) return false;
    this.#fetchObject(options);
    return true;
  }

  protected onFailure(options: DirectBatchOptions, key: KeySpan, isSilent: boolean): void {
    const { forward, member, rules } = options;
    const request = this.#request;
    if (request !== undefined && request.state !== 'ended') forward(rules, request, key, member);
    for (const each of this.#copyRequests ?? []) each.fail(options, key, isSilent);
  }

  #ifAgreed(copy: KeptCopy | undefined): KeptCopy | undefined {
    if (copy === undefined) return undefined;
    return this.versionLength > 0 && hasVersion(agreed, copy.version) ? copy : undefined;
  }

  /** Whether the agreed entry is an object or a watermark. A tombstone ends with its version. */
  #hasWholeEntry(): boolean {
    const { bytes, from, length } = agreed;
    if (length > this.versionLength) return true;
    if (length === 0 || isCountedFormat(bytes[from] as number)) return false;
    return readVersion(new ByteReader(bytes, from)).siblings.every((each) => each.isTombstone);
  }

  #fetchObject(options: DirectBatchOptions): void {
    const member = this.readers.members[0] as MemberIndex;
    const hot = this.#hot;
    this.#dependencies.fetches.request({ hot, member, version: agreed.view() }, (object) => {
      if (object === undefined) {
        this.fail({ ...options, member }, hot.key);
        return;
      }
      const ended = new EndedReads(this.#dependencies);
      if (!this.#endWith(object, ended)) this.fail({ ...options, member }, hot.key);
      ended.flush();
    });
  }

  #endWith(content: Buffer, ended: EndedReads): boolean {
    this.bytes = content;
    this.from = 0;
    this.length = content.length;
    if (this.#request !== undefined && !ended.end(this.#request, this)) return false;
    if (this.#copyRequests === undefined) return true;
    const object = this.versionLength === 0 ? undefined : content;
    for (const request of this.#copyRequests) request.complete(object);
    return true;
  }
}

/** Passes the outcome of the first read of a round on to the further reads, and meters them. */
class SharedOutcome implements OutcomeReceiver {
  /** Undefined unless all clients can take their reads back. */
  takeBack: ((reply: number) => void) | undefined;
  readonly #meter: BatchDependencies['meters']['gets'];
  readonly #first: OutcomeReceiver;
  readonly #startMs: number;
  readonly #further: ForwardedRequest[] = [];

  constructor({ meters }: BatchDependencies, first: ForwardedRequest) {
    this.#meter = meters.gets;
    this.#first = first.replies;
    this.#startMs = first.startMs;
    if (first.replies.takeBack !== undefined) this.takeBack = this.#giveAllBack;
  }

  add(request: ForwardedRequest): void {
    this.#further.push(request);
    if (request.replies.takeBack === undefined) this.takeBack = undefined;
  }

  rangesOf(firstReply: number) {
    const further = this.#further.map(({ replies, reply }) => replies.rangesOf?.(reply));
    return uniteRanges([this.#first.rangesOf?.(firstReply), ...further]);
  }

  correct(firstReply: number, outcome: GetOutcome | Failure): void {
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    this.#meter.end(kind, this.#further.length, 0, this.#startMs);
    this.#first.correct(firstReply, outcome);
    for (const { replies, reply } of this.#further) replies.correct(reply, outcome);
  }

  #giveAllBack(firstReply: number): void {
    this.#meter.end('forwarded', this.#further.length, 0, this.#startMs);
    this.#first.takeBack?.(firstReply);
    for (const { replies, reply } of this.#further) replies.takeBack?.(reply);
  }
}
