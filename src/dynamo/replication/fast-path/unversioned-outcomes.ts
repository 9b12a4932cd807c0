// The outcomes of batched requests for a command that needs no dot, context, time or expiry. Each
// of these objects is filled again for the next key, so a key costs only the copy of its value.

import type { Dot } from '../../causality/dot.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { GetOutcome, Receipt, WriteOk, WriteReceipt } from '../../protocol/request.ts';

const NO_DOT = { actor: 0, counter: 0 } as Dot;
export const NO_VALUE: Buffer = Buffer.alloc(0);

export class UnversionedOutcomes {
  readonly #live = { value: NO_VALUE, expiresAt: 0, dot: NO_DOT, time: 0 };
  #found: GetOutcome | undefined;
  #missing: GetOutcome | undefined;
  #written: WriteOk | undefined;

  /** All reads report the first receipt. Call this before foundOutcome(). */
  noteFound(receipt: Receipt): void {
    this.#found ??= { kind: 'found', values: [this.#live], context: EMPTY_VECTOR, receipt };
  }

  /** The outcome is valid until the next call. */
  foundOutcome(value: Buffer): GetOutcome {
    this.#live.value = value;
    return this.#found as GetOutcome;
  }

  missingOutcome(receipt: Receipt): GetOutcome {
    return (this.#missing ??= { kind: 'missing', context: EMPTY_VECTOR, receipt });
  }

  /** Each write reports its own receipt, because WAIT counts the nodes in it. */
  writtenOutcome(receipt: WriteReceipt): WriteOk {
    if (this.#written?.receipt !== receipt) {
      this.#written = {
        kind: 'ok',
        dot: NO_DOT,
        context: EMPTY_VECTOR,
        previous: undefined,
        receipt,
      };
    }
    return this.#written;
  }
}
