// An atomic multi-key write: sends the copies of several keys of a slot to all of the slot's
// replicas, in one message per replica, and counts the durable acknowledgements. Fallbacks do not
// count, because every quorum of primaries used by a later transaction must see this write. This
// node stores hints for a replica that does not respond.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { MultiKeyCopies } from '../../protocol/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { WriteReceipt } from '../../protocol/request.ts';
import type { TermCopies } from '../../protocol/term-messages.ts';
import { GrowingReceipt } from '../quorum/replicated-write.ts';
import { WriteQuorum } from '../quorum/write-quorum.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { WriteDurability } from '../replica/multi-key-lock.ts';

export interface MultiKeyWriteOptions {
  readonly keyspace: Keyspace;
  /**
   * The copies to write. They carry a term if this node leads the slot in a linearizable keyspace.
   */
  readonly copies: MultiKeyCopies | TermCopies;
  /** The token reported in the receipt (see Receipt). */
  readonly token?: number;
  readonly holders: readonly MemberIndex[];
  /** Replicas that receive the copies only after the copies are durable on this node. */
  readonly later?: readonly MemberIndex[];
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  /**
   * Identifies the local write whose durability to wait for. Undefined if this node does not count
   * toward the quorum.
   */
  readonly own: WriteDurability | undefined;
}

const NO_MEMBERS: readonly MemberIndex[] = [];

export class MultiKeyWrite implements PeerCall {
  readonly request: PeerCall['request'];
  readonly budgetMs: number;
  readonly receipt: WriteReceipt;
  readonly quorum: WriteQuorum;
  readonly #context: ReplicationContext;
  readonly #options: MultiKeyWriteOptions;
  readonly #receipt: GrowingReceipt;
  readonly #decided = Promise.withResolvers<boolean>();

  constructor(context: ReplicationContext, options: MultiKeyWriteOptions) {
    const { clock, view } = context;
    const { copies } = options;
    this.request =
      'term' in copies
        ? { kind: 'keep-together', ...copies }
        : { kind: 'store-together', ...copies };
    this.budgetMs = options.deadlineMs - clock.monotonicMs();
    this.#context = context;
    this.#options = options;
    this.quorum = new WriteQuorum(options.need, options.holders, view, true);
    this.#receipt = new GrowingReceipt(
      ...[this.quorum, options.keyspace.durability, view, options.token],
    );
    this.receipt = this.#receipt;
  }

  /** Resolves with whether enough replicas have stored all copies durably. Never rejects. */
  async run(): Promise<boolean> {
    const { clock, peers, replica, view } = this.#context;
    const { deadlineMs, holders, keyspace, later = NO_MEMBERS, own } = this.#options;
    const others = holders.filter((member) => member !== view.self && !later.includes(member));
    if (others.length > 0) peers.sendRequest(others, this);
    const timer = clock.after(deadlineMs - clock.monotonicMs(), () => this.#decided.resolve(false));
    this.#countLocalWrite(own && (async () => replica.whenKept(keyspace, own)));
    const isKept = await this.#decided.promise;
    timer.cancel();
    return isKept;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    const { replica, view } = this.#context;
    // A replica may have ignored the write if it has seen later dots of this node than this node
    // knows of.
    const isKept =
      response.kind === 'stored-many' &&
      !response.others.some(({ context }) => replica.learnContext(context));
    if (isKept) this.quorum.addAck(member);
    else this.quorum.addFailure(member);
    if (response.kind !== 'stored-many') {
      const { copies, keyspace, slot } = this.#options.copies;
      const missing = copies.map(({ key }) => ({ keyspace, slot, key }));
      replica.addHints(view.nodeNumber(member), missing);
    }
    this.#conclude();
  }

  async #countLocalWrite(whenKept: (() => Promise<void>) | undefined): Promise<void> {
    const { peers, view } = this.#context;
    const { later = NO_MEMBERS } = this.#options;
    let isKept = whenKept !== undefined;
    try {
      await whenKept?.();
    } catch {
      // The local disk has failed. The write's outcome reports the failure.
      isKept = false;
    }
    if (isKept) this.quorum.addAck(view.self);
    else for (const member of [view.self, ...later]) this.quorum.addFailure(member);
    if (isKept && later.length > 0) peers.sendRequest(later, this);
    this.#conclude();
  }

  #conclude(): void {
    const state = this.quorum.state();
    if (state !== 'waiting') this.#decided.resolve(state === 'reached');
    if (this.quorum.isComplete()) this.#receipt.settle();
  }
}
