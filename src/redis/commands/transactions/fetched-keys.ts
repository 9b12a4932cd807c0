// The surroundings in which a transaction that only reads runs on its client's node, after quorum
// reads have fetched its keys (routing/local-reads.ts). The transaction is declined if it needs
// more than these values: a further key, a page, or a write.

import { toByteString } from '../../../base/byte-strings.ts';
import type { Execution, StoredPages } from '../../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { LiveValue } from '../../../dynamo/protocol/request.ts';
import { NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import { DECLINED } from '../call.ts';
import type { KnownOutcome } from './key-version.ts';

const UNAVAILABLE_PAGES: StoredPages = {
  id: NO_PAGES,
  read: decline,
  prefetch: decline,
  write: decline,
  free: decline,
  detach: decline,
  moveTo: decline,
};

export class FetchedKeys implements Execution {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  readonly isIncomplete = false;
  readonly laterCommandCount = 0;
  readonly hasRefusedSlot = false;
  readonly heads = new HeadCache();
  readonly #outcomes: ReadonlyMap<string, KnownOutcome>;

  /** `outcomes` maps the byte strings of the keys. No value had expired at `nowMs`. */
  constructor(keyspace: Keyspace, outcomes: ReadonlyMap<string, KnownOutcome>, nowMs: number) {
    this.keyspace = keyspace;
    this.nowMs = nowMs;
    this.#outcomes = outcomes;
  }

  get(key: Buffer): KnownOutcome {
    return this.#outcomes.get(toByteString(key)) ?? decline();
  }

  peek(key: Buffer): LiveValue | undefined {
    const outcome = this.get(key);
    return outcome.kind === 'found' ? outcome.values[0] : undefined;
  }

  hadKey(key: Buffer): boolean {
    return this.peek(key) !== undefined;
  }

  pagesOf(): StoredPages {
    return UNAVAILABLE_PAGES;
  }

  write(): never {
    return decline();
  }

  awaitRunningCommands(): never {
    return decline();
  }

  // The run holds up no other command and writes nothing, so these methods have nothing to do.

  refusalOf(): undefined {}

  load(): undefined {}

  requireLargeTransaction(): void {}

  undo(): void {}

  decline(): void {}
}

function decline(): never {
  throw DECLINED;
}
