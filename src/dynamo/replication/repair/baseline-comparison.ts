// Establishes that several replicas agree on slots while clients keep writing to them, without
// reading the slots. The cost is proportional to the number of writes in flight, not to the size of
// a slot.
//
//   1. Each replica takes a baseline of the digests of the slots (digest-baselines.ts). Most slots
//      are equal.
//   2. For the other slots, each replica lists the keys that have changed since its baseline. A
//      write that was in flight changes its key on the replica that lacked it.
//   3. Each replica reports what these keys contributed to its baseline. If the baselines are equal
//      without them, all other keys were equal.
//   4. The listed keys that differed then, and still differ, are exchanged.
//
// The guarantee for a slot in the result: each replica has every write that any replica had when
// the comparison began, or knows that write to be obsolete. This holds because each key was either
// equal on all replicas at some time after the start, or was exchanged afterwards, and because a
// replica never forgets a write.

import { logIfBug, sleep } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { mayHavePages } from '../../local-data/page-counts.ts';
import type { MemberIndex, SlotKey } from '../../protocol/addressing.ts';
import { DIGEST_BYTES } from '../../protocol/hash-tree.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { BaselineRequest } from '../../protocol/messages/purge-messages.ts';
import { callPeer, type PeerResponse } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { DigestBaselines } from './digest-baselines.ts';
import type { SlotRepairOutcome } from './object-exchange.ts';
import type { SlotRepair } from './slot-repair.ts';

export interface BaselineDependencies {
  readonly context: ReplicationContext;
  readonly baselines: DigestBaselines;
  readonly repair: SlotRepair;
}

/** Pauses before the attempts at step 2, which give in-flight writes time to arrive. */
const PAUSES_MS = [2, 20, 150];
/**
 * For a slot with more keys than this, a longer wait for a lagging replica is worthwhile because it
 * saves a scan.
 */
const LARGE_SLOT_KEYS = 1_000;
const LARGE_SLOT_PAUSE_MS = 800;
/**
 * If more slots differ, as after an outage, waiting LARGE_SLOT_PAUSE_MS is cheaper than checking
 * the size of each slot.
 */
const EXAMINED_SLOTS_MAX = 256;

/** The digest of a slot on each replica, in the order of the members. */
type Digests = bigint[];

export class BaselineComparison {
  readonly #dependencies: BaselineDependencies;
  readonly #keyspace: Keyspace;
  /** The replicas other than this node. */
  readonly #others: readonly MemberIndex[];
  readonly #token: number;

  constructor(
    dependencies: BaselineDependencies,
    keyspace: Keyspace,
    others: readonly MemberIndex[],
  ) {
    this.#dependencies = dependencies;
    this.#keyspace = keyspace;
    this.#others = others;
    this.#token = dependencies.context.random.u32();
  }

