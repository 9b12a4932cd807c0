// The local copy of a key in an active-active keyspace, while a batch of direct writes changes it
// in memory. Each write gets its own dot, and only the last object is stored and replicated.
//
// The owner holds the key lock from the first write until it has stored that object.

import { encodeObject } from '../../causality/object-format.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { decide } from '../../objects/change.ts';
import type { DirectStep } from '../../objects/direct-execution.ts';
import { type Author, encodeChecked, nextObject } from '../../objects/next-object.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { WriteRequest } from '../../protocol/request.ts';
import type { Issuer } from '../../protocol/write-guard.ts';
import { mayWriteDirectly } from '../register/split-rules.ts';
import type { GuardedWrite } from './stale-write-guard.ts';

/** Who has asked for a write. See GuardedWrite. */
export interface DirectWriter {
  readonly issuer: Issuer;
  readonly onlyAdds?: boolean;
}

interface DirectCopyOptions {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  /** Throws STALE_WRITE. */
  authorOf(write: Omit<GuardedWrite, 'erasedTime'>): Author;
}

const NEEDS_LOG: DirectStep = { kind: 'needs-log' };

export class DirectCopy {
  readonly keyspace: Keyspace;
  /** The cluster time at which all writes of the batch are decided. */
  readonly nowMs: number;
  /** The owner replaces this after each command that has succeeded. */
  object: StoredObject;
  readonly #options: DirectCopyOptions;

  constructor(object: StoredObject, options: DirectCopyOptions) {
    this.keyspace = options.keyspace;
    this.nowMs = options.nowMs;
    this.object = object;
    this.#options = options;
  }

  /**
   * Returns the successor of `known`, and changes nothing. Throws STALE_WRITE and the errors of
   * decide() and encodeChecked().
   */
  apply(known: StoredObject, request: WriteRequest, writer: DirectWriter): DirectStep {
    const { keyspace, nowMs } = this;
    if (!mayWriteDirectly(request, known, nowMs)) return NEEDS_LOG;
    // A delete that finds nothing writes nothing, so it cannot erase a write that it has not seen.
    const decision = decide(keyspace, known, request, nowMs);
    if (decision.kind === 'condition-failed') return decision;
    const author = this.#options.authorOf({ keyspace, request, known, ...writer });
    const { change } = request;
    const isCollection = change.kind === 'put' ? change.isCollection : undefined;
    // A string may be a view of a buffer that its caller reuses.
    const isReused = change.kind === 'put' && !isCollection;
    const value = isReused ? Buffer.from(decision.value) : decision.value;
    const { dot, object } = nextObject(
      keyspace,
      known,
      { ...decision, value, isCollection },
      { author, order: undefined, mayCount: false, purgedTime: 0, nowMs },
    );
    // Encoding each object of a batch would be slow, and only a large value can reach the limit.
    if (2 * value.length > keyspace.limits.objectBytesMax) {
      const before = { siblings: known.siblings.length, bytes: encodeObject(known).length };
      encodeChecked(keyspace, object, before);
    }
    return { kind: 'applied', dot, object, previous: decision.previous };
  }
}
