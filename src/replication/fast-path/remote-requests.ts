// Collects the fast-path requests for keys of which this node has no usable copy, in batches for
// each peer. Writes go to a primary, which coordinates them (forwarded-batch.ts). Reads query R
// primaries directly (direct-reads.ts), and go to a coordinator only if that fails. They have
// batches of their own, so that they do not wait for a disk sync.
//
// Two batches are not ordered, because messages may be lost and their requests retried. A client
// that needs an order names the batch to join: see OrderedBatch.

import { assert } from '../../base/assert.ts';
import { ByteSpan } from '../../base/bytes.ts';
import type { Actor } from '../../causality/dot.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { addGetItem, addPutItem } from '../../protocol/messages/forwarded-items.ts';
import type { FastPathValue, PreparedReplies, WriteReceipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { HotKey } from '../hot-keys/hot-keys.ts';
import { ObjectFetches } from '../hot-keys/object-fetches.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { type CopyListener, CopyRead, CopyRequest, type StartCopyRead } from './copy-reads.ts';
import {
  ClientRead,
  DirectBatch,
  type DirectRead,
  type Forward,
  type Readers,
} from './direct-reads.ts';
import { ForwardRoutes } from './forward-routes.ts';
import { ForwardedBatch, type ForwardedRequest } from './forwarded-batch.ts';
import type { Rules } from './replica-sets.ts';
import { SharedRead, type SharedReadDependencies } from './shared-reads.ts';

/** Placeholders for the prepared reply. The actual outcome always replaces them. */
export const NO_DOT = { actor: 0 as Actor, counter: 0 };
export const NO_CONTEXT = new ByteSpan();
NO_CONTEXT.pointAt(Buffer.from([0]));
export const NO_RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 0,
  settled: Promise.resolve(),
};

/** The forwarded requests of one keyspace. */
interface KeyspaceState {
  /** The latest batch of each kind, indexed by member. */
  readonly direct: (DirectBatch | undefined)[];
  readonly reads: (ForwardedBatch | undefined)[];
  readonly writes: (ForwardedBatch | undefined)[];
}

export class RemoteRequests {
  readonly #dependencies: SharedReadDependencies;
  readonly #routes: ForwardRoutes;
  readonly #keyspaces: (KeyspaceState | undefined)[] = [];

  constructor(dependencies: BatchDependencies) {
    const fetches = new ObjectFetches(dependencies);
    this.#dependencies = { ...dependencies, fetches, openRounds: new Map() };
    this.#routes = new ForwardRoutes(dependencies);
  }