  /**
   * Returns the slots on which the replicas agree. The keys in `unequal` are treated as if they had
   * changed. Never rejects.
   */
  async run(slots: readonly Slot[], unequal: readonly SlotKey[] = []): Promise<Set<Slot>> {
    if (slots.length === 0 || this.#others.length === 0) return new Set(slots);
    const { clock } = this.#dependencies.context;
    const equal = new Set<Slot>();
    const at = { keyspace: this.#keyspace.number, token: this.#token };
    const lists = await this.#digests({ ...at, kind: 'take-baseline', slots }, slots.length);
    const differing = new Map<Slot, Digests>();
    for (const [index, slot] of lists === undefined ? [] : slots.entries()) {
      const digests = digestsAt(lists as Buffer[], index);
      if (areEqual(digests)) equal.add(slot);
      else differing.set(slot, digests);
    }
    const differingKeys: SlotKey[] = [];
    const excluded = new Set<string>();
    for (const pauseMs of [...PAUSES_MS, LARGE_SLOT_PAUSE_MS]) {
      if (differing.size === 0) break;
      if (pauseMs === LARGE_SLOT_PAUSE_MS && !(await this.#mayHaveLargeSlot(differing))) break;
      await sleep(clock, pauseMs);
      const keys = await this.#excludeChanges(differing, excluded, unequal);
      if (keys === undefined) break;
      differingKeys.push(...keys);
      for (const [slot, digests] of differing) {
        if (!areEqual(digests)) continue;
        equal.add(slot);
        differing.delete(slot);
      }
    }
    void this.#sendToAll({ ...at, kind: 'list-changes', slots: [] });
    const keys = differingKeys.filter(({ slot }) => equal.has(slot));
    for (const slot of await this.#exchange(keys)) equal.delete(slot);
    return equal;
  }

  async #mayHaveLargeSlot(differing: ReadonlyMap<Slot, Digests>): Promise<boolean> {
    if (differing.size > EXAMINED_SLOTS_MAX) return true;
    const { budget, engine, log } = this.#dependencies.context;
    const keyspace = this.#keyspace.number;
    for (const slot of differing.keys()) {
      if (engine.countOf(keyspace, slot) > LARGE_SLOT_KEYS) return true;
      await budget.turn('repair');
      // The comparison of an unreadable slot meets the error again.
      const hasPages = await mayHavePages(engine, { keyspace, slot }).catch((error) => {
        logIfBug(log, 'search for pages failed', error);
      });
      if (hasPages) return true;
    }
    return false;
  }

  /**
   * Removes the changed keys from the digests and adds them to `excluded`. Returns the keys that
   * must be exchanged, or undefined if a replica did not respond.
   */
  async #excludeChanges(
    differing: ReadonlyMap<Slot, Digests>,
    excluded: Set<string>,
    unequal: readonly SlotKey[],
  ): Promise<SlotKey[] | undefined> {
    const at = { keyspace: this.#keyspace.number, token: this.#token };
    const slots = [...differing.keys()];
    const keys: SlotKey[] = [];
    for (const response of await this.#sendToAll({ ...at, kind: 'list-changes', slots })) {
      if (response.kind !== 'changed-keys') return undefined;
      for (const { slot, key } of [...unequal, ...response.keys]) {
        const name = key.toString('latin1');
        if (excluded.has(name) || !differing.has(slot)) continue;
        excluded.add(name);
        keys.push({ slot, key });
      }
    }
    if (keys.length === 0) return keys;
    const lists = await this.#digests({ ...at, kind: 'digest-keys', keys }, 2 * keys.length);
    if (lists === undefined) return undefined;
    return keys.filter(({ slot }, index) => {
      const inBaseline = digestsAt(lists, 2 * index);
      const ofSlot = differing.get(slot) as Digests;
      for (const [member, digest] of inBaseline.entries()) (ofSlot[member] as bigint) ^= digest;
      return !areEqual(inBaseline) && !areEqual(digestsAt(lists, 2 * index + 1));
    });
  }

  /**
   * Exchanges the keys with all replicas. Returns the slots of the keys that did not reach every
   * replica.
   */
  async #exchange(keys: readonly SlotKey[]): Promise<Set<Slot>> {
    const slots = [...new Set(keys.map(({ slot }) => slot))];
    const synced = await syncAll(this.#others, slots, (member, pending) => {
      const some = new Set(pending);
      const due = keys.filter(({ slot }) => some.has(slot));
      return this.#dependencies.repair.exchange(member, this.#keyspace, due);
    });
    return new Set(slots).difference(synced);
  }

  /**
   * Returns the digest list of each replica, or undefined unless every replica responded with
   * `count` digests.
   */
  async #digests(request: BaselineRequest, count: number): Promise<Buffer[] | undefined> {
    const lists = (await this.#sendToAll(request)).flatMap((response) => {
      const isWhole =
        response.kind === 'digest-list' && response.digests.length === count * DIGEST_BYTES;
      return isWhole ? [response.digests] : [];
    });
    return lists.length > this.#others.length ? lists : undefined;
  }

  #sendToAll(request: BaselineRequest): Promise<PeerResponse[]> {
    const { context, baselines } = this.#dependencies;
    const respond = async () => await baselines.respond(request);
    const own = respond().catch((): PeerResponse => LOST);
    const sendRequest = (member: MemberIndex) =>
      callPeer(context.peers, member, request, context.requestMs);
    return Promise.all([own, ...this.#others.map(sendRequest)]);
  }
}

const LOST: PeerResponse = { kind: 'lost', wasSent: true };

/**
 * Syncs this node and all `others` through pairwise repairs between this node and each member.
 * Returns the slots for which this succeeded. The first pass collects all writes on this node. The
 * second pass gives each member the writes of the members after it, so it omits the last member.
 */
export async function syncAll(
  others: readonly MemberIndex[],
  slots: readonly Slot[],
  repair: (
    member: MemberIndex,
    slots: readonly Slot[],
  ) => Promise<ReadonlyMap<Slot, SlotRepairOutcome>>,
): Promise<Set<Slot>> {
  let synced = slots;
  for (const member of [...others, ...others.slice(0, -1)]) {
    if (synced.length === 0) break;
    const outcomes = await repair(member, synced);
    synced = synced.filter((slot) => outcomes.get(slot)?.isInSync === true);
  }
  return new Set(synced);
}

function digestsAt(lists: readonly Buffer[], index: number): Digests {
  return lists.map((list) => list.readBigUInt64BE(index * DIGEST_BYTES));
}

function areEqual(digests: Digests): boolean {
  return digests.every((digest) => digest === digests[0]);
}
