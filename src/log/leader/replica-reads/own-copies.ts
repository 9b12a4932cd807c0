// The objects that a view reads from the local replica. A follower may have skipped entries, so a
// current head does not prove that its pages are current: each object from here is compared,
// unless a lease proves it.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import { KeyLoads } from '../../../dynamo/local-data/key-loads.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { BatchItems, ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import { addCompareItem } from '../../../dynamo/protocol/messages/compare-items.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import type { Fallback, Reader } from '../../../dynamo/replication/fast-path/reads/client-read.ts';
import {
  findDigestFor,
  mayAnswerAloneFor,
  mayVouchFor,
} from '../../../dynamo/replication/fast-path/reads/vouching.ts';
import type { HeldLease } from '../../../dynamo/replication/replica/leases/held-lease.ts';
import { type KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';
import { nameOfSlotKey } from '../write-set/batch-record.ts';
import {
  type LookProgress,
  type LookSource,
  type Lookup,
  READ_BYTES_MAX,
  type ViewDependencies,
} from './look-source.ts';

/** The copies of a look that are being loaded. */
interface PendingCopies {
  readonly loads: KeyLoads;
  /** The index of the first read that waits. */
  readonly firstIndex: number;
}

/** A scratch object that is reused for each look-up. */
const stored = new StoredSpan();

export class OwnCopies implements LookSource, Reader<number> {
  /** The latest plain write among the copies. A write of the log is durable already. */
  #sequence = 0;
  readonly #dependencies: ViewDependencies;
  readonly #keyspace: KeyspaceNumber;
  readonly #progress: LookProgress;
  /** The versions that this look has read, and the index of the read for each version. */
  #versions: BatchItems | undefined;
  #indexes: number[] = [];
  readonly #leases: HeldLease[] = [];
  #pending: PendingCopies | undefined;
  #largeObjects: Map<string, Stored> | undefined;

  constructor(dependencies: ViewDependencies, keyspace: KeyspaceNumber, progress: LookProgress) {
    this.#dependencies = dependencies;
    this.#keyspace = keyspace;
    this.#progress = progress;
  }

  find(key: KeySpan, index: number, copy: PlainObject): Lookup {
    const { context } = this.#dependencies;
    const peeked = context.engine.peekPrefix(key, stored);
    if (peeked === 'on-disk') return this.#defer(key, index, false);
    if (!mayVouchFor(context, key, peeked === 'found' ? stored : undefined)) return 'unusable';
    if (peeked === 'absent') {
      this.#addVersion(key, index, 0);
      return 'absent';
    }
    if (stored.length + stored.omittedBytes > READ_BYTES_MAX) return 'unusable';
    if (stored.omittedBytes > 0) {
      const whole = this.#largeObjects?.get(nameOfSlotKey({ slot: key.slot, key: key.view() }));
      if (whole?.sequence !== stored.sequence) return this.#defer(key, index, true);
      stored.pointAt(whole.value);
    }
    if (!copy.readAnyType(stored.bytes, stored.from, stored.length)) return 'unusable';
    if (copy.dotActor !== LOG) this.#sequence = Math.max(this.#sequence, stored.sequence);
    this.#addVersion(key, index, copy.versionEnd - copy.from);
    return 'found';
  }

  /** The version is the first `length` bytes of the object that was just found. */
  #addVersion(key: KeySpan, index: number, length: number): void {
    const digest = length > 0 ? findDigestFor(this.#dependencies.context, key, stored) : undefined;
    this.#versions ??= BatchItems.take();
    addCompareItem(this.#versions, key, stored, length, digest);
    this.#indexes.push(index);
  }

  /**
   * Starts the load at once, so that the engine continues its last look-up. `isLarge` says that
   * only the value is missing, which is in a value file.
   */
  #defer(key: KeySpan, index: number, isLarge: boolean): 'pending' {
    this.#pending ??= { loads: new KeyLoads(this.#dependencies.context), firstIndex: index };
    const { loads } = this.#pending;
    if (isLarge) {
      const at = { keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) };
      loads.addWork(this.#loadLarge(at), () => undefined);
    } else loads.add(key);
    return 'pending';
  }

  load(): void {
    if (this.#pending === undefined) return;
    const { firstIndex, loads } = this.#pending;
    this.#progress.beginRequest();
    void loads.whenLoaded().then(() => {
      // The leader may have a faster disk.
      if (loads.isPending) this.#progress.refuse(firstIndex);
      this.#progress.endRequest();
    });
  }

  /** An unreadable copy stays pending, until the view leaves its read to the leader. */
  async #loadLarge(at: KeyAt): Promise<void> {
    try {
      const whole = await this.#dependencies.context.engine.get(at);
      if (whole !== undefined) (this.#largeObjects ??= new Map()).set(nameOfSlotKey(at), whole);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /** Whether a lease that has proven a copy of the last look has ended since. */
  get hasLostLease(): boolean {
    return this.#leases.some(({ hasEnded }) => hasEnded);
  }

  confirmAll(): void {
    this.#leases.length = 0;
    this.#largeObjects = undefined;
    if (this.#versions === undefined) return;
    const { context, plain } = this.#dependencies;
    const rules = plain.sets.rulesOf(this.#keyspace);
    const found = { sequence: this.#sequence, expiresAt: this.#progress.expiresAt };
    for (const item = new ItemReader(this.#keyspace, this.#versions.view()); item.next();) {
      const group = plain.sets.setOf(rules, item.key)?.lease;
      if (group !== undefined && !isPageSpan(item.key)) group.reads.count += 1;
      const lease = group?.held;
      if (lease !== undefined && mayAnswerAloneFor(context, lease, item.key, found)) {
        if (!this.#leases.includes(lease)) this.#leases.push(lease);
        continue;
      }
      const index = this.#indexes[item.index] as number;
      this.#progress.beginRequest();
      plain.localReads.compare(item, this.#sequence, this, index);
    }
  }

  confirm(): void {
    this.#progress.endRequest();
  }

  onUnconfirmed(_: Fallback, index: number): void {
    this.#progress.refuse(index);
    this.#progress.endRequest();
  }

  endLook(): void {
    this.#versions?.release();
    this.#versions = undefined;
    this.#indexes = [];
    this.#pending = undefined;
  }
}
