// Repairs one key between this node and another member: each side that is missing a write receives
// the other side's object and merges it. A window bounds the exchanges in flight.
//
// Each missing copy is fetched with its own request, because a batch of reads does not wait for
// tentative puts. Across a link, copies travel in bulk (link-copies.ts), and each also goes to the
// other primaries of the data center that it enters, so that no other pair carries it again.

import { logIfBug } from '../../../base/host/host.ts';
import type { PacedWindow } from '../../admission/paced-window.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { descends } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { listNeighbours } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { callPeer, type PeerResponse } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { CopySender, isSlowCopy } from './copy-sender.ts';
import type { KeyDifference } from './key-fingerprints.ts';
import { LinkCopies } from './link-copies.ts';
import { LinkWindow, type SetSize } from './link-window.ts';

/** The other side of an exchange. */
export interface Partner {
  readonly member: MemberIndex;
  readonly keyspace: Keyspace;
  /** Whether the copies cross a link in bulk. */
  readonly isFar: boolean;
}

/** The exchange of one key. `setSize` is defined if it crosses a link in bulk. */
interface Exchange extends Omit<Partner, 'isFar'> {
  readonly setSize?: SetSize | undefined;
}

export interface ExchangeCounters {
  /** Number of objects sent because the peer was missing writes. */
  keysSent: number;
  /** Number of objects fetched because this node was missing writes. */
  keysFetched: number;
  /** Size of the objects fetched for slots that this node is rebuilding. */
  bytesFilled: number;
}

/** Outcome of the repair of one slot. */
export interface SlotRepairOutcome {
  /** Number of keys that differed. */
  keys: number;
  /** Size of the objects sent and fetched. */
  bytes: number;
  /** Whether this node has every write that the peer had in the slot. */
  hasAll: boolean;
  /** Whether both sides have every write of the other. */
  isInSync: boolean;
  /** Whether the digests may differ although the slot is in sync; see Differences.unequal. */
  hasUnequalKeys: boolean;
}

export class ObjectExchange {
  readonly linkWindow = new LinkWindow();
  readonly counters: ExchangeCounters = { keysSent: 0, keysFetched: 0, bytesFilled: 0 };
  readonly #context: ReplicationContext;
  readonly #window: PacedWindow;
  readonly #sender: CopySender;
  readonly #link: LinkCopies;

  constructor(context: ReplicationContext, window: PacedWindow) {
    this.#context = context;
    this.#window = window;
    this.#sender = new CopySender(context, window);
    this.#link = new LinkCopies(context);
  }

  /**
   * Resolves when the exchange has started. `slot` holds the outcome once the window is drained.
   */
  async begin(
    { member, keyspace, isFar }: Partner,
    difference: KeyDifference & SlotAt,
    slot: SlotRepairOutcome,
  ): Promise<void> {
    const window = isFar ? this.linkWindow : this.#window;
    slot.keys += 1;
    if (difference.missingLocally) {
      const { budget, rebuild } = this.#context;
      // The keys that fill a slot count toward the rate limit of transfers, like its tables. The
      // wait is outside of the window, which other repairs share.
      if (rebuild.isRebuilding(difference)) await budget.whenPaid('transfer');
      await window.begin((setSize?: SetSize) => {
        return this.#fetch({ member, keyspace, setSize }, difference, slot);
      });
    }
    if (difference.missingRemotely) {
      await window.begin((setSize?: SetSize) => {
        return this.#send({ member, keyspace, setSize }, difference, slot);
      });
    }
  }

