// The keys and pages that a transaction across groups has locked and read. To its commands, a key
// of any group is like a key on disk: a run misses it, load() has its leader lock and return it,
// and the next run finds it.
//
// A key that cannot be locked stands as a missing key, and has an obstacle. No command uses it.

import { assert } from '../../../base/assert.ts';
import type { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { ReadCoverage } from '../../../dynamo/objects/change.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { LockedKey } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import { unavailableGroupError, undecidedKeyError } from '../locking/lock-errors.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { CommitCalls } from '../proposals/commit-calls.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';
import type { Reads } from '../write-set/reads.ts';
import { LockedGroup, type LockOwner } from './locked-group.ts';

/** The limits of one request for locks. */
const REQUEST_KEYS_MAX = 4_096;
const REQUEST_BYTES = 1024 * 1024;

/**
 * Why a command must be tried again. `conflict`: another transaction has or has taken a key.
 * `failure`: a slot has moved, or a leader has not answered.
 */
export type RetryCause = 'conflict' | 'failure';

export interface RemoteDependencies {
  readonly context: ReplicationContext;
  readonly calls: CommitCalls;
  readonly groups: Groups;
}

interface RemoteOptions {
  readonly keyspace: Keyspace;
  readonly owner: LockOwner;
  /** Returns whether the transaction asks again for a key that is locked. */
  readonly mayWait: () => boolean;
}

export class RemoteReads implements Reads {
  readonly context: ReplicationContext;
  readonly keyspace: Keyspace;
  readonly records = new Map<string, BatchRecord>();
  readonly heads = new HeadCache();
  /** Each leader compares the positions of its objects with its own log. */
  readonly highestPosition = 0;
  bytes = 0;
  /** The size of the locked keys, which the intents list. */
  keyBytes = 0;
  /** The latest expiry time that had passed on a leader when it locked the key. */
  passedExpiryMs = 0;
  /** Which acknowledged writes the checks of all leaders are certain to have found. */
  coverage: ReadCoverage = 'all';
  /** Set once the transaction has lost locks, and cannot commit. */
  loss: RetryCause | undefined;
  readonly groups = new Map<Group, LockedGroup>();
  /** By name. A command that meets an error fails with it. */
  readonly obstacles = new Map<string, RetryCause | KvorumError>();
  /** The locked keys that have blocked commands, by name. */
  readonly waiters = new Map<string, LockedKey['waiters']>();
  readonly #dependencies: RemoteDependencies;
  readonly #options: RemoteOptions;
  /** A slot keeps its first group, so that a head and its pages come from one leader. */
  readonly #groupsBySlot = new Map<Slot, LockedGroup>();
  readonly #purgedTimes = new Map<BatchRecord, number>();
  readonly #erasedTimes = new Map<BatchRecord, number>();
  readonly #otherWork: Promise<unknown>[] = [];
  #leaderNowMs = 0;
  #loading = Promise.resolve();

  constructor(dependencies: RemoteDependencies, options: RemoteOptions) {
    this.context = dependencies.context;
    this.keyspace = options.keyspace;
    this.#dependencies = dependencies;
    this.#options = options;
  }

  groupOf(slot: Slot): LockedGroup {
    let locked = this.#groupsBySlot.get(slot);
    if (locked !== undefined) return locked;
    const { calls, groups } = this.#dependencies;
    const group = groups.ofSlot(this.keyspace.number, slot);
    locked = this.groups.get(group) ?? new LockedGroup(calls, this.#options.owner, { group, slot });
    this.groups.set(group, locked);
    this.#groupsBySlot.set(slot, locked);
    return locked;
  }

  nowMs(): number {
    return Math.max(this.context.view.wallMs(), this.#leaderNowMs);
  }

  read(record: BatchRecord): void {
    assert(record.state === 'unread', 'a batch reads a key once');
    record.state = 'loading';
    this.groupOf(record.slot).wanted.push(record);
  }

  adopt(record: BatchRecord, object: StoredObject, bytes: number): void {
    assert(record.state === 'loading', 'only a leader completes a record');
    record.state = 'read';
    record.object = object;
    record.readBytes = bytes;
    this.bytes += record.keyLength + bytes;
  }

  waitFor(work: Promise<unknown>): void {
    this.#otherWork.push(work);
  }

  /** Calls take turns, because a request needs the grant that the request before it has got. */
  load(bytesMax: number): Promise<void> {
    this.#loading = this.#loading.then(async () => {
      const loads = Array.from(this.groups.values(), (group) => this.#loadFrom(group, bytesMax));
      await Promise.all([...loads, ...this.#otherWork.splice(0)]);
    });
    return this.#loading;
  }

  mayCache(): boolean {
    return false;
  }

  purgedTimeOf(record: BatchRecord): number {
    return this.#purgedTimes.get(record) ?? 0;
  }

  erasedTimeOf(record: BatchRecord): number {
    return this.#erasedTimes.get(record) ?? this.purgedTimeOf(record);
  }

  flushedPositionIn(slot: Slot): number {
    return this.groupOf(slot).reply?.flushedPosition ?? 0;
  }

  async #loadFrom(group: LockedGroup, bytesMax: number): Promise<void> {
    while (group.needsRequest && this.loss === undefined) {
      if (this.bytes > bytesMax) {
        for (const record of group.wanted.splice(0)) record.state = 'unread';
      }
      if (group.needsRequest) await this.#request(group);
    }
    for (const record of group.wanted.splice(0)) this.#obstruct(record, 'failure');
  }

  async #request(group: LockedGroup): Promise<void> {
    const records = group.wanted.splice(0, countForRequest(group));
    const reply = await group.lock(records.map(({ at }) => at));
    if (reply === undefined) {
      const { failure } = group;
      if (failure === undefined) this.loss ??= 'conflict';
      else if (group.reply !== undefined) this.loss ??= 'failure';
      const obstacle = this.obstacleOf(group);
      for (const record of records) this.#obstruct(record, obstacle);
      return;
    }
    this.#leaderNowMs = Math.max(this.#leaderNowMs, reply.nowMs);
    if (reply.coverage !== 'all' && this.coverage !== 'some') this.coverage = reply.coverage;
    const mayWait = this.#options.mayWait();
    const remaining = records.filter((record, index) => {
      const locked = reply.keys[index];
      if (locked === undefined || (locked.obstacle === 'locked' && mayWait)) return true;
      this.#complete(record, locked, reply.nowMs);
      return false;
    });
    if (remaining.length > 0) group.wanted = remaining.concat(group.wanted);
  }

  /** Returns what stops the commands that need a group whose request has failed. */
  obstacleOf({ failure, group }: LockedGroup): RetryCause | KvorumError {
    if (failure?.kind === 'failed') return failure.error;
    return failure?.kind === 'refused'
      ? unavailableGroupError(this.context.view, group.id)
      : 'failure';
  }

  #complete(record: BatchRecord, locked: LockedKey, leaderNowMs: number): void {
    const { erasedTime, obstacle, purgedTime, unreachableHome } = locked;
    if (unreachableHome !== undefined) {
      this.#obstruct(record, undecidedKeyError(this.context.view, unreachableHome));
    } else if (obstacle !== undefined) {
      this.#obstruct(record, obstacle === 'locked' ? 'conflict' : 'failure');
    } else {
      const object = decodeObject(locked.object);
      this.adopt(record, object, locked.object.length);
      this.keyBytes += record.itemBytes(0);
      if (locked.waiters !== undefined) this.waiters.set(record.name, locked.waiters);
      if (purgedTime > 0) this.#purgedTimes.set(record, purgedTime);
      if (erasedTime !== undefined) this.#erasedTimes.set(record, erasedTime);
      for (const { expiresAt } of object.siblings) {
        if (expiresAt <= leaderNowMs)
          this.passedExpiryMs = Math.max(this.passedExpiryMs, expiresAt);
      }
    }
  }

  #obstruct(record: BatchRecord, obstacle: RetryCause | KvorumError): void {
    this.obstacles.set(record.name, obstacle);
    this.adopt(record, EMPTY_OBJECT, 0);
  }
}

function countForRequest({ requestKeysMax, wanted }: LockedGroup): number {
  const countMax = Math.min(wanted.length, requestKeysMax, REQUEST_KEYS_MAX);
  let count = 0;
  for (let bytes = 0; count < countMax && bytes < REQUEST_BYTES; count++) {
    bytes += wanted[count]!.keyLength;
  }
  return count;
}
