// Stores the batches of copies from other nodes. Ordinary items are processed without allocating an
// object. For the remaining items, the reply either waits or lists them.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { readVersion } from '../../causality/object-format.ts';
import { descends } from '../../causality/version-vector.ts';
import { DeferredItems } from '../../local-data/key-loads.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type {
  ItemsRequest,
  OtherCopy,
  Reply,
  StoreRequest,
} from '../../protocol/messages/messages.ts';
import { ACCEPTED } from '../register/put-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type FastPathCopies, ON_DISK } from '../replica/fast-path-copies.ts';
import { RebuildChecks } from './rebuild-checks.ts';

/** Handles a request to store a single copy. */
type StoreCopy = (request: StoreRequest, sender: MemberIndex | undefined) => MaybePromise<Reply>;

export class BatchResponder {
  readonly #context: ReplicationContext;
  readonly #copies: FastPathCopies;
  readonly #store: StoreCopy;

  constructor(context: ReplicationContext, store: StoreCopy) {
    this.#context = context;
    this.#copies = context.replica.createFastPath();
    this.#store = store;
  }

  /** Resolves when all copies are durable. Throws or rejects if one of them cannot be stored. */
  storeMany(request: ItemsRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { stalls } = this.#context;
    if (!stalls.holdsBatches) return this.#storeAll(request, sender);
    // Copy the items, because the frame buffer is reused during the wait.
    const held = { ...request, items: Buffer.from(request.items) };
    return stalls.stallBatch(held.items.length, () => this.#storeAll(held, sender));
  }

  #storeAll(
    { keyspace, items }: ItemsRequest,
    sender: MemberIndex | undefined,
  ): MaybePromise<Reply> {
    const { view } = this.#context;
    const reader = new ItemReader(keyspace, items);
    const storing: StoreProgress = { keyspace: view.keyspace(keyspace), sender, lastSequence: 0 };
    let checks: RebuildChecks | undefined;
    while (reader.next()) {
      const isKnown = this.#isKnown(storing, reader.key);
      if (!isKnown && (checks ??= new RebuildChecks(this.#context, keyspace)).add(reader)) continue;
      this.#storeItem(storing, reader, isKnown, true);
    }
    if (storing.lastSequence > 0) this.#context.rollback.shareSync();
    if (storing.deferred?.count) this.#storeDeferred(storing, storing.deferred);
    if (checks === undefined) return this.#replyWhenStored(storing);
    // Copy the items, because the frame buffer is reused during the check.
    return this.#storeAfter(checks, storing, new ItemReader(keyspace, Buffer.from(items)));
  }

  /** Whether this node cannot have lost a write of the key that the coordinator is missing. */
  #isKnown({ keyspace }: StoreProgress, key: KeySpan): boolean {
    const { rebuild, view } = this.#context;
    // While a slot is filling, its current primaries are responsible for earlier writes.
    return !rebuild.isRebuilding(key) || view.isFilling(keyspace, key.slot);
  }

  #storeDeferred(storing: StoreProgress, deferred: DeferredItems): void {
    storing.loading = deferred.forEachLoaded((reader) => {
      this.#storeItem(storing, reader, this.#isKnown(storing, reader.key));
    });
    this.#context.stalls.countItems(deferred.count, storing.loading);
  }

  async #storeAfter(checks: RebuildChecks, storing: StoreProgress, reader: ItemReader) {
    const unconfirmed = await checks.findUnconfirmed();
    while (reader.next()) {
      const { index } = reader;
      if (checks.indexes.has(index)) this.#storeItem(storing, reader, !unconfirmed.has(index));
    }
    return this.#replyWhenStored(storing);
  }

