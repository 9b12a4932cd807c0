// Direct reads that return the stored object, for callers that interpret it themselves. They are
// never forwarded. If a primary is late or unreachable, R primaries without it are asked once more,
// and the first result wins.

import type { Clock } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { type DirectBatchOptions, DirectRead, type Readers } from './direct-reads.ts';
import type { Rules } from './replica-sets.ts';

/** The wait for late responses when no further primary can be asked. */
const LATE_MS_MAX = 500;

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
  readonly #clock: Clock;

  constructor(listener: CopyListener, retry: StartCopyRead, clock: Clock) {
    this.#clock = clock;
    this.#listener = listener;
    this.#retry = retry;
  }

  complete(object: Buffer | undefined): void {
    this.#takeListener()?.onCopy(object);
  }

  /** See DirectRead.fail(). */
  fail({ member, rules }: DirectBatchOptions, key: KeySpan, isSilent: boolean): void {
    if (this.#listener === undefined) return;
    const retry = this.#retry;
    this.#retry = undefined;
    const giveUp = () => this.#takeListener()?.onUnconfirmed();
    if (!isSilent) giveUp();
    else if (!retry?.(rules, this, key, member)) this.#clock.after(LATE_MS_MAX, giveUp);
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

  complete(): boolean {
    const { bytes, from, length, versionLength } = this;
    this.#request.complete(versionLength === 0 ? undefined : bytes?.subarray(from, from + length));
    return true;
  }

  protected onFailure(options: DirectBatchOptions, key: KeySpan, isSilent: boolean): void {
    this.#request.fail(options, key, isSilent);
  }
}