  /**
   * Fetches and merges the member's object. Never rejects, because the next comparison finds
   * whatever failed here.
   */
  async #fetch(
    exchange: Exchange,
    { slot, key }: KeyAt,
    exchanged: SlotRepairOutcome,
  ): Promise<void> {
    const { member, keyspace, setSize } = exchange;
    const at = { keyspace: keyspace.number, slot, key };
    const object = this.#mayStore(keyspace, at, 1) ? await this.#read(exchange, at) : undefined;
    if (object !== undefined && (await this.#merge(member, at, object))) {
      exchanged.bytes += object.length;
      if (setSize !== undefined) await this.#passOn(at, object);
      return;
    }
    exchanged.hasAll = false;
    exchanged.isInSync = false;
  }

  #mayStore(keyspace: Keyspace, at: KeyAt, bytes: number): boolean {
    const { rebuild, transferRoom, view } = this.#context;
    // A comparison can outlast a topology, for example if a migration is cancelled.
    if (!view.replicas(keyspace, at.slot).includes(view.self)) return false;
    return !rebuild.isRebuilding(at) || transferRoom.admit(at, bytes);
  }

  /** Sends a copy that has crossed the link to the other primaries of this data center. */
  async #passOn(at: KeyAt, object: Buffer): Promise<void> {
    const { rebuild, view } = this.#context;
    // A slot that is rebuilding lacks keys that the neighbours have, or fetch themselves.
    if (rebuild.isRebuilding(at)) return;
    const neighbours = this.#listOtherPrimaries(view.self, at);
    await Promise.all(neighbours.map((member) => this.#sender.send(member, at, object)));
  }

  /** Returns no neighbours for a member that is no primary yet, because it lacks other keys. */
  #listOtherPrimaries(member: MemberIndex, { keyspace, slot }: KeyAt): MemberIndex[] {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(keyspace, slot), slot);
    return primaries.includes(member) ? listNeighbours(view, member, primaries) : [];
  }

  async #read({ member, setSize }: Exchange, at: KeyAt): Promise<Buffer | undefined> {
    const { budget, clock, peers, rebuild, requestMs } = this.#context;
    let object: Buffer | undefined;
    if (setSize === undefined) {
      const fromMs = clock.monotonicMs();
      const response = await callPeer(peers, member, { ...at, kind: 'read-object' }, requestMs);
      object = response.kind === 'object' ? response.object : undefined;
      this.#window.adapt(object !== undefined && !isSlowCopy(object, clock.monotonicMs() - fromMs));
    } else {
      setSize(this.#link.meanFetchedBytes);
      object = await this.#link.read(member, at);
      setSize(object?.length ?? 0);
    }
    if (object !== undefined && rebuild.isRebuilding(at)) {
      budget.charge('transfer', object.length);
      this.counters.bytesFilled += object.length;
    }
    return object;
  }

  async #merge(source: MemberIndex, at: KeyAt, object: Buffer): Promise<boolean> {
    const { budget, replica, transferRoom, view } = this.#context;
    const keyspace = view.keyspace(at.keyspace);
    await budget.turn('repair');
    if (!this.#mayStore(keyspace, at, object.length)) return false;
    transferRoom.noteAdded(object.length);
    try {
      await replica.merge(keyspace, at, object, { source });
      this.counters.keysFetched += 1;
      return true;
    } catch (error) {
      logIfBug(this.#context.log, 'repair of a key failed', error);
      this.#window.adapt(false);
      return false;
    }
  }

  /**
   * Sends the local object to the member. Never rejects, because the next comparison finds whatever
   * failed here.
   */
  async #send(
    exchange: Exchange,
    difference: KeyDifference & SlotAt,
    exchanged: SlotRepairOutcome,
  ): Promise<void> {
    const { keyspace } = exchange;
    const { budget, replica } = this.#context;
    const { slot, key, missingLocally } = difference;
    const at = { keyspace: keyspace.number, slot, key };
    await budget.turn('repair');
    try {
      const copy = await replica.tentative.settle(at, replica.read(keyspace, at));
      const sent = replica.objectOf(at, copy);
      const object = encodeObject(sent);
      const response = await this.#store(exchange, at, object);
      const isStored = response.kind === 'stored';
      if (!isStored) exchanged.isInSync = false;
      else this.counters.keysSent += 1;
      exchanged.bytes += object.length;
      // A key that the peer did not list may be absent because its tombstone was purged.
      const isOutdated = isStored && !missingLocally && !descends(sent.context, response.context);
      if (isOutdated) await this.#fetch(exchange, at, exchanged);
    } catch (error) {
      logIfBug(this.#context.log, 'repair of a key failed', error);
      exchanged.isInSync = false;
      this.#window.adapt(false);
    }
  }

  #store({ member, setSize }: Exchange, at: KeyAt, object: Buffer): Promise<PeerResponse> {
    if (setSize === undefined) return this.#sender.send(member, at, object);
    setSize(object.length);
    const members = [member, ...this.#listOtherPrimaries(member, at)];
    const sending = this.#link.send(members, at, object);
    return sending.then((responses) => responses.get(member) as PeerResponse);
  }
}