  /** See #isKnown(). With `mayDefer`, an item whose key is on disk is left for later. */
  #storeItem(storing: StoreProgress, reader: ItemReader, isKnown: boolean, mayDefer = false): void {
    const { index, key, value } = reader;
    const { view } = this.#context;
    // The sender may have a newer topology, in which this node is about to hold the slot.
    if (!view.isChanging && isStray(view, storing.keyspace, key.slot)) throw slotNotHeldError();
    const sequence = isKnown ? this.#copies.merge(key, value, storing.sender ?? 'other-nodes') : 0;
    if (sequence > 0) {
      storing.lastSequence = sequence;
      storing.delayed = this.#copies.durable ?? storing.delayed;
      return;
    }
    if (sequence === ON_DISK && mayDefer) {
      storing.deferred ??= new DeferredItems(this.#context, key.keyspace);
      if (storing.deferred.add(reader)) return;
    }
    // Copy the key and object, because the frame buffer is reused while the write waits for the
    // disk.
    const at = { keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) };
    const object = Buffer.from(value.view());
    const single = this.#storeOne(index, { kind: 'store-copy', ...at, object }, storing.sender);
    // Prevents an unhandled rejection: the promise is not awaited if a later item is rejected.
    single.catch(() => undefined);
    (storing.single ??= []).push(single);
  }

  #replyWhenStored(storing: StoreProgress): MaybePromise<Reply> {
    if (storing.loading === undefined) return this.#replyWhenVisible(storing);
    return storing.loading.then(() => this.#replyWhenVisible(storing));
  }

  #replyWhenVisible({
    delayed,
    keyspace,
    lastSequence,
    single,
  }: StoreProgress): MaybePromise<Reply> {
    const { replica } = this.#context;
    const visible = replica.whenVisible(keyspace, { sequence: lastSequence });
    const ready = delayed === undefined ? visible : Promise.all([visible, delayed]);
    if (single === undefined)
      return ready === undefined ? ALL_STORED : ready.then(() => ALL_STORED);
    // Prevents an unhandled rejection: the promise is not awaited if a single copy is rejected.
    ready?.catch(() => undefined);
    return this.#replyWhenAllStored(ready, single);
  }

  async #storeOne(
    index: number,
    request: StoreRequest,
    sender: MemberIndex | undefined,
  ): Promise<OtherCopy | undefined> {
    const reply = await this.#store(request, sender);
    if (reply.kind !== 'stored') return undefined;
    const { context, verdict } = reply;
    const sent = readVersion(new ByteReader(request.object)).context;
    const isOutranked = verdict !== undefined && verdict !== ACCEPTED;
    return descends(sent, context) && !isOutranked ? undefined : { index, context, verdict };
  }

  async #replyWhenAllStored(
    durable: MaybePromise<unknown>,
    single: readonly Promise<OtherCopy | undefined>[],
  ): Promise<Reply> {
    const storing = Promise.all(single);
    this.#context.stalls.countItems(single.length, storing);
    const others = await storing;
    await durable;
    return { kind: 'stored-many', others: others.filter((other) => other !== undefined) };
  }
}

/**
 * Whether the slot has moved away from this node. A late copy must then not be stored, because
 * nothing would ever remove it. Until all nodes know of the migration, some still rely on this
 * node.
 */
export function isStray(view: ClusterView, keyspace: Keyspace, slot: Slot): boolean {
  return view.epoch > 1 && view.isSettled && !view.replicas(keyspace, slot).includes(view.self);
}

export function slotNotHeldError(): KvorumError {
  const why =
    'this node does not hold the slot: the sender and this node have different topologies';
  return new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Retry the request.');
}

const ALL_STORED: Reply = { kind: 'stored-many', others: [] };

interface StoreProgress {
  readonly keyspace: Keyspace;
  readonly sender: MemberIndex | undefined;
  /** Sequence number of the latest copy that was stored on the fast path. */
  lastSequence: number;
  /** Resolves when the engine's throttling delay has passed for the last such copy that has one. */
  delayed?: Promise<void> | undefined;
  deferred?: DeferredItems;
  /** Resolves when the deferred items are stored, or are among `single`. */
  loading?: Promise<void>;
  /** The copies that are stored individually. */
  single?: Promise<OtherCopy | undefined>[];
}
