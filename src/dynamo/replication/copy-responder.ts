// Serves the requests of other nodes to read or store a single copy of this replica.

import { ByteReader } from '../../base/bytes.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { KeySpan } from '../../parts/storage/engine.ts';
import { decodeObject, encodeObject, readVersion } from '../causality/object-format.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../protocol/addressing.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type {
  HintRequest,
  Reply,
  Request,
  StoreRequest,
  VersionReply,
  Watermarks,
  WatermarksRequest,
} from '../protocol/messages/messages.ts';
import type { Coordinator } from './coordinator/coordinator.ts';
import { readVersionBytes } from './fast-path/reads/read-responder.ts';
import { isFallbackWithPrimaries } from './quorum/located-key.ts';
import { combineVerdicts, judgePut } from './register/put-rules.ts';
import type { ReplicationContext } from './replica/context.ts';
import type { FullDiskNotice } from './replica/full-disk-notice.ts';
import type { MergeResult } from './replica/replica.ts';

export class CopyResponder {
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #fullDisk: FullDiskNotice;

  constructor(context: ReplicationContext, coordinator: Coordinator, fullDisk: FullDiskNotice) {
    this.#context = context;
    this.#coordinator = coordinator;
    this.#fullDisk = fullDisk;
  }

  readVersion(at: KeyAt): MaybePromise<Reply> {
    return thenOrNow(readVersionBytes(this.#context, at), (found) => this.#versionReply(at, found));
  }

  readObject(at: KeyAt & Pick<Request, 'kind'>): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    const reading = replica.read(view.keyspace(at.keyspace), at);
    const copy = at.kind === 'read-tentative' ? reading : replica.tentative.settle(at, reading);
    return thenOrNow(copy, (found) => {
      return objectReply(found, replica.objectOf(at, undefined));
    });
  }

  #versionReply(at: KeyAt, found: Buffer | undefined): Reply {
    const { rebuild, replica, view } = this.#context;
    const version = versionOf(found, replica.objectOf(at, undefined));
    const isIncomplete = rebuild.isRebuilding(at) || replica.marks.isDropped(at, version?.context);
    const reply: VersionReply = replica.expiryMarks.has(new KeySpan().of(at))
      ? { kind: 'version', version, hasExpiryMark: true }
      : { kind: 'version', version };
    const isOldCopy = found !== undefined && isFallbackWithPrimaries(view, at);
    if (isIncomplete || isOldCopy) return { ...reply, isRebuilding: true };
    return reply;
  }

  /**
   * The reply must report the logged writes that the coordinator has missed, so marks come first.
   */
  store(request: StoreRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    // The leader that ends an intent may be waiting for this put, so the verdict covers the intent.
    const version = readVersion(new ByteReader(request.object));
    const passesIntents = replica.givesVerdicts(view.keyspace(request.keyspace), version);
    const intended = passesIntents ? replica.marks.findIntended(request) : undefined;
    const applying = replica.marks.whenApplied(request, { sender, isWrite: true, passesIntents });
    const store = () => this.#storeNow(request, sender);
    const storing = applying?.then(store) ?? store();
    if (intended === undefined) return storing;
    return thenOrNow(storing, (reply) => {
      if (reply.kind !== 'stored') return reply;
      const verdict = judgePut(version, decodeObject(intended));
      return { ...reply, verdict: combineVerdicts(reply.verdict, verdict) };
    });
  }

  #storeNow(request: StoreRequest, sender: MemberIndex | undefined): MaybePromise<Reply> {
    const { rebuild, replica, view } = this.#context;
    const keyspace = view.keyspace(request.keyspace);
    // While a slot is filling, its current primaries are responsible for earlier writes.
    const isKnown =
      !rebuild.isRebuilding(request) ||
      view.isFilling(view.keyspace(request.keyspace), request.slot);
    const merge = () => this.#merge(keyspace, request, sender);
    if (isKnown && !replica.marks.isDropped(request)) return merge();
    // The reply reports which writes the coordinator was missing (register/put-rules.ts).
    return this.#coordinator.learn(keyspace, request).then(merge);
  }

  #merge(
    keyspace: Keyspace,
    request: StoreRequest,
    sender: MemberIndex | undefined,
  ): MaybePromise<Reply> {
    const { replica, stalls } = this.#context;
    const { object } = request;
    const merging = stalls.run(object.length, () => {
      const use = this.#fullDisk.admitCopy(object.length);
      return replica.merge(keyspace, request, object, { use, source: sender ?? 'other-nodes' });
    });
    return this.#replyWhenStored(keyspace, merging);
  }

  storeHint(request: HintRequest): MaybePromise<Reply> {
    const { replica, stalls, view } = this.#context;
    const keyspace = view.keyspace(request.keyspace);
    const { object, target } = request;
    const merge = () => replica.mergeFor(target, keyspace, request, object);
    return this.#replyWhenStored(keyspace, stalls.run(object.length, merge));
  }

  #replyWhenStored(keyspace: Keyspace, merging: MaybePromise<MergeResult>): MaybePromise<Reply> {
    return thenOrNow(merging, (merged) => {
      const visible = this.#context.replica.whenVisible(keyspace, merged);
      const { context, verdict } = merged;
      return thenOrNow(visible, (): Reply => ({ kind: 'stored', context, verdict }));
    });
  }
}

export function watermarksIn(
  { rebuild, watermarks }: ReplicationContext,
  { keyspace, slots }: WatermarksRequest,
): Watermarks {
  const requestedSlots = SlotSet.ofBits(slots);
  const found = watermarks.slotWatermarksIn(keyspace, requestedSlots);
  const rebuilding = [...rebuild.slotsIn(keyspace).intersection(requestedSlots)];
  const whole = watermarks.keyspaceWatermarkOf(keyspace);
  return { kind: 'watermarks', whole, watermarks: found, rebuilding };
}

/** `absent` is the object that represents a missing key: see PurgeWatermarks.objectAt. */
export function objectReply(found: Buffer | undefined, absent: StoredObject): Reply {
  if (found !== undefined || absent === EMPTY_OBJECT) return { kind: 'object', object: found };
  return { kind: 'object', object: encodeObject(absent) };
}

function versionOf(found: Buffer | undefined, absent: StoredObject): ObjectVersion | undefined {
  if (found !== undefined) return readVersion(new ByteReader(found));
  return absent === EMPTY_OBJECT ? undefined : absent;
}
