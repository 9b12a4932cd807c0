// The fast path for single-key reads and writes whose only option is a time to live. The requests
// that all clients send in one event-loop tick are collected here and processed together: one log
// batch, one frame to each peer, and almost no allocation per key.
//
//   this node is a primary   local copy ──► prepared reply ──► other replicas confirm or correct
//   it is not                a put is forwarded to a primary, and a read asks R primaries (reads/)
//   it needs a leader        passed to the replicated log (logged-requests.ts)
//
// A request that does not fit the fast path is declined, and takes this node's _general path_
// (coordinator/), for example if the key has several siblings or too few replicas are alive. The
// fast path decides no conflict: a batch only recognizes that the replicas agree, and any item that
// differs becomes an individual request.
//
// The fast path has no queue for a client: a request starts at once or is declined. Puts of a key
// and the gets behind them take effect in order if they use the local copy, or share a forwarded
// batch. The caller keeps all other requests apart: a retried get could see a later put, and a
// forwarded batch could overtake another.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { Meters } from '../../admission/request-meter.ts';
import { KeyLoads } from '../../local-data/key-loads.ts';
import { defaultExpiry } from '../../objects/change.ts';
import {
  createFastPathCounters,
  type FastPathCounters,
  type UnbatchedReason,
} from '../../protocol/fast-path-counters.ts';
import type {
  FastPathRequests,
  FastPathValue,
  LocalRequests,
  PreparedReplies,
} from '../../protocol/request.ts';
import { slotOfBytes } from '../../ring/slot.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { HotKeyCache } from '../hot-keys/hot-key-cache.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { FastPathCopies } from '../replica/fast-path-copies.ts';
import { BatchScheduler } from './batch-scheduler.ts';
import { ForwardRoutes } from './forward-routes.ts';
import { ForwardedRequests } from './forwarded-requests.ts';
import { LoggedRequests } from './logged-requests.ts';
import { PendingPuts } from './pending-puts.ts';
import { PlainWrites } from './plain-writes.ts';
import type { DeferredRead } from './reads/deferred-read.ts';
import { LocalReads } from './reads/local-reads.ts';
import { RemoteReads } from './reads/remote-reads.ts';
import { type ReplicaSet, ReplicaSets, type Rules } from './replica-sets.ts';

const DELETE = { kind: 'delete' } as const;
const ignoreLoaded = (): void => {};

export class FastPath implements FastPathRequests {
  readonly counters: FastPathCounters;
  readonly copies: FastPathCopies;
  readonly hotKeys: HotKeyCache;
  readonly logged: LoggedRequests;
  readonly localReads: LocalReads;
  readonly remoteReads: RemoteReads;
  readonly sets: ReplicaSets;
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #writes: PlainWrites;
  readonly #forwarding: ForwardedRequests;
  readonly #key = new KeySpan();
  /** Accepts the requests that another node has forwarded and admitted as a batch. */
  readonly forwarded: LocalRequests = {
    get: (key, replies) => this.#getLocally(key, replies) && this.#recordTraffic(key),
    put: (key, value, replies) => {
      const set = this.#setForForwarded(key);
      if (set === undefined || set.rules.w === undefined) return false;
      return this.#writes.put(set, key, value, replies) === 'started' && this.#recordTraffic(key);
    },
    load: (key) => this.#load(key),
  };

  constructor(context: ReplicationContext, coordinator: Coordinator, meters: Meters) {
    const counters = createFastPathCounters(context.replica.leases.counters);
    const copies = context.replica.createFastPath();
    const scheduler = new BatchScheduler(context, () => this.localReads.endTick());
    const sets = new ReplicaSets(context, coordinator, scheduler);
    const openPuts = new PendingPuts();
    this.hotKeys = new HotKeyCache(context);
    const dependencies = {
      context,
      coordinator,
      meters,
      counters,
      copies,
      hotKeys: this.hotKeys,
      openPuts,
      sets,
      scheduler,
    };
    this.counters = counters;
    this.copies = copies;
    this.#context = context;
    this.#coordinator = coordinator;
    this.sets = sets;
    this.localReads = new LocalReads({
      ...dependencies,
      readAgain: (deferred) => this.#getLocally(deferred.key, deferred.read.replies, deferred),
    });
    this.#writes = new PlainWrites(dependencies);
    const routes = new ForwardRoutes(dependencies);
    this.#forwarding = new ForwardedRequests(dependencies, routes);
    this.remoteReads = new RemoteReads(dependencies, routes);
    this.logged = new LoggedRequests(dependencies);
  }

