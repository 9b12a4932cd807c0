// What a transaction across groups has in one replica group: its locks, and the ids for its new
// collections.

import { assert } from '../../../base/assert.ts';
import type { Slot } from '../../../base/ids.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import { decodeWith, LOCK_REPLY } from '../../../dynamo/protocol/messages/commit-codec.ts';
import type { LockReply, LockRequest } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import type { Group } from '../log/group.ts';
import type { CallOptions, CommitCalls } from '../proposals/commit-calls.ts';
import type { ProposalResult } from '../proposals/proposal.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';

export type LockOwner = Pick<LockRequest, 'id' | 'neverWaits' | 'sinceMs'>;

export class LockedGroup {
  readonly group: Group;
  /** A slot of the group, which selects its leader and its settings. */
  readonly slot: Slot;
  /** The records that have yet to be locked and read. */
  wanted: BatchRecord[] = [];
  /** The leader's last reply. Undefined while the transaction has no locks here. */
  reply: LockReply | undefined;
  /** Set if no leader has answered a request for locks. */
  failure: ProposalResult | undefined;
  /**
   * A leader may load all requested keys from its disk, although its answer holds only the first
   * few large values. So a request asks for at most twice as many keys as an answer has held.
   */
  requestKeysMax = Number.POSITIVE_INFINITY;
  readonly #calls: CommitCalls;
  readonly #owner: LockOwner;
  readonly #collectionIds: CollectionId[] = [];
  /** The number of collection ids for which the current run has asked. */
  #usedIdCount = 0;
  #isRenewing = false;

  constructor(calls: CommitCalls, owner: LockOwner, { group, slot }: { group: Group; slot: Slot }) {
    this.group = group;
    this.slot = slot;
    this.#calls = calls;
    this.#owner = owner;
  }

  get needsRequest(): boolean {
    if (this.wanted.length > 0) return true;
    return this.failure === undefined && this.#usedIdCount > this.#collectionIds.length;
  }

  beginRun(): void {
    this.#usedIdCount = 0;
  }

  /** Returns undefined if the next request must fetch further ids. */
  takeCollectionId(): CollectionId | undefined {
    assert(this.failure === undefined, 'no run waits for ids that cannot be fetched');
    return this.#collectionIds[this.#usedIdCount++];
  }

  /** Resolves with undefined if the earlier locks are lost, or if `failure` is set. */
  async lock(keys: readonly SlotKey[], newPages?: Buffer): Promise<LockReply | undefined> {
    if (this.failure !== undefined) return undefined;
    // A large transaction repeats only the command that has missed an id, and so takes the next id.
    const lacksIds = this.#usedIdCount > this.#collectionIds.length;
    const collectionCount = lacksIds ? 2 * this.#usedIdCount : 0;
    const result = await this.#send(keys, collectionCount, newPages ? { newPages } : {});
    if (result.kind !== 'executed') {
      this.failure = result;
      return undefined;
    }
    const reply = decodeWith(LOCK_REPLY, result.result);
    if (reply === undefined) return undefined;
    this.reply = reply;
    const isPartial = reply.keys.length < keys.length;
    this.requestKeysMax = Math.max(2 * reply.keys.length, isPartial ? 1 : this.requestKeysMax);
    for (let at = 0; at < collectionCount; at++)
      this.#collectionIds.push(reply.firstCollectionId + at);
    return reply;
  }

  /** Renews the lease of the locks. Resolves with `lost` if the leader does not have them. */
  async renew(extraLeaseMs: number): Promise<'lost' | undefined> {
    if (this.reply === undefined || (this.#isRenewing && extraLeaseMs === 0)) return undefined;
    this.#isRenewing = true;
    const result = await this.#send([], 0, { extraLeaseMs });
    this.#isRenewing = false;
    const isLost =
      result.kind === 'executed' && decodeWith(LOCK_REPLY, result.result) === undefined;
    return isLost ? 'lost' : undefined;
  }

  #send(keys: readonly SlotKey[], collectionCount: number, options: CallOptions) {
    const grant = this.reply?.grant;
    const request = { kind: 'lock', ...this.#owner, grant, keys, collectionCount } as const;
    return this.#calls.send(this.group, request, { ...options, slot: this.slot });
  }
}
