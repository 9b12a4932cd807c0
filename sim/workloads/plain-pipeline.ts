// The fast-path requests that one client sends in one event-loop tick, and their responses. This
// mirrors what the Redis server does for a pipeline, without the wire encoding.

import { ByteSpan } from '../../src/base/bytes.ts';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { encodeContext } from '../../src/dynamo/causality/context.ts';
import type { Dot } from '../../src/dynamo/causality/dot.ts';
import type { VersionVector } from '../../src/dynamo/causality/version-vector.ts';
import {
  type Failure,
  FastPathValue,
  type FoundCopy,
  type GetOutcome,
  type OrderedBatch,
  type PreparedReplies,
  type Receipt,
  type WriteOutcome,
  type WriteReceipt,
} from '../../src/dynamo/protocol/request.ts';
import { WAITING_CLIENT } from '../../src/dynamo/protocol/write-guard.ts';

/**
 * The response to a fast-path request. `corrected` means that the provisional response turned out
 * to be wrong and was replaced.
 */
export type PlainResponse =
  | { readonly kind: 'value'; readonly value: string | undefined; readonly known: ResponseMetadata }
  | {
      readonly kind: 'written';
      readonly receipt: WriteReceipt;
      readonly dot: Dot;
      readonly known: ResponseMetadata;
    }
  | { readonly kind: 'corrected'; readonly outcome: GetOutcome | WriteOutcome | Failure };

/** The metadata of a response. */
export interface ResponseMetadata {
  /** The context in the text form that clients see. */
  readonly context: string;
  readonly receipt: Receipt;
}

export class PlainPipeline implements PreparedReplies {
  readonly issuer = WAITING_CLIENT;
  /** The responses in request order. Only requests that the fast path accepted have an entry. */
  readonly replies: PlainResponse[] = [];
  readonly mayForward = true;
  readonly isForwarded = false;
  readonly valueBytesMax = Number.POSITIVE_INFINITY;
  follows: OrderedBatch | undefined;
  /** The open forwarded puts, by the index of their responses. */
  readonly #forwarded = new Map<number, { name: string; batch: OrderedBatch }>();
  #name = '';
  readonly #final: boolean[] = [];
  readonly #node: Node;
  readonly #onFinal: ((index: number, response: PlainResponse) => void) | undefined;
  readonly #key = new ByteSpan();
  readonly #value = new FastPathValue();
  #keyspace = 0 as KeyspaceNumber;
  #pendingCount = 0;
  #resolve: (() => void) | undefined;

  /** `onFinal` is called as soon as a response is final, with the response's index in `replies`. */
  constructor(node: Node, onFinal?: (index: number, response: PlainResponse) => void) {
    this.#node = node;
    this.#onFinal = onFinal;
  }

  get(keyspace: KeyspaceNumber, key: string): boolean {
    if (!this.#select(keyspace, key)) return false;
    return this.#node.plain.get(keyspace, this.#key, this);
  }

  put(keyspace: KeyspaceNumber, key: string, value: string, expiresAt = 0): boolean {
    this.#value.expiresAt = expiresAt;
    if (!this.#select(keyspace, key)) return false;
    this.#value.pointAt(Buffer.from(`<${value}>`), 1, Buffer.byteLength(value));
    return this.#node.plain.put(keyspace, this.#key, this.#value, this);
  }

  delete(keyspace: KeyspaceNumber, key: string): boolean {
    if (!this.#select(keyspace, key)) return false;
    return this.#node.plain.delete(keyspace, this.#key, this);
  }

  /** Sets the key of the next request. Returns false if that must wait for a forwarded put. */
  #select(keyspace: KeyspaceNumber, key: string): boolean {
    this.#keyspace = keyspace;
    this.#key.pointAt(Buffer.from(`<${key}>`), 1, Buffer.byteLength(key));
    this.#name = `${keyspace}/${key}`;
    this.follows = this.#forwarded.values().find(({ name }) => name === this.#name)?.batch;
    return this.follows?.hasRoom ?? true;
  }

  /** Resolves when every response of the pipeline is final. */
  done(): Promise<void> {
    if (this.#pendingCount === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  isFinal(response: number): boolean {
    return this.#final[response] === true;
  }

  expectValue({ value, context }: FoundCopy, receipt: Receipt, isFinal = false): number {
    const known = this.#metadata(context, receipt);
    return this.#expect({ kind: 'value', value: String(value.view()), known }, isFinal);
  }

  expectMissing(context: VersionVector | ByteSpan, receipt: Receipt, isFinal = false): number {
    const known = this.#metadata(context, receipt);
    return this.#expect({ kind: 'value', value: undefined, known }, isFinal);
  }

  expectWritten(
    receipt: WriteReceipt,
    { actor, counter }: Dot,
    context: ByteSpan,
    batch?: OrderedBatch,
  ): number {
    if (batch !== undefined) this.#forwarded.set(this.replies.length, { name: this.#name, batch });
    const known = this.#metadata(context, receipt);
    return this.#expect({ kind: 'written', receipt, dot: { actor, counter }, known });
  }

  confirm(response: number): void {
    this.#finalize(response);
  }

  correct(response: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    this.replies[response] = { kind: 'corrected', outcome };
    this.#finalize(response);
  }

  #metadata(context: VersionVector | ByteSpan, receipt: Receipt): ResponseMetadata {
    return { context: encodeContext(context, this.#keyspace), receipt };
  }

  /** A response that needs no confirmation becomes final when its request has returned. */
  #expect(response: PlainResponse, isFinal = false): number {
    const index = this.replies.push(response) - 1;
    this.#pendingCount += 1;
    this.#final.push(false);
    if (isFinal) queueMicrotask(() => this.#finalize(index));
    return index;
  }

  #finalize(response: number): void {
    if (this.#final[response] !== false) throw new Error(`response ${response} is already final`);
    this.#final[response] = true;
    this.#forwarded.delete(response);
    this.#pendingCount -= 1;
    this.#onFinal?.(response, this.replies[response] as PlainResponse);
    if (this.#pendingCount === 0) this.#resolve?.();
  }
}