  get holdsLease(): boolean {
    for (const group of this.#context.replica.leases.active) if (group.held) return true;
    return false;
  }

  get(keyspace: KeyspaceNumber, span: ByteSpan, replies: PreparedReplies): boolean {
    const rules = this.sets.rulesOf(keyspace);
    const declineReason = this.#declineReason(rules, 'read', replies);
    if (declineReason !== undefined) return this.#decline(declineReason);
    const key = this.#locate(keyspace, span);
    if (rules.keyspace.isLinearizable) {
      // The log does not limit the size of values, so a command paces its other reads itself.
      if (replies.isFurtherKey) return false;
      return this.#countLogged(this.logged.get(rules.keyspace, key, replies));
    }
    const set = this.#setForClient(rules, key, replies);
    if (set === undefined) {
      const route = replies.follows === undefined ? this.remoteReads : this.#forwarding;
      const isForwarded = replies.mayForward && route.get(key, replies);
      return isForwarded ? this.#accept('forwarded') : this.#decline('replicas');
    }
    if (this.localReads.get(set, key, replies)) return this.#accept('local');
    return this.#decline(this.sets.readableOf(set).length < set.r - 1 ? 'replicas' : 'key');
  }

  put(
    keyspace: KeyspaceNumber,
    span: ByteSpan,
    value: FastPathValue,
    replies: PreparedReplies,
  ): boolean {
    const rules = this.sets.rulesOf(keyspace);
    const declineReason = this.#declineReason(rules, 'write', replies);
    if (declineReason !== undefined) return this.#decline(declineReason);
    if (rules.keyspace.ttlMs !== 0 && value.expiresAt === 0)
      value.expiresAt = defaultExpiry(rules.keyspace, this.#context.view.wallMs());
    const key = this.#locate(keyspace, span);
    if (rules.keyspace.isLinearizable) {
      const change = { kind: 'put', value: value.view(), expiresAt: value.expiresAt } as const;
      return this.#countLogged(this.logged.write(rules.keyspace, key, change, replies));
    }
    const set = this.#setForClient(rules, key, replies);
    if (set === undefined) {
      const isForwarded = replies.mayForward && this.#forwarding.put(rules, key, value, replies);
      return isForwarded ? this.#accept('forwarded') : this.#decline('replicas');
    }
    const result = this.#writes.put(set, key, value, replies);
    if (result === 'started') return this.#accept('local');
    if (result === 'on-disk' && replies.waitForKey?.()) return false;
    return this.#decline(set.isWritable ? 'key' : 'replicas');
  }

  delete(keyspace: KeyspaceNumber, span: ByteSpan, replies: PreparedReplies): boolean {
    const rules = this.sets.rulesOf(keyspace);
    const declineReason = this.#declineReason(rules, 'write', replies);
    if (declineReason !== undefined) return this.#decline(declineReason);
    const key = this.#locate(keyspace, span);
    return this.#countLogged(this.logged.write(rules.keyspace, key, DELETE, replies));
  }

  prefetch(keyspace: KeyspaceNumber, span: ByteSpan): void {
    const key = this.#locate(keyspace, span);
    this.copies.peek(key);
    if (this.copies.isOnDisk) this.#context.engine.load(key, ignoreLoaded);
  }

  load(keyspace: KeyspaceNumber, span: ByteSpan): Promise<void> | undefined {
    return this.#load(this.#locate(keyspace, span));
  }

  /**
   * Loads a key from disk. Does not wait long for a slow disk, because an individual request can
   * use other replicas.
   */
  #load(key: KeySpan): Promise<void> | undefined {
    const loads = new KeyLoads(this.#context);
    return loads.add(key) ? loads.whenLoaded() : undefined;
  }

  /**
   * Sends all queued batches and discards the replica sets. Call this before the topology changes.
   */
  renew(): void {
    this.sets.reset();
    this.#coordinator.stores.sendAll();
  }

  /** Returns why no request of this kind can currently be batched, or undefined if it can be. */
  #declineReason(
    rules: Rules,
    kind: 'read' | 'write',
    replies: PreparedReplies,
  ): UnbatchedReason | undefined {
    const { admission, view } = this.#context;
    const isServed = kind === 'read' ? rules.hasReads : rules.w !== undefined;
    if (!isServed || view.isOverruled(rules.keyspace.number)) return 'keyspace';
    return admission.isFull(kind, replies.isFurtherKey) && !replies.isAdmitted
      ? 'overload'
      : undefined;
  }

  /** Returns the key's replica set, or undefined if another node should coordinate the request. */
  #setForClient(rules: Rules, key: KeySpan, replies: PreparedReplies): ReplicaSet | undefined {
    const set = this.sets.setOf(rules, key);
    if (set === undefined || this.#context.rebuild.isRebuilding(key)) return undefined;
    return replies.follows === undefined ? set : undefined;
  }

  /** Starts a read that is already admitted, if this node can coordinate it. */
  #getLocally(key: KeySpan, replies: PreparedReplies, deferred?: DeferredRead): boolean {
    const set = this.#setForForwarded(key);
    if (set === undefined || !set.rules.hasReads) return false;
    return this.localReads.get(set, key, replies, deferred);
  }

  #setForForwarded(key: KeySpan): ReplicaSet | undefined {
    const { rebuild, view } = this.#context;
    const rules = this.sets.rulesOf(key.keyspace);
    if (rules.keyspace.isLinearizable || view.isOverruled(key.keyspace)) return undefined;
    const set = this.sets.setOf(rules, key);
    // A node that has just started would skip live primaries and rely on its stale copy.
    return set?.hasUnknownReplica || rebuild.isRebuilding(key) ? undefined : set;
  }

  #accept(route: 'local' | 'forwarded'): true {
    this.counters.batched[route] += 1;
    return this.#recordTraffic(this.#key);
  }

  /** Counts a request for the log. The coordinator records its traffic. */
  #countLogged(isAccepted: boolean): boolean {
    if (!isAccepted) return this.#decline('replicas');
    this.counters.batched.local += 1;
    return true;
  }

  /** Counts a declined request. The coordinator records its traffic. */
  #decline(reason: UnbatchedReason): false {
    this.counters.unbatched[reason] += 1;
    return false;
  }

  #recordTraffic({ keyspace, slot }: KeySpan): true {
    this.#context.traffic.note(keyspace, slot);
    return true;
  }

  #locate(keyspace: KeyspaceNumber, { bytes, from, length }: ByteSpan): KeySpan {
    const key = this.#key;
    key.keyspace = keyspace;
    key.slot = slotOfBytes(bytes, from, length);
    key.pointAt(bytes, from, length);
    return key;
  }
}
