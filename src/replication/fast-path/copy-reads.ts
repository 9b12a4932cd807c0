// Direct reads that return the stored object, for callers that interpret it themselves. They are
// never forwarded. If a primary is late or unreachable, R primaries without it are asked once more,
// and the first result wins.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { type DirectBatchOptions, DirectRead, type Readers } from './direct-reads.ts';
import type { Rules } from './replica-sets.ts';

/** Exactly one of these methods is called, once. */
export interface CopyListener {
  /**
   * R primaries have this encoded object, whose bytes never change, or none of them has the key.
   */
  onCopy(object: Buffer | undefined): void;
  /** The primaries differ, cannot serve the key in a batch, or do not respond. */
  onUnconfirmed(): void;
}

/** Starts a direct read without `excluded`. Returns false if too few primaries are left. */
export type StartCopyRead = (
  rules: Rules,
  request: CopyRequest,
  key: KeySpan,
  excluded?: MemberIndex,
) => boolean;

export class CopyRequest {
  /** Undefined once the request has ended. */
  #listener: CopyListener | undefined;
  /** Undefined once the request has been retried. */
  #retry: StartCopyRead | undefined;

  constructor(listener: CopyListener, retry: StartCopyRead) {
    this.#listener = listener;
    this.#retry = retry;
  }

  complete(object: Buffer | undefined): void {
    this.#takeListener()?.onCopy(object);
  }

  /** See DirectRead.fail(). */
  fail({ member, rules }: DirectBatchOptions, key: KeySpan, isSilent: boolean): void {
    const retry = isSilent && this.#listener !== undefined ? this.#retry : undefined;
    this.#retry = undefined;
    if (!retry?.(rules, this, key, member)) this.#takeListener()?.onUnconfirmed();
  }

  #takeListener(): CopyListener | undefined {
    const listener = this.#listener;
    this.#listener = undefined;
    return listener;
  }
}

/** The read of one CopyRequest. */
export class CopyRead extends DirectRead {
  readonly #request: CopyRequest;

  constructor(request: CopyRequest, readers: Readers) {
    super(readers);
    this.#request = request;
  }

  complete(): void {
    const { bytes, from, length, versionLength } = this;
    this.#request.complete(versionLength === 0 ? undefined : bytes?.subarray(from, from + length));
  }

  protected onFailure(options: DirectBatchOptions, key: KeySpan, isSilent: boolean): void {
    this.#request.fail(options, key, isSilent);
  }
}
