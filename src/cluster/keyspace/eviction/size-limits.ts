// Size limits and eviction on one node (docs/guides/cache.md): the interface for the servers and
// for other nodes.
//
//   writes to copies ──► slot-ledger ──► usage-exchange ◄──► other nodes
//   reads of clients ──► access-table ◄───────┘ │
//                             └──► victims ◄── fair-share ──► evict-key ──► replicated tombstones
//
// limited-keys.ts drives these components for one limit. Without a limit none of them runs.

import type { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { sharesSizeLimit } from '../../../dynamo/protocol/keyspace.ts';
import {
  type KeyAccesses,
  LIMIT_FIELDS,
  SHARED_SCOPE,
  type Usage,
  type UsageReply,
  type UsageRequest,
} from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { SettingRegisters } from '../../../dynamo/protocol/setting-registers.ts';
import { NO_SIZE_LIMIT, type SizeLimit } from '../../../dynamo/protocol/size-limit.ts';
import type { Coordinator } from '../../../dynamo/replication/coordinator/coordinator.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { SizeListener } from '../../../dynamo/replication/replica/copy-observers.ts';
import { slotOfBytes } from '../../../dynamo/ring/slot.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { AccessTable, hashKey, type KeyBytes, withWrite } from './access-table.ts';
import { KeyEvictor } from './evict-key.ts';
import { KeyMetadata, type ListBudget } from './key-lists.ts';
import { describeObject, describePlain } from './key-sizes.ts';
import {
  fromLimitRegister,
  isLimitSetting,
  listLimitRegisters,
  readLimit,
} from './limit-settings.ts';
import { LimitedKeys, type LimitedKeysDependencies } from './limited-keys.ts';
import { LEDGER_BYTES } from './slot-ledger.ts';
import { UsageExchange } from './usage-exchange.ts';

export interface LimitStatus extends SizeLimit {
  /** The limited keyspace, or undefined for the limit that the Redis databases share. */
  readonly keyspace: KeyspaceNumber | undefined;
  /**
   * Size of the keys in the whole cluster, or 0 if there is no limit, because nothing is counted
   * then.
   */
  readonly usedBytes: number;
  /** Number of keys that this node has evicted since it started. */
  readonly evictedKeys: number;
}

/** The size-limit interface that the servers use. */
export interface Limits {
  /** Whether any keyspace has a limit, or a policy for which accesses are recorded. */
  readonly isOn: boolean;
  /** Returns the status of the shared limit, followed by the limits of individual keyspaces. */
  statuses(): readonly [LimitStatus, ...LimitStatus[]];
  /** The limit that applies to the keyspace. */
  limitOf(keyspace: KeyspaceNumber): SizeLimit;
  /** Resolves when statuses() is up to date. Returns undefined if there is no limit. */
  refresh(): Promise<void> | undefined;
  /**
   * Records a client's access to a key. A SET needs no record, because the copy stores its write
   * time.
   */
  touch(keyspace: KeyspaceNumber, key: KeyBytes): void;
  /** Returns the known access statistics of a key that was written `ageMs` ago. */
  accessesOf(keyspace: KeyspaceNumber, key: Buffer, ageMs: number): Promise<KeyAccesses>;
  /**
   * Runs a write that adds about `bytes` as soon as there is room for it, which stays reserved
   * until it ends. If eviction makes no room, `write` gets the error that rejects it.
   */
  withRoom<Result>(
    keyspace: KeyspaceNumber,
    bytes: number,
    write: (refusal: KvorumError | undefined) => MaybePromise<Result>,
  ): MaybePromise<Result>;
  /** Like withRoom(), but returns false instead of waiting. Otherwise release() must follow. */
  tryReserve(keyspace: KeyspaceNumber, bytes: number): boolean;
  release(keyspace: KeyspaceNumber, bytes: number): void;
  /** Whether the limit is reached and nothing can be evicted, as far as this node knows. */
  isFull(keyspace: KeyspaceNumber): boolean;
}

export interface SizeLimitsOptions {
  readonly coordinator: Pick<Coordinator, 'evict'>;
  readonly settings: SettingRegisters;
  /** The shared limit, unless the settings override it. */
  readonly configured: SizeLimit | undefined;
  readonly onEvicted: (keyspace: KeyspaceNumber, key: Buffer, rank: Rank) => void;
}

/** Maximum time that eviction waits for the accesses that other nodes have seen. */
const REFRESH_TIMEOUT_MS = 25;
/** Maximum time that INFO waits for the usage of other nodes. */
const STATUS_TIMEOUT_MS = 100;

/** The limits of a store without a node. */
export const NO_LIMITS: Limits = {
  isOn: false,
  statuses: () => [{ ...NO_SIZE_LIMIT, keyspace: undefined, usedBytes: 0, evictedKeys: 0 }],
  limitOf: () => NO_SIZE_LIMIT,
  refresh: () => undefined,
  touch: () => undefined,
  accessesOf: async (_, __, ageMs) => withWrite(undefined, ageMs),
  withRoom: (_, __, write) => write(undefined),
  tryReserve: () => true,
  release: () => undefined,
  isFull: () => false,
};

export class SizeLimits implements Limits, SizeListener {
  isOn = false;
  readonly #context: ReplicationContext;
  readonly #settings: SettingRegisters;
  readonly #configured: SizeLimit;
  readonly #exchange: UsageExchange;
  readonly #budget: ListBudget;
  readonly #dependencies: LimitedKeysDependencies;
  #shared: LimitedKeys;
  #all: readonly LimitedKeys[] = [];
  #byKeyspace: (LimitedKeys | undefined)[] = [];
  #table: AccessTable | undefined;
  readonly #before = new KeyMetadata();
  readonly #after = new KeyMetadata();
  /** Identifies the topology and the set of live members on which the ledgers are based. */
  #leadersTag = '';
  #reconciledSequence = -1;
  #isClosed = false;

  constructor(
    context: ReplicationContext,
    { coordinator, settings, configured = NO_SIZE_LIMIT, onEvicted }: SizeLimitsOptions,
  ) {
    this.#context = context;
    this.#settings = settings;
    this.#configured = configured;
    this.#budget = { usedBytes: 0, bytesMax: context.engine.memory.indexBytesMax / 2 };
    this.#exchange = new UsageExchange(context, {
      beginPoll: () => this.#beginPoll(),
      onReply: (reply) => {
        // A node that has missed a change of the limit learns of it in the poll before it evicts.
        settings.merge(reply.registers.map(fromLimitRegister));
        this.#recordAccesses(reply);
      },
    });
    this.#dependencies = {
      context,
      onEvicted,
      budget: this.#budget,
      evictor: new KeyEvictor(context, coordinator),
      table: () => this.#table,
      mayEvict: () => this.#mayEvict(),
      refresh: () => this.#refreshWithin(REFRESH_TIMEOUT_MS),
      exchange: () => this.#exchange.refresh(),
    };
    this.#shared = new LimitedKeys(SHARED_SCOPE, [], this.#dependencies);
    this.#assignLimits();
  }

  start(): void {
    this.#settings.watch((changed) => {
      if (changed.some(isLimitSetting)) this.#applySettings();
    });
    this.#applySettings();
  }

  /** Applies the limits of created, altered and dropped keyspaces. */
  followTopology(): void {
    if (!this.#isClosed && this.#assignLimits()) this.#applySettings();
  }

  /** Assigns each keyspace to its limit. Returns whether anything has changed. */
  #assignLimits(): boolean {
    const { keyspaces } = this.#context.view;
    const before = this.#all;
    const databases = keyspaces.filter(sharesSizeLimit).map(({ number }) => number);
    if (String(databases) !== String(this.#shared.keyspaces)) {
      const { evictedKeys } = this.#shared;
      this.#shared = new LimitedKeys(SHARED_SCOPE, databases, this.#dependencies);
      this.#shared.evictedKeys = evictedKeys;
    }
    let hasChanged = false;
    const others = keyspaces.flatMap(({ isDropped, number, sizeLimit }) => {
      if (isDropped || sizeLimit === undefined || sizeLimit.bytes === 0) return [];
      const known = before.find(({ scope }) => scope === number);
      const keys = known ?? new LimitedKeys(number, [number], this.#dependencies);
      if (LIMIT_FIELDS.every((field) => keys.limit[field] === sizeLimit[field])) return keys;
      keys.limit = sizeLimit;
      hasChanged = true;
      return keys;
    });
    this.#all = [this.#shared, ...others];
    const retired = before.filter((keys) => !this.#all.includes(keys));
    for (const keys of retired) keys.limit = NO_SIZE_LIMIT;
    this.#byKeyspace = [];
    for (const keys of this.#all) for (const each of keys.keyspaces) this.#byKeyspace[each] = keys;
    return hasChanged || retired.length > 0;
  }

  close(): void {
    this.#isClosed = true;
    this.#exchange.close();
    for (const keys of this.#all) keys.limit = NO_SIZE_LIMIT;
  }

  statuses(): readonly [LimitStatus, ...LimitStatus[]] {
    const statusOf = ({ limit, scope, usedBytes, evictedKeys }: LimitedKeys) => {
      const keyspace = scope === SHARED_SCOPE ? undefined : (scope as KeyspaceNumber);
      return { ...limit, keyspace, usedBytes, evictedKeys };
    };
    return [statusOf(this.#shared), ...this.#all.slice(1).map(statusOf)];
  }

  limitOf(keyspace: KeyspaceNumber): SizeLimit {
    return this.#byKeyspace[keyspace]?.limit ?? NO_SIZE_LIMIT;
  }

  refresh(): Promise<void> | undefined {
    const isLimited = this.#all.some(({ limit }) => limit.bytes > 0);
    return isLimited ? this.#refreshWithin(STATUS_TIMEOUT_MS) : undefined;
  }

  touch(keyspace: KeyspaceNumber, key: KeyBytes): void {
    if (this.#byKeyspace[keyspace]?.recordsAccesses !== true) return;
    const { clock, view } = this.#context;
    const hash = hashKey(keyspace, key);
    const slot = slotOfBytes(key.bytes, key.from, key.length);
    // All replicas record the access, because any of them may become the first live primary.
    for (const member of view.replicas(view.keyspace(keyspace), slot)) {
      if (member === view.self) this.#table?.record(hash, clock.monotonicMs());
      else this.#exchange.queueAccess(member, hash);
    }
    this.#exchange.recordActivity();
  }

  async accessesOf(keyspace: KeyspaceNumber, key: Buffer, ageMs: number): Promise<KeyAccesses> {
    const { clock, view } = this.#context;
    if (this.#table === undefined) return withWrite(undefined, ageMs);
    const hash = hashKey(keyspace, { bytes: key, from: 0, length: key.length });
    const leader = view.firstLivePrimary(view.keyspace(keyspace), slotOfBytes(key, 0, key.length));
    if (leader !== undefined && leader !== view.self) {
      return withWrite((await this.#exchange.exchangeWith(leader, hash))?.probed, ageMs);
    }
    await this.#exchange.refresh();
    return withWrite(this.#table?.lookUp(hash, clock.monotonicMs()), ageMs);
  }

  withRoom<Result>(
    keyspace: KeyspaceNumber,
    bytes: number,
    write: (refusal: KvorumError | undefined) => MaybePromise<Result>,
  ): MaybePromise<Result> {
    const keys = this.#byKeyspace[keyspace];
    if (keys === undefined || keys.limit.bytes === 0) return write(undefined);
    const release = () => keys.room.release(bytes);
    const writeAndRelease = () => {
      let result: MaybePromise<Result> | undefined;
      try {
        result = write(undefined);
        return result;
      } finally {
        if (result instanceof Promise) result.then(release, release);
        else release();
      }
    };
    if (this.tryReserve(keyspace, bytes)) return writeAndRelease();
    return keys.room.reserve(bytes).then((refusal) => {
      return refusal === undefined ? writeAndRelease() : write(refusal);
    });
  }

  tryReserve(keyspace: KeyspaceNumber, bytes: number): boolean {
    const keys = this.#byKeyspace[keyspace];
    if (keys === undefined) return true;
    if (keys.limit.bytes > 0) this.#exchange.recordActivity();
    return keys.room.tryReserve(bytes);
  }

  release(keyspace: KeyspaceNumber, bytes: number): void {
    this.#byKeyspace[keyspace]?.room.release(bytes);
  }

  isFull(keyspace: KeyspaceNumber): boolean {
    return this.#byKeyspace[keyspace]?.isFull ?? false;
  }

  recordFastPathWrite(at: KeySpan, before: PlainObject | undefined, after: PlainObject): void {
    const keys = this.#byKeyspace[at.keyspace];
    if (keys === undefined || keys.limit.bytes === 0) return;
    this.#before.key.pointAt(at.bytes, at.from, at.length);
    this.#after.key.pointAt(at.bytes, at.from, at.length);
    describePlain(this.#before, before);
    describePlain(this.#after, after);
    this.#recordWrite(keys, at);
  }

  noteObject(at: KeyAt, before: StoredObject, after: StoredObject): void {
    const keys = this.#byKeyspace[at.keyspace];
    if (keys === undefined || keys.limit.bytes === 0) return;
    this.#before.key.pointAt(at.key);
    this.#after.key.pointAt(at.key);
    describeObject(this.#before, before);
    describeObject(this.#after, after);
    this.#recordWrite(keys, at);
  }

  /** Handles a usage request from the node numbered `sender`. */
  respond(request: UsageRequest, sender: number): UsageReply {
    const { clock, view } = this.#context;
    this.#recordAccesses(request);
    this.#update();
    return {
      kind: 'usage',
      registers: listLimitRegisters(this.#settings),
      accesses: this.#exchange.takeAccesses(view.memberNumbered(sender)),
      usages: this.#all.filter(({ limit }) => limit.bytes > 0).map((keys) => keys.report()),
      probed: request.probe ? this.#table?.lookUp(request.probe, clock.monotonicMs()) : undefined,
    };
  }

  #recordWrite(
    keys: LimitedKeys,
    { keyspace, slot }: { keyspace: KeyspaceNumber; slot: Slot },
  ): void {
    keys.recordWrite(keyspace, slot, this.#before, this.#after);
    this.#exchange.recordActivity();
    if (this.#after.bytes > 0 && keys.isUrgent) this.#exchange.refresh();
  }

  #refreshWithin(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.clock.after(ms, resolve);
      this.#exchange.refresh().then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #recordAccesses({ accesses }: UsageRequest | UsageReply): void {
    const nowMs = this.#context.clock.monotonicMs();
    for (let at = 0; at < accesses.length; at += 4) {
      this.#table?.record(accesses.readUInt32BE(at), nowMs);
    }
  }

  #applySettings(): void {
    if (this.#isClosed) return;
    const { engine, log, random, replica } = this.#context;
    const limit = readLimit(this.#settings, this.#configured);
    const isChanged = this.#settings.list().some(isLimitSetting);
    this.#shared.limit = this.#shared.keyspaces.length > 0 ? limit : NO_SIZE_LIMIT;
    const policies = this.#all.map((keys) => keys.limit.policy);
    const isLimited = this.#all.some((keys) => keys.limit.bytes > 0);
    if (this.#all.some((keys) => keys.recordsAccesses)) {
      this.#table ??= new AccessTable(engine.memory.indexBytesMax / 2, random);
      this.#table.countsFrequency = policies.some((policy) => policy.endsWith('lfu'));
    } else this.#table = undefined;
    this.isOn = isLimited || this.#table !== undefined;
    replica.observers.reportSizesTo(isLimited ? this : undefined);
    if (!this.isOn && !isChanged) return;
    const from = isChanged ? 'CONFIG SET' : 'the configuration';
    log.info('size limit', { maxmemory: limit.bytes, policy: limit.policy, from });
    this.#reconciledSequence = -1;
    this.#leadersTag = '';
    this.#update();
    this.#exchange.recordActivity();
  }

  /** Brings the ledgers up to date with the leaders of the slots and with the engine. */
  #update(): void {
    const { engine, view } = this.#context;
    const limited = this.#all.filter(({ limit }) => limit.bytes > 0);
    let tag = `${view.epoch} `;
    for (let member = 0; member < view.memberCount; member++) tag += view.isAlive(member) ? 1 : 0;
    if (tag !== this.#leadersTag) for (const keys of limited) keys.followLeaders();
    this.#leadersTag = tag;
    const sequence = engine.lastSequence();
    if (sequence !== this.#reconciledSequence) for (const keys of limited) keys.reconcile();
    this.#reconciledSequence = sequence;
  }

  #beginPoll(): (usages: readonly Usage[]) => void {
    this.#update();
    const ledgers = sumOf(this.#all, (keys) => keys.ledgerCount);
    const bytes = (this.#table?.bytes ?? 0) + this.#budget.usedBytes + ledgers * LEDGER_BYTES;
    this.#context.engine.memory.setUsage('eviction', bytes);
    const begun = this.#all.map((keys) => [keys, keys.beginExchange()] as const);
    return (usages) => {
      for (const [keys, state] of begun) {
        keys.applyReports(
          usages.filter(({ scope }) => scope === keys.scope),
          state,
        );
      }
    };
  }

  /**
   * Whether this node may evict. Right after a start it may not, because it would consider itself
   * the leader of all its slots. After a start or a pause, its limit may also be outdated.
   */
  #mayEvict(): boolean {
    const { view } = this.#context;
    let isAlone = true;
    for (let member = 0; member < view.memberCount; member++) {
      if (member === view.self || !view.isPresent(member)) continue;
      if (view.isUnknown(member)) return false;
      if (view.isAlive(member)) isAlone = false;
    }
    return (this.#exchange.isInformed && this.#settings.isInformed) || isAlone;
  }
}
