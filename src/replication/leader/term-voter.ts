// Handles requests from the leaders of slots in linearizable keyspaces. A node that has lost its
// disk, or is newly assigned a slot, may be missing promises and writes. Until its rebuild
// completes, it stores the writes it receives but does not vote.

import type { ByteSpan } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { OtherCopy } from '../../protocol/copies.ts';
import type { ItemsRequest, Reply } from '../../protocol/messages.ts';
import type { TermCopies, TermRequest, TermResponse } from '../../protocol/term-messages.ts';
import type { Engine, KeySpan } from '../../storage/engine.ts';
import type { Digest } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { FastPathCopies } from '../replica/fast-path-copies.ts';
import { termIn, termOf, WRITES_PER_TERM } from '../replica/term-store.ts';
import { intentKeyOf } from './intent.ts';

/** The result for one copy in a batch. `reply` is undefined if the copy could not be stored. */
interface CopyResult {
  readonly index: number;
  readonly reply: Reply | undefined;
}

export class TermVoter {
  readonly #context: ReplicationContext;
  readonly #copies: FastPathCopies;
  readonly #incoming = new PlainObject();

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#copies = new FastPathCopies(context, context.replica);
  }

  /** Handles a term request. Rejects with the errors of Engine.write and Engine.get. */
  respond(request: TermRequest): MaybePromise<Reply> {
    switch (request.kind) {
      case 'ask-terms':
        return this.#promiseTerms(request);
      case 'learn-key':
        return this.#readKey(request);
      case 'keep-together':
        return this.#storeCopy(request);
      case 'read-terms':
        return this.#read(request);
      case 'read-clock':
        return { kind: 'clock', ms: Math.floor(this.#context.peers.clockMs()) };
    }
  }

  /**
   * Stores a batch of copies with the same rules as #storeCopy. In the common case, where the
   * slot's leader is known, no object is allocated per copy. Throws or rejects with the errors of
   * Engine.write and Engine.get.
   */
  keepMany({ keyspace, items }: ItemsRequest): MaybePromise<Reply> {
    const reader = new ItemReader(keyspace, items);
    const kept: { readonly index: number; readonly at: SlotAt }[] = [];
    const single: Promise<CopyResult>[] = [];
    let last = 0;
    while (reader.next()) {
      const { index, key, value } = reader;
      const sequence = this.#mayStore(key, value) ? this.#copies.merge(key, value) : 0;
      if (sequence > 0) {
        last = sequence;
        kept.push({ index, at: { keyspace, slot: key.slot } });
        continue;
      }
      // Copy the key and object, because the frame buffer is reused while the write waits for the
      // disk.
      const object = Buffer.from(value.view());
      const copies = [{ key: Buffer.from(key.view()), object }];
      const term = termOf(decodeObject(object));
      const keeping = this.#storeCopy({ keyspace, slot: key.slot, term, copies });
      single.push(
        keeping.then(
          (reply) => ({ index, reply }),
          () => ({ index, reply: undefined }),
        ),
      );
    }
    const { engine } = this.#context;
    const durable = last > engine.durableSequence() ? engine.whenDurable(last) : undefined;
    if (durable === undefined && single.length === 0) return this.#replyToStoredBatch(kept, []);
    return Promise.all([Promise.all(single), durable]).then(([each]) =>
      this.#replyToStoredBatch(kept, each),
    );
  }

  /** Whether this node votes for the slot and has promised exactly the object's term. */
  #mayStore(key: KeySpan, { bytes, from, length }: ByteSpan): boolean {
    const object = this.#incoming;
    if (!object.read(bytes, from, length)) return false;
    return this.#context.terms.promised(key) === termIn(object.time) && this.#hasVote(key);
  }

  #replyToStoredBatch(
    kept: readonly { readonly index: number; readonly at: SlotAt }[],
    single: readonly CopyResult[],
  ): Reply {
    const refused: number[] = [];
    const others: OtherCopy[] = [];
    // The slot may have migrated, or the disk may have failed, during the log write.
    for (const { at, index } of kept) if (!this.#hasVote(at)) refused.push(index);
    for (const { index, reply } of single) {
      if (reply?.kind !== 'stored-many') refused.push(index);
      else for (const { context } of reply.others) others.push({ index, context });
    }
    return { kind: 'kept-many', refused, others };
  }

  /** Reports the keys for which this node cannot confirm that the sender leads the slot. */
  confirmMany({ keyspace, items }: ItemsRequest): MaybePromise<Reply> {
    const { terms } = this.#context;
    const reader = new ItemReader(keyspace, items);
    const differing: number[] = [];
    const pending: Promise<void>[] = [];
    while (reader.next()) {
      const { index, key, value } = reader;
      const term = value.bytes.readUInt32BE(value.from);
      if (terms.promised(key) !== term || !this.#hasVote(key)) {
        differing.push(index);
        continue;
      }
      const promise = terms.promise(key, term);
      if (promise instanceof Promise) pending.push(promise);
    }
    const reply: Reply = { kind: 'compared-many', differing };
    return pending.length === 0 ? reply : Promise.all(pending).then(() => reply);
  }

  async #promiseTerms(request: Extract<TermRequest, { kind: 'ask-terms' }>): Promise<Reply> {
    const { engine, terms } = this.#context;
    const { keyspace, isNew } = request;
    const pending: (void | Promise<void>)[] = [];
    const granted = request.terms.map(({ slot, term }) => {
      const at = { keyspace, slot };
      const known = terms.promised(at);
      const isPromised = this.#hasVote(at) && (isNew ? known < term : known <= term);
      if (isPromised) pending.push(terms.promise(at, term));
      return isPromised;
    });
    // The data that the digests cover precedes the promise in the log, so it is durable once the
    // promise is durable.
    const digests = request.terms.map(({ slot }) => slotDigest(engine, { keyspace, slot }));
    await Promise.all(pending);
    const replies = request.terms.map(({ slot }, index): TermResponse => {
      const term = terms.promised({ keyspace, slot });
      return { isPromised: granted[index] === true, term, digest: digests[index] as Digest };
    });
    return { kind: 'terms', replies };
  }

  async #readKey(request: Extract<TermRequest, { kind: 'learn-key' }>): Promise<Reply> {
    const { engine, replica, terms, view } = this.#context;
    if (!this.#hasVote(request) || terms.promised(request) > request.term) return refused();
    await terms.promise(request, request.term);
    // The leader may be about to rely on all copies of the slot (Leaderships.#settle).
    const isIntent = request.key.equals(intentKeyOf(request.slot));
    if (isIntent) await engine.whenDurable(engine.lastSequence());
    const found = await replica.read(view.keyspace(request.keyspace), request);
    if (found !== undefined) return { kind: 'object', object: found };
    const absent = replica.objectOf(request, undefined);
    return { kind: 'object', object: absent === EMPTY_OBJECT ? undefined : encodeObject(absent) };
  }

  async #storeCopy(request: TermCopies): Promise<Reply> {
    const { replica, terms, view } = this.#context;
    const { copies, keyspace: number, slot, term } = request;
    const keyspace = view.keyspace(number, slot);
    const isHolder = view.holders(keyspace, slot).includes(view.self);
    if (!isHolder) return refused();
    const keys = copies.map(({ key }) => key);
    const kept = await replica.together({ keyspace, slot }, keys, (turn) => {
      // The term check and the write must run without interruption.
      if (terms.promised(request) > term) return undefined;
      const promise = terms.promise(request, term);
      // Prevent an unhandled rejection: the promise is awaited below, but not if the merge throws.
      if (promise instanceof Promise) promise.catch(() => undefined);
      return { promise, merged: turn.merge(copies) };
    });
    if (kept === undefined) return refused();
    await kept.promise;
    await replica.whenKept(keyspace, kept.merged);
    // A copy from a later term may have arrived from a third node, without the leader or this node
    // knowing of that term.
    const isLater = kept.merged.newestTime >= (term + 1) * WRITES_PER_TERM;
    // While a slot is filling, its current primaries are responsible for earlier writes, so a
    // pending replica may count.
    const isPendingReplica =
      view.isFilling(slot) && !view.primaries(keyspace, slot).includes(view.self);
    const counts = isPendingReplica || this.#hasVote(request);
    return isLater || !counts ? refused() : { kind: 'stored-many', others: kept.merged.others };
  }

  async #read({ keyspace, slots }: Extract<TermRequest, { kind: 'read-terms' }>): Promise<Reply> {
    const { terms } = this.#context;
    const requestedSlots = SlotSet.ofBits(slots);
    const found = [...terms.in(keyspace)].filter(({ slot }) => requestedSlots.has(slot));
    // Make the promises durable first, because other nodes rely on the reported terms.
    await Promise.all(found.map((each) => terms.promise(each, each.term)));
    return { kind: 'promises', terms: found.map(({ slot, term }) => ({ slot, term })) };
  }

  #hasVote(at: SlotAt): boolean {
    const { rebuild, view } = this.#context;
    const isHolder = view.holders(view.keyspace(at.keyspace), at.slot).includes(view.self);
    return isHolder && !rebuild.isRebuilding(at);
  }
}

/** Returns the digest of this node's copy of the slot. */
export function slotDigest(engine: Engine, { keyspace, slot }: SlotAt): Digest {
  const words = engine.digests(keyspace)?.words;
  return { high: words?.[2 * slot] ?? 0, low: words?.[2 * slot + 1] ?? 0 };
}

function refused(): Reply {
  const why = 'the node has promised a later term for the slot, or is not a voter for it';
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix: 'Request a later term.' };
}
