// The keys of a command on collections. Such a command runs on the leader, alone or as a part of an
// EXEC or a script. A single read may instead run on any node (transactions/read-only-run.ts). The
// handler is the same, and it is synchronous:
//
//   run: onLeader(({ args }, keys) => (keys.read(args[1], 'list') === undefined ? 0 : 1))
//
// A handler that may take long returns steps (datatypes/steps.ts), which run in time slices.
//
// Any method, and any use of a collection, may throw to abandon the run, for example because a page
// is on disk. The log then repeats the run, so a handler catches nothing and changes only keys.

import { assert } from '../../../base/assert.ts';
import { toByteString } from '../../../base/byte-strings.ts';
import type { CollectionType } from '../../../base/data-types.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Execution, StoredPages } from '../../../dynamo/protocol/execution.ts';
import type { Change, LiveValue, PutExpiry } from '../../../dynamo/protocol/request.ts';
import { readString, readStrings } from '../../../dynamo/protocol/string-values.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { ElementEdits } from '../../../parts/datatypes/element-edits.ts';
import { isMergeableType } from '../../../parts/datatypes/elements.ts';
import {
  decodeEnvelope,
  decodeValue,
  encodeEnvelope,
  encodeValue,
  isPagedString,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import { type Head, pagesOfHead } from '../../../parts/datatypes/head.ts';
import { isSteps, type MaybeSteps, type Steps } from '../../../parts/datatypes/steps.ts';
import { stableBytes } from '../../../parts/datatypes/tree/dirty-nodes.ts';
import { MemoryPages } from '../../../parts/datatypes/tree/memory-pages.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import {
  bytesOfElements,
  openUnpaged,
  saveUnpaged,
} from '../../../parts/datatypes/unpaged-heads.ts';
import { type Call, protocolOf, type Transaction } from '../call.ts';
import type { Handler } from '../command.ts';
import type { EventName } from '../keyspace-events.ts';
import { WRONG_TYPE } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplyTooLarge } from '../replies/reply-size.ts';
import { newestOf, readErrorReply, recordHitOrMiss } from './key-access.ts';

export type SteppedHandler = (call: Call, keys: CollectionKeys) => MaybeSteps<Reply>;

/**
 * Thrown to end a command with an error reply. It is no Error, whose stack trace is slow to make.
 */
class Refusal {
  readonly reply: Reply;

  constructor(reply: Reply) {
    this.reply = reply;
  }
}

/**
 * Returns the handler that runs `handler` on the leader. When `handler` returns, also with an error
 * reply, the collections that it has changed are saved, unless the reply is too large.
 */
export function onLeader(handler: SteppedHandler): Handler {
  return (call) => {
    if (call.transaction === undefined) return runAtomically(call);
    const loading = call.transaction.keys.prepare(call);
    if (loading === undefined) return runHandler(handler, call);
    return loading.then(runHandler.bind(undefined, handler, call));
  };
}

function runHandler(handler: SteppedHandler, call: Call): MaybePromise<Reply> {
  const keys = new CollectionKeys(call, call.transaction as Transaction);
  try {
    const result = handler(call, keys);
    const reply = isSteps(result) ? runSteps(call, result) : result;
    return reply instanceof Promise ? finishLater(keys, reply) : keys.finish(reply);
  } catch (thrown) {
    return keys.abort(thrown);
  }
}

async function finishLater(keys: CollectionKeys, reply: Promise<Reply>): Promise<Reply> {
  try {
    return keys.finish(await reply);
  } catch (thrown) {
    return keys.abort(thrown);
  }
}

/**
 * Runs a command that is not a part of a transaction again, as a transaction of its own. If that is
 * not possible, it runs `otherwise`.
 */
export function runAtomically(call: Call, otherwise?: () => Promise<Reply>): Promise<Reply> {
  assert(call.keys.runAtomically !== undefined, 'transactions are not nested');
  return call.keys.runAtomically(call, otherwise);
}

function runSteps(call: Call, steps: Steps<Reply>, begun?: TimeSlices): MaybePromise<Reply> {
  let slices = begun;
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
    const tick = (slices ??= new TimeSlices(call.environment.clock, call.transaction)).next();
    if (tick !== undefined) return tick.then(() => runSteps(call, steps, slices));
  }
}

