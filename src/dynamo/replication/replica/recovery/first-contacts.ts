// Keeps a node that has just started from voting until the other members have had their chance to
// tell it that its data directory was rolled back (rollback-detector.ts). Without this wait, a
// member that knows nothing of the lost state could get a vote before a member that does is heard.
// The same holds for the confirmation of a read (fast-path/reads/vouching.ts).
//
// The node does not wait for a member that is down, because every restart during the failure of
// another node would then stop a majority.

import { sleep } from '../../../../base/host/host.ts';
import type { MemberIndex, SlotAt } from '../../../protocol/addressing.ts';
import { callPeer, type Peers } from '../../../protocol/peers.ts';
import type { ReplicaContext } from '../replica-context.ts';

/** Interval between checks while gossip does not know yet whether a member is alive. */
const CHECK_MS = 10;
/** Fraction of the request timeout after which a live member counts as unreachable. */
const CONTACT_SHARE = 1 / 3;

export class FirstContacts {
  readonly #context: ReplicaContext;
  readonly #peers: Peers;
  /** For each member, the attempt to reach it, or `done`. */
  readonly #contacts = new Map<MemberIndex, Promise<void> | 'done'>();
  /** The latest topologies whose members have all been contacted, and have all been heard. */
  #contactedEpoch = -1;
  #heardEpoch = -1;

  constructor(context: ReplicaContext, peers: Peers) {
    this.#context = context;
    this.#peers = peers;
  }

  /**
   * Resolves when each of the members has been heard or is unreachable. Returns undefined if that
   * is so already. Never rejects.
   */
  whenHeard(members: readonly MemberIndex[]): Promise<unknown> | undefined {
    if (!members.some((member) => this.#isAwaited(member))) return undefined;
    const awaited = members.filter((member) => this.#isAwaited(member));
    return Promise.all(awaited.map((member) => this.#contacts.get(member) ?? this.#begin(member)));
  }

  /** Like whenHeard() for the primaries of a slot, but cheap enough for each key of a batch. */
  hasHeardPrimariesOf({ keyspace, slot }: SlotAt): boolean {
    const { view } = this.#context;
    if (this.#heardEpoch === view.epoch) return true;
    if (this.#contactedEpoch !== view.epoch) void this.#contactAll();
    return this.whenHeard(view.primaries(view.keyspace(keyspace, slot), slot)) === undefined;
  }

  async #contactAll(): Promise<void> {
    const { epoch, memberCount } = this.#context.view;
    this.#contactedEpoch = epoch;
    await this.whenHeard(Array.from({ length: memberCount }, (_, member) => member));
    if (this.#contactedEpoch === epoch) this.#heardEpoch = epoch;
  }

  #isAwaited(member: MemberIndex): boolean {
    const { engine, rollback, view } = this.#context;
    if (member === view.self || rollback.isComparedWith(member)) return false;
    // A new directory recovers from all members in any case.
    if (engine.identity.incarnationBefore === 0 || !view.isPresent(member)) return false;
    return this.#contacts.get(member) !== 'done';
  }

  #begin(member: MemberIndex): Promise<void> {
    const contact = this.#contact(member).then(() => void this.#contacts.set(member, 'done'));
    this.#contacts.set(member, contact);
    return contact;
  }

  async #contact(member: MemberIndex): Promise<void> {
    const { clock, requestMs, view } = this.#context;
    while (this.#isAwaited(member) && view.isUnknown(member)) await sleep(clock, CHECK_MS);
    if (!this.#isAwaited(member) || !view.isAlive(member)) return;
    // Any request would do: the frame with its reply has the disk states.
    await callPeer(this.#peers, member, { kind: 'read-clock' }, requestMs * CONTACT_SHARE);
  }
}