  /** Implements FastPathRequests.get() by direct read or forwarding. */
  get(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    const joined = batchToJoin(replies);
    if (joined === undefined && this.#readDirectly(rules, key, replies)) return true;
    const batch = joined ?? this.#route(rules, key, false);
    if (batch === undefined) return false;
    const request = this.#beginRead(replies, batch.startMs);
    this.#addRead(batch, request, key);
    if (joined === undefined) this.#maybeProbe(rules, key, request);
    return true;
  }

  /** Implements FastPathRequests.put() by forwarding. */
  put(rules: Rules, key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean {
    const batch = batchToJoin(replies) ?? this.#route(rules, key, true);
    if (batch === undefined) return false;
    addPutItem(batch.items, key, value);
    this.#dependencies.meters.puts.begin(value.length);
    batch.requests.push({
      replies,
      reply: replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT, batch),
      isWrite: true,
      bytes: value.length,
      startMs: batch.startMs,
      state: 'batched',
    });
    return true;
  }

  /**
   * Reads the stored object of a key from R primaries. Returns false, without a call of the
   * listener, if no direct read is possible.
   */
  readCopy(rules: Rules, key: KeySpan, listener: CopyListener): boolean {
    const { clock } = this.#dependencies.context;
    return this.#startCopyRead(rules, new CopyRequest(listener, this.#startCopyRead, clock), key);
  }

  readonly #startCopyRead: StartCopyRead = (rules, request, key, excluded) => {
    const hot = this.#dependencies.hotKeys.recordRead(key);
    const readers = this.#routes.chooseReaders(
      rules,
      key.slot,
      rules.dependsOnHome ? 'near' : 'live',
      excluded,
    );
    if (readers === undefined) return false;
    if (hot === undefined) this.#addToBatches(rules, key, new CopyRead(request, readers));
    else this.#openRoundOf(rules, hot, readers).addCopyRequest(request);
    return true;
  };

  /** Queries R primaries in parallel. Returns false if no direct read is possible. */
  #readDirectly(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    const hot = this.#dependencies.hotKeys.recordRead(key);
    const readers = this.#chooseReaders(rules, key, hot);
    if (readers === undefined) return false;
    if (hot === undefined) {
      const { startMs } = this.#directBatchFor(rules, readers.members[0] as MemberIndex);
      const request = this.#beginRead(replies, startMs);
      this.#addToBatches(rules, key, new ClientRead(request, readers));
      this.#maybeProbe(rules, key, request);
      return true;
    }
    const round = this.#openRoundOf(rules, hot, readers);
    const request = this.#beginRead(replies, round.startMs);
    if (round.addRequest(request)) this.#maybeProbe(rules, key, request);
    return true;
  }

  /**
   * If this data center has too few primaries, only a hot key is read directly. Its versions cost
   * less than its value would from a coordinator.
   */
  #chooseReaders(rules: Rules, key: KeySpan, hot: HotKey | undefined): Readers | undefined {
    if (this.#dependencies.openPuts.mayBeOpen(key)) return undefined;
    const near = this.#routes.chooseReaders(rules, key.slot, 'near');
    if (near !== undefined || hot === undefined || rules.dependsOnHome) return near;
    return this.#routes.chooseReaders(rules, key.slot, 'far');
  }

  /** No round spans two topologies, because all batches are sent before a change. */
  #openRoundOf(rules: Rules, hot: HotKey, readers: Readers): SharedRead {
    const { openRounds } = this.#dependencies;
    const open = openRounds.get(hot);
    if (open?.readers === readers) return open;
    const { startMs } = this.#directBatchFor(rules, readers.members[0] as MemberIndex);
    const round = new SharedRead(this.#dependencies, { hot, readers, startMs });
    openRounds.set(hot, round);
    this.#addToBatches(rules, hot.key, round);
    return round;
  }

  #addToBatches(rules: Rules, key: KeySpan, read: DirectRead): void {
    for (const member of read.readers.members) this.#directBatchFor(rules, member).add(key, read);
  }

  #directBatchFor(rules: Rules, member: MemberIndex): DirectBatch {
    const { direct } = this.#stateOf(rules);
    const latest = direct[member];
    if (latest?.hasRoom) return latest;
    const batch = new DirectBatch(this.#dependencies, {
      rules,
      member,
      forward: this.#forwardRead,
    });
    direct[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, true);
    return batch;
  }

  #beginRead(replies: PreparedReplies, startMs: number): ForwardedRequest {
    this.#dependencies.meters.gets.begin(0);
    const reply = replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true);
    return { replies, reply, isWrite: false, bytes: 0, startMs, state: 'batched' };
  }

  /**
   * Forwards a direct read that failed. If there is no other primary, the batch goes to `failed`.
   * If that fails too, its reads run individually.
   */
  readonly #forwardRead: Forward = (rules, request, key, failed) => {
    const member = this.#routes.choose(rules, key.slot, false, failed) ?? failed;
    this.#addRead(this.#openBatchFor(rules, member, false), request, key);
  };

  #stateOf({ keyspace }: Rules): KeyspaceState {
    return (this.#keyspaces[keyspace.number] ??= { direct: [], reads: [], writes: [] });
  }

  /**
   * Returns the batch for a request that follows no forwarded write, or undefined if no primary can
   * accept it.
   */
  #route(rules: Rules, key: KeySpan, isWrite: boolean): ForwardedBatch | undefined {
    // This node may have coordinated a put of the key before the slot moved.
    if (this.#dependencies.openPuts.mayBeOpen(key)) return undefined;
    const member = this.#routes.choose(rules, key.slot, isWrite);
    return member === undefined ? undefined : this.#openBatchFor(rules, member, isWrite);
  }

  #openBatchFor(rules: Rules, member: MemberIndex, isWrite: boolean): ForwardedBatch {
    const state = this.#stateOf(rules);
    const batches = isWrite ? state.writes : state.reads;
    const latest = batches[member];
    if (latest?.hasRoom) return latest;
    const options = { rules, member, isReadOnly: !isWrite, reroute: this.#reroute };
    const batch = new ForwardedBatch(this.#dependencies, options);
    batches[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, !isWrite);
    return batch;
  }

  /**
   * Also sends an occasional read to a member that reads currently avoid, to detect its recovery.
   */
  #maybeProbe(rules: Rules, key: KeySpan, request: ForwardedRequest): void {
    const { avoided } = this.#routes;
    if (avoided === undefined) return;
    if (!this.#dependencies.coordinator.forwarder.hedger.maybeProbe(avoided, request.startMs))
      return;
    this.#addRead(this.#openBatchFor(rules, avoided, false), request, key);
  }

  #addRead(batch: ForwardedBatch, request: ForwardedRequest, key: KeySpan): void {
    addGetItem(batch.items, key);
    batch.requests.push(request);
  }

  readonly #reroute = (from: ForwardedBatch, request: ForwardedRequest, key: KeySpan): boolean => {
    const { rules, member: excluded } = from.options;
    const member = this.#routes.choose(rules, key.slot, false, excluded);
    if (member !== undefined) this.#addRead(this.#openBatchFor(rules, member, false), request, key);
    return member !== undefined;
  };
}

function batchToJoin({ follows }: PreparedReplies): ForwardedBatch | undefined {
  assert(follows === undefined || follows.hasRoom, 'a request joins only a batch with room');
  return follows as ForwardedBatch | undefined;
}
