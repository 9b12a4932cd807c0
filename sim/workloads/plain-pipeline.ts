// The fast-path requests that one client sends in one event-loop tick, and their responses. This
// mirrors what the Redis server does for a pipeline, without the wire encoding.

import { ByteSpan } from '../../src/base/bytes.ts';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Dot } from '../../src/causality/dot.ts';
import type { Node } from '../../src/node/node.ts';
import {
  type ExpectedAnswers,
  encodeContext,
  type Failure,
  type FoundCopy,
  type GetOutcome,
  PlainValue,
  type Receipt,
  type VersionVector,
  type WriteOutcome,
  type WriteReceipt,
} from '../../src/node/store.ts';

/**
 * The response to a fast-path request. `corrected` means that the provisional response turned out
 * to be wrong and was replaced.
 */
export type PlainAnswer =
  | { readonly kind: 'value'; readonly value: string | undefined; readonly known: Known }
  | {
      readonly kind: 'written';
      readonly receipt: WriteReceipt;
      readonly dot: Dot;
      readonly known: Known;
    }
  | { readonly kind: 'corrected'; readonly outcome: GetOutcome | WriteOutcome | Failure };

/** The metadata of a response. */
export interface Known {
  /** The context in the text form that clients see. */
  readonly context: string;
  readonly receipt: Receipt;
}

export class PlainPipeline implements ExpectedAnswers {
  /** The responses in request order. Only requests that the fast path accepted have an entry. */
  readonly answers: PlainAnswer[] = [];
  readonly mayForward = true;
  readonly isForwarded = false;
  readonly valueBytesMax = Number.POSITIVE_INFINITY;
  readonly #final: boolean[] = [];
  readonly #node: Node;
  readonly #onFinal: ((index: number, answer: PlainAnswer) => void) | undefined;
  readonly #key = new ByteSpan();
  readonly #value = new PlainValue();
  #keyspace = 0 as KeyspaceNumber;
  #open = 0;
  #resolve: (() => void) | undefined;

  /** `onFinal` is called as soon as a response is final, with the response's index in `answers`. */
  constructor(node: Node, onFinal?: (index: number, answer: PlainAnswer) => void) {
    this.#node = node;
    this.#onFinal = onFinal;
  }

  get(keyspace: KeyspaceNumber, key: string): boolean {
    this.#keyspace = keyspace;
    this.#key.pointAt(Buffer.from(`<${key}>`), 1, Buffer.byteLength(key));
    return this.#node.plain.get(keyspace, this.#key, this);
  }

  put(keyspace: KeyspaceNumber, key: string, value: string, expiresAt = 0): boolean {
    this.#value.expiresAt = expiresAt;
    this.#keyspace = keyspace;
    this.#key.pointAt(Buffer.from(`<${key}>`), 1, Buffer.byteLength(key));
    this.#value.pointAt(Buffer.from(`<${value}>`), 1, Buffer.byteLength(value));
    return this.#node.plain.put(keyspace, this.#key, this.#value, this);
  }

  delete(keyspace: KeyspaceNumber, key: string): boolean {
    this.#keyspace = keyspace;
    this.#key.pointAt(Buffer.from(`<${key}>`), 1, Buffer.byteLength(key));
    return this.#node.plain.delete(keyspace, this.#key, this);
  }

  /** Resolves when every answer is final. */
  done(): Promise<void> {
    if (this.#open === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  isFinal(answer: number): boolean {
    return this.#final[answer] === true;
  }

  expectValue({ value, context }: FoundCopy, receipt: Receipt): number {
    const known = this.#known(context, receipt);
    return this.#expect({ kind: 'value', value: String(value.view()), known });
  }

  expectMissing(context: VersionVector | ByteSpan, receipt: Receipt): number {
    return this.#expect({ kind: 'value', value: undefined, known: this.#known(context, receipt) });
  }

  expectWritten(receipt: WriteReceipt, { actor, counter }: Dot, context: ByteSpan): number {
    const known = this.#known(context, receipt);
    return this.#expect({ kind: 'written', receipt, dot: { actor, counter }, known });
  }

  confirm(answer: number): void {
    this.#end(answer);
  }

  correct(answer: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    this.answers[answer] = { kind: 'corrected', outcome };
    this.#end(answer);
  }

  #known(context: VersionVector | ByteSpan, receipt: Receipt): Known {
    return { context: encodeContext(context, this.#keyspace), receipt };
  }

  #expect(answer: PlainAnswer): number {
    this.#open += 1;
    this.#final.push(false);
    return this.answers.push(answer) - 1;
  }

  #end(answer: number): void {
    if (this.#final[answer] !== false) throw new Error(`answer ${answer} is final already`);
    this.#final[answer] = true;
    this.#open -= 1;
    this.#onFinal?.(answer, this.answers[answer] as PlainAnswer);
    if (this.#open === 0) this.#resolve?.();
  }
}
