// Writes the strings of a restore on the fast path. A batch goes to a primary of its keys, which
// treats each item like a put with WriteRequest.before. The restorer writes the items that are
// declined one by one.
//
// The batches serve the restores into a keyspace that has keys, where a table cannot replace a live
// value. Key by key, these take two to three times the CPU time, and about six times the syncs.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { localFirst } from '../../../dynamo/protocol/cluster-view.ts';
import { BatchItems, ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { Reply, RestoreManyRequest } from '../../../dynamo/protocol/messages/messages.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import type { LocalRequests } from '../../../dynamo/protocol/request.ts';
import {
  BATCHED_VALUE_BYTES_MAX,
  type Failure,
  FastPathValue,
  type GetOutcome,
  type PreparedReplies,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { BACKGROUND } from '../../../dynamo/protocol/write-guard.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { expectReply } from '../slot-reads/copy-source.ts';

/** Clients wait while a batch is written, which takes a few milliseconds for this many keys. */
const BATCH_KEYS = 1_024;

export interface SavedKey {
  readonly at: KeyAt;
  /** The encoded object in the backup. */
  readonly saved: Buffer;
}

export class RestoreBatches {
  readonly #context: ReplicationContext;
  readonly #sendRequest: SendRequest;

  constructor(context: ReplicationContext, sendRequest: SendRequest) {
    this.#context = context;
    this.#sendRequest = sendRequest;
  }

  /**
   * Writes keys of one keyspace, and returns the keys that were declined. Rejects with NO_ANSWER or
   * the error of a primary.
   */
  async write<Key extends SavedKey>(keys: readonly Key[], before: HybridTime): Promise<Key[]> {
    const declined: Key[] = [];
    for (let from = 0; from < keys.length; from += BATCH_KEYS) {
      const batches = Map.groupBy(keys.slice(from, from + BATCH_KEYS), (key) => this.#route(key));
      const sending = batches.entries().map(async ([member, batch]) => {
        declined.push(...(member === undefined ? batch : await this.#send(member, batch, before)));
      });
      await Promise.all(sending);
    }
    return declined;
  }

  #route({ at, saved }: SavedKey): MemberIndex | undefined {
    const { view } = this.#context;
    const isLarge = at.key.length > SMALL_PART_BYTES_MAX || saved.length > BATCHED_VALUE_BYTES_MAX;
    if (isLarge) return undefined;
    const primaries = view.primaries(view.keyspace(at.keyspace, at.slot), at.slot);
    if (primaries.includes(view.self)) return view.self;
    return localFirst(view, primaries).find((member) => view.isAlive(member));
  }

  async #send<Key extends SavedKey>(member: MemberIndex, keys: Key[], before: HybridTime) {
    const items = BatchItems.take();
    const span = new KeySpan();
    for (const { at, saved } of keys) {
      const from = items.begin(span.of(at), saved.length);
      items.buffer.set(saved, from);
      items.end(from, from + saved.length);
    }
    const { keyspace } = span;
    const request = { kind: 'restore-many', keyspace, before, items: items.view() } as const;
    const { declined } = expectReply(await this.#sendRequest(member, request), 'restored-many');
    items.release();
    return declined.map((index) => keys[index] as Key);
  }
}

/** The part of the primary. Rejects with OVERLOADED, BAD_BYTES, NO_ANSWER or a disk error. */
export async function restoreMany(
  context: ReplicationContext,
  local: LocalRequests,
  { keyspace, before, items }: RestoreManyRequest,
): Promise<Reply> {
  context.admission.checkHardLimit('write', items.length);
  const copies = context.replica.createFastPath();
  const outcomes = new PutOutcomes(before);
  const saved = new PlainObject();
  const put = new FastPathValue();
  let hasLoaded = false;
  for (const reader = new ItemReader(keyspace, items); reader.next();) {
    const { index, key, value } = reader;
    let found = copies.peek(key);
    if (copies.isOnDisk && !hasLoaded) {
      hasLoaded = true;
      await loadKeys(local, keyspace, reader.fromCurrent());
      found = copies.peek(key);
    }
    const isOlder = found === 'absent' || (found === 'found' && copies.time <= before);
    if (isOlder && saved.read(value.bytes, value.from, value.length) && !saved.isTombstone) {
      put.pointAt(saved.bytes, saved.valueFrom, saved.valueLength);
      put.expiresAt = saved.expiresAt;
      outcomes.index = index;
      if (local.put(key, put, outcomes)) continue;
    }
    outcomes.declined.push(index);
  }
  await outcomes.waitForAll();
  return { kind: 'restored-many', declined: outcomes.declined };
}

async function loadKeys(local: LocalRequests, keyspace: KeyspaceNumber, items: Buffer) {
  const loads = [];
  for (const reader = new ItemReader(keyspace, items); reader.next();) {
    const loading = local.load(reader.key);
    if (loading !== undefined) loads.push(loading);
  }
  await Promise.all(loads);
}

export function unconfirmedWriteError(): KvorumError {
  const why = 'the write of a restored key was not confirmed in time';
  const fix = 'Run the restore again; keys that were already restored are left unchanged.';
  return new KvorumError('NO_ANSWER', why, fix);
}

/** Collects the outcomes of a batch. The number of a reply is the index of its item. */
class PutOutcomes implements PreparedReplies {
  readonly mayForward = false;
  readonly isForwarded = false;
  readonly issuer = BACKGROUND;
  readonly valueBytesMax = 0;
  readonly before: HybridTime;
  readonly declined: number[] = [];
  /** The item that is being offered to the fast path. */
  index = 0;
  #pendingCount = 0;
  #error: unknown;
  #onFinished: (() => void) | undefined;

  constructor(before: HybridTime) {
    this.before = before;
  }

  expectValue(): never {
    throw new Error('a batch of a restore has no reads');
  }

  expectMissing(): never {
    return this.expectValue();
  }

  expectWritten(): number {
    this.#pendingCount += 1;
    return this.index;
  }

  confirm(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) this.#onFinished?.();
  }

  correct(index: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    if (outcome.kind === 'condition-failed') this.declined.push(index);
    else if (outcome.kind === 'failed') this.#error ??= outcome.error;
    else if (outcome.kind !== 'ok') this.#error ??= unconfirmedWriteError();
    this.confirm();
  }

  async waitForAll(): Promise<void> {
    if (this.#pendingCount > 0) await new Promise<void>((resolve) => (this.#onFinished = resolve));
    if (this.#error !== undefined) throw this.#error;
  }
}
