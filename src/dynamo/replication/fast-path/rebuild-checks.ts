// A replica that is rebuilding a slot may have lost writes that it acknowledged. Before it stores a
// copy, it must therefore read the key from a quorum (CoordinatedWrites.learn()). That read finds
// nothing new if every other primary has exactly the version of the incoming copy, as is usual.
// This file checks a whole batch of copies for that case, with one request to each primary.

import { PlainObject } from '../../causality/plain-object.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { areLocal } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { BatchItems, type ItemReader } from '../../protocol/messages/batch-items.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** The versions that one primary compares. */
interface PeerCheck {
  readonly items: BatchItems;
  /** For each of `items`, its index in the batch of copies. */
  readonly indexes: number[];
}

/** A scratch object that is reused for each copy. */
const copy = new PlainObject();

export class RebuildChecks {
  /** The indexes of the copies that add() has accepted. */
  readonly indexes = new Set<number>();
  readonly #context: ReplicationContext;
  readonly #keyspace: Keyspace['number'];
  readonly #checks = new Map<MemberIndex, PeerCheck>();

  constructor(context: ReplicationContext, keyspace: Keyspace['number']) {
    this.#context = context;
    this.#keyspace = keyspace;
  }

  /** Adds the current copy of the reader. Returns false if it needs an individual quorum read. */
  add({ index, key, value }: ItemReader): boolean {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(this.#keyspace, key.slot), key.slot);
    if (!areLocal(view, primaries) || !primaries.every(this.#canCompare)) return false;
    if (!copy.read(value.bytes, value.from, value.length)) return false;
    for (const member of primaries) {
      if (member === view.self) continue;
      const { items, indexes } = this.#checkFor(member);
      items.addPrefix(key, value, copy.versionEnd - copy.from);
      indexes.push(index);
    }
    this.indexes.add(index);
    return true;
  }

  /**
   * Resolves with the indexes of the copies that some primary has not confirmed. Call it once.
   * Never rejects.
   */
  async findUnconfirmed(): Promise<ReadonlySet<number>> {
    const { peers, requestMs } = this.#context;
    const unconfirmed = new Set<number>();
    const compare = async ([member, { items, indexes }]: [MemberIndex, PeerCheck]) => {
      const keyspace = this.#keyspace;
      const request = { kind: 'compare-many', keyspace, items: items.view() } as const;
      const response = await callPeer(peers, member, request, requestMs);
      items.release();
      const differing = response.kind === 'compared-many' ? response.differing : indexes.keys();
      for (const at of differing) unconfirmed.add(indexes[at] as number);
    };
    await Promise.all([...this.#checks].map(compare));
    return unconfirmed;
  }

  readonly #canCompare = (member: MemberIndex): boolean => {
    const { view } = this.#context;
    if (member === view.self) return true;
    return view.isAlive(member) && !view.isSlow(member);
  };

  #checkFor(member: MemberIndex): PeerCheck {
    return this.#checks.getOrInsertComputed(member, () => ({
      items: BatchItems.take(),
      indexes: [],
    }));
  }
}
