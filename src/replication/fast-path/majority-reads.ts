// Lets a majority of the primaries vouch for stored objects, in the batches of plain reads. Unlike
// a plain read, such a request never goes on through the coordinator, which may use fallbacks and
// ignore old marks. It succeeds only if the replicas have the same version, no mark and a complete
// copy of the slot. No committed write is then missing from that version.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { CopyListener } from './copy-reads.ts';
import type { VersionListener } from './get-batch.ts';
import type { PlainReads, VersionItem } from './plain-reads.ts';
import type { RemoteRequests } from './remote-requests.ts';
import type { ReplicaSet } from './replica-sets.ts';

export class MajorityReads {
  readonly #dependencies: BatchDependencies;
  readonly #local: PlainReads;
  readonly #remote: RemoteRequests;

  constructor(dependencies: BatchDependencies, local: PlainReads, remote: RemoteRequests) {
    this.#dependencies = dependencies;
    this.#local = local;
    this.#remote = remote;
  }

  /** Whether the keyspace has batches of reads that reach a majority. Throws NO_SUCH_KEYSPACE. */
  serves(number: KeyspaceNumber): boolean {
    const { context, sets } = this.#dependencies;
    const { hasReads, keyspace, r } = sets.rulesOf(number);
    if (!hasReads || keyspace.isLinearizable || context.view.isOverruled(number)) return false;
    return r >= majority(keyspace.n);
  }

  /** Returns where the copies of the key's slot are, or undefined if none can be confirmed. */
  locate(key: KeySpan): 'local' | 'remote' | undefined {
    const { context, sets } = this.#dependencies;
    const { contacts, rebuild, view } = context;
    const rules = sets.rulesOf(key.keyspace);
    if (view.isMigrating && this.#isMigrating(key)) return undefined;
    const set = sets.setOf(rules, key);
    if (set === undefined || rebuild.isRebuilding(key)) return 'remote';
    if (!contacts.hasHeardPrimariesOf(key)) return undefined;
    return sets.readableOf(set).length >= set.r - 1 ? 'local' : undefined;
  }

  /** Only the group that executes the commands of a slot marks its keys, and that group changes. */
  #isMigrating({ keyspace: number, slot }: KeySpan): boolean {
    const { view } = this.#dependencies.context;
    const keyspace = view.keyspace(number, slot);
    const { n, r } = view.keyspace(number);
    if (keyspace.n !== n || keyspace.r !== r) return true;
    return view.holders(keyspace, slot) !== view.primaries(keyspace, slot);
  }

  /** Has other replicas compare the version of a key that locate() has just found to be local. */
  compare(item: VersionItem, listener: VersionListener, number: number): void {
    const { sets } = this.#dependencies;
    const set = sets.setOf(sets.rulesOf(item.key.keyspace), item.key) as ReplicaSet;
    this.#local.compare(set, item, listener, number);
  }

  /** Fetches the object of a remote key. Returns false if too few of its primaries are alive. */
  readCopy(key: KeySpan, listener: CopyListener): boolean {
    return this.#remote.readCopy(this.#dependencies.sets.rulesOf(key.keyspace), key, listener);
  }
}