/** A collection that the command has opened. */
interface Opened {
  readonly key: Buffer;
  readonly collection: Collection;
  readonly pages: StoredPages;
  /** The stored value with the collection's head; undefined until a new collection is saved. */
  value: Buffer | undefined;
  /** `default` until the collection has replaced the key's previous value. */
  expiresAt: 'keep' | 'default';
  /** The size of the saved elements, if an active-active keyspace merges them. */
  mergeableBytes: number | undefined;
}

export class CollectionKeys {
  readonly #call: Call;
  readonly #transaction: Transaction;
  /** By key. Most commands have a single key, for which a map would cost more than it saves. */
  #first: Opened | undefined;
  #others: Map<string, Opened> | undefined;
  readonly #earlierEntryCount: number;

  constructor(call: Call, transaction: Transaction) {
    this.#call = call;
    this.#transaction = transaction;
    const { journal, replySize } = transaction;
    this.#earlierEntryCount = journal.entries.length;
    replySize.beginCommand();
  }

  /** This is not used for invalid arguments, which may name no key and so no leader. */
  get #execution(): Execution {
    return this.#transaction.keys.onLeader();
  }

  /** Cluster time in milliseconds since 1970. It does not advance during a transaction. */
  get nowMs(): number {
    return this.#transaction.keys.view().nowMs;
  }

  /** The protocol of the reply: the client's, or the one that a script has chosen. */
  get protocol(): 2 | 3 {
    return protocolOf(this.#call);
  }

  /** Returns a collection for reading, which counts as a hit or miss and is tracked. */
  read(key: Buffer, type: CollectionType): Collection | undefined {
    return ofType(this.readAny(key), type);
  }

  /** Returns a collection that the command may change. Each key has one instance. */
  update(key: Buffer, type: CollectionType): Collection | undefined {
    return ofType(this.updateAny(key), type);
  }

  /** Like update(), but creates a missing collection. If that stays empty, nothing is written. */
  updateOrCreate(key: Buffer, type: CollectionType): Collection {
    return this.update(key, type) ?? this.create(key, type);
  }

  /** Like replace(), for a key that is missing. The elements of concurrent writes survive. */
  create(key: Buffer, type: CollectionType): Collection {
    const collection = this.replace(key, type);
    if (this.#isMergeable(type)) collection.edits = new ElementEdits();
    return collection;
  }

  /**
   * Returns an empty collection that replaces the key's value of any type, and its expiry. If it
   * stays empty, the key is deleted. A previous collection of the key remains readable.
   */
  replace(key: Buffer, type: CollectionType): Collection {
    this.#publishIfNew(key);
    const pages = this.#execution.pagesOf(key, NO_PAGES);
    const isMergeable = this.#isMergeable(type);
    const mergeableBytes = isMergeable ? 0 : undefined;
    const collection = Collection.create(type, isMergeable ? new MemoryPages() : pages);
    const value = undefined;
    this.#remember({ key, collection, pages, value, expiresAt: 'default', mergeableBytes });
    return collection;
  }

  #isMergeable(type: CollectionType): boolean {
    return this.#transaction.keys.view().keyspace?.isActiveActive === true && isMergeableType(type);
  }

  /** Like read(), for a key of any type. A string is returned as its bytes. */
  readAny(key: Buffer): Collection | Buffer | undefined {
    const call = this.#call;
    if (call.isTracked) call.effects.beforeRead(call, key);
    const live = this.peek(key);
    call.effects.afterRead(call, key, live);
    recordHitOrMiss(call, key, live === undefined ? 'missing' : 'found');
    return this.#find(key)?.collection ?? this.#open(key, live);
  }

  /** Like update(), for a key of any type. A string is returned as its bytes. */
  updateAny(key: Buffer): Collection | Buffer | undefined {
    return this.#find(key)?.collection ?? this.#open(key, this.peek(key));
  }

  /** Returns the string of a key for reading. */
  readString(key: Buffer): Buffer | undefined {
    return asString(this.readAny(key));
  }

  /** Returns the string of a key that the command may replace with putString(). */
  updateString(key: Buffer): Buffer | undefined {
    return asString(this.updateAny(key));
  }

  /** Returns the key's value as it was last saved, with its expiry. A paged string is its head. */
  peek(key: Buffer): LiveValue | undefined {
    return this.#transaction.keys.view().peek(key);
  }

  /** Like peek(), but ends the command if the value is no string, or could not be merged. */
  peekString(key: Buffer): LiveValue | undefined {
    const outcome = readStrings(this.#execution.get(key), { key }, this.#execution);
    const refusal = readErrorReply(outcome);
    return refusal === undefined ? newestOf(outcome) : throwReply(refusal);
  }

  /** Replaces a value of any type. Publishes only `new`. */
  putString(key: Buffer, value: Buffer, expiresAt: PutExpiry): void {
    this.#publishIfNew(key);
    this.#forget(key);
    this.#write(key, { kind: 'put', value, expiresAt });
  }

  /** Deletes a value of any type, and returns whether there was one. Publishes nothing. */
  delete(key: Buffer): boolean {
    this.#forget(key);
    return this.#write(key, { kind: 'delete' });
  }

  /** Sets the expiry of a value of any type; 0 removes it. Publishes nothing. */
  setExpiry(key: Buffer, expiresAt: number): void {
    this.save(key);
    this.#write(key, { kind: 'expire', expiresAt });
  }

  /** Copies an existing value of any type, with its expiry, to another key. Publishes nothing. */
  copy(from: Buffer, to: Buffer): void {
    this.#transfer(from, to, false);
  }

  /** Like copy(), but deletes `from`. Within a slot, no page is copied. */
  rename(from: Buffer, to: Buffer): void {
    this.#transfer(from, to, true);
    this.delete(from);
  }

  publish(event: EventName, key: Buffer): void {
    this.#call.effects.events.publish(event, this.#call.keyspace, key);
  }

  /** Publishes an event if a count of changed elements is not 0, and returns the count. */
  publishIfAny(event: EventName, key: Buffer, count: MaybeSteps<number>): MaybeSteps<number> {
    if (isSteps(count)) return this.#publishAfter(event, key, count);
    if (count > 0) this.publish(event, key);
    return count;
  }

  *#publishAfter(event: EventName, key: Buffer, steps: Steps<number>): Steps<number> {
    const count = yield* steps;
    this.publishIfAny(event, key, count);
    return count;
  }

  #publishIfNew(key: Buffer): void {
    if (this.#call.effects.events.wants('new') && !this.peek(key)) this.publish('new', key);
  }

  /**
   * Saves a collection before the end of the command. An empty collection is deleted, which
   * publishes `del`, so this is also how a command puts that event before further events.
   */
  save(key: Buffer): void {
    const opened = this.#find(key);
    if (opened !== undefined) this.#save(opened);
  }

  /** Ends a command whose handler has returned, and saves its collections. */
  finish(reply: Reply): Reply {
    this.#transaction.replySize.check(reply);
    if (this.#first !== undefined) this.#save(this.#first);
    if (this.#others !== undefined) for (const opened of this.#others.values()) this.#save(opened);
    return reply;
  }

  /**
   * Ends a command that has thrown. Returns the reply of throwReply(), and throws anything else.
   */
  abort(thrown: unknown): Reply {
    this.#first?.collection.discard();
    for (const { collection } of this.#others?.values() ?? []) collection.discard();
    if (thrown instanceof Refusal) return thrown.reply;
    // A script may catch this error and go on.
    if (thrown instanceof ReplyTooLarge) this.#transaction.journal.undoTo(this.#earlierEntryCount);
    throw thrown;
  }

  #save(opened: Opened): void {
    const { key, collection, pages, expiresAt } = opened;
    if (!collection.isChanged && expiresAt === 'keep') return;
    const changes = collection.edits;
    if (collection.isEmpty) {
      this.#forget(key);
      // A collection that was created in vain must not delete what a concurrent write has created.
      if (changes !== undefined && opened.value === undefined) return;
      if (this.#write(key, { kind: 'delete', changes })) this.publish('del', key);
      return;
    }
    // The pages get their id when the first of them is saved.
    const head = this.#saveHead(opened);
    const decoded = { id: pages.id, head };
    const value = encodeValue(decoded);
    this.#write(key, { kind: 'put', value, expiresAt, isCollection: true, changes });
    this.#execution.heads.set(value, decoded, opened.value);
    opened.value = value;
    opened.expiresAt = 'keep';
  }

  #saveHead(opened: Opened): Head {
    const { collection, mergeableBytes: bytesBefore } = opened;
    if (bytesBefore === undefined) return collection.savePages();
    const head = saveUnpaged(collection, { keyspace: this.#execution.keyspace.name, bytesBefore });
    opened.mergeableBytes = bytesOfElements(head);
    collection.edits &&= new ElementEdits();
    return head;
  }

  #transfer(from: Buffer, to: Buffer, isMove: boolean): void {
    this.save(from);
    this.#forget(to);
    const { value, expiresAt, isCollection } = this.peek(from) as LiveValue;
    const copy = isCollection ? this.#envelopeFor(to, { from, value, isMove }) : value;
    this.#write(to, { kind: 'put', value: copy, expiresAt, isCollection });
  }

  /** Gives the key `to` the pages of a collection, and returns the value that refers to them. */
  #envelopeFor(
    to: Buffer,
    { from, value, isMove }: { from: Buffer; value: Buffer; isMove: boolean },
  ): Buffer {
    const { id, head } = decodeEnvelope(value);
    const source = this.#execution.pagesOf(from, id);
    if (isMove && source.moveTo(to)) return value;
    const target = this.#execution.pagesOf(to, NO_PAGES);
    for (let level = pagesOfHead(head); level.length > 0;) {
      for (const number of level) source.prefetch(number);
      level = level.flatMap((number) => {
        const page = stableBytes(source.read(number));
        target.write(number, page);
        return childPagesOf(page);
      });
    }
    return encodeEnvelope({ id: target.id, head });
  }

  #open(key: Buffer, live: LiveValue | undefined): Collection | Buffer | undefined {
    if (live?.isCollection !== true) return live?.value;
    if (isPagedString(live)) return readString(live, { key }, this.#transaction.keys.view()).value;
    const { value } = live;
    const execution = this.#transaction.keys.view();
    let decoded = execution.heads.get(value);
    if (decoded === undefined) execution.heads.set(value, (decoded = decodeValue(value)));
    const pages = execution.pagesOf(key, decoded.id);
    const { head, id } = decoded;
    const isMergeable = id === NO_PAGES && this.#isMergeable(head.type);
    const mergeableBytes = isMergeable ? bytesOfElements(head) : undefined;
    const collection = isMergeable
      ? openUnpaged(head, pages, this.#call.args.length)
      : new Collection(head, pages);
    if (isMergeable) collection.edits = new ElementEdits();
    const { replySize } = this.#transaction;
    replySize.elementBytes = Math.max(replySize.elementBytes, collection.averageElementBytes);
    this.#remember({ key, collection, pages, value, expiresAt: 'keep', mergeableBytes });
    return collection;
  }

  /** Writes a key without an event, and returns whether the key has changed. */
  #write(key: Buffer, change: Change): boolean {
    const call = this.#call;
    const outcome = this.#execution.write({ keyspace: call.keyspace, key, change });
    if (outcome.kind === 'ok') call.effects.afterWrite(call, key, outcome);
    return outcome.kind === 'ok';
  }

  #find(key: Buffer): Opened | undefined {
    if (isOpenedAt(this.#first, key)) return this.#first;
    return this.#others?.get(toByteString(key));
  }

  #remember(opened: Opened): void {
    this.#forget(opened.key);
    if (this.#first === undefined && this.#others === undefined) this.#first = opened;
    else (this.#others ??= new Map()).set(toByteString(opened.key), opened);
  }

  #forget(key: Buffer): void {
    const opened = this.#find(key);
    if (opened === undefined) return;
    opened.collection.discard();
    if (opened === this.#first) this.#first = undefined;
    else this.#others?.delete(toByteString(key));
  }
}

/** Abandons the command with an error reply. Its open collections are not saved. */
export function throwReply(reply: Reply): never {
  throw new Refusal(reply);
}

export function throwWrongType(): never {
  return throwReply(WRONG_TYPE);
}

function isOpenedAt(opened: Opened | undefined, key: Buffer): boolean {
  if (opened?.key.length !== key.length) return false;
  return opened.key === key || opened.key.equals(key);
}

function ofType(found: Collection | Buffer | undefined, type: CollectionType) {
  if (found === undefined) return undefined;
  return found instanceof Collection && found.type === type ? found : throwWrongType();
}

function asString(found: Collection | Buffer | undefined): Buffer | undefined {
  return found instanceof Collection ? throwWrongType() : found;
}
