// Brings the copies of several keys of a slot to all of its holders, to each in one piece, and
// counts those that have them durably. Fallbacks do not count: a later transaction must meet this
// one in every quorum of primaries. For a holder that does not answer, this node keeps hints.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Answer, Question } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { JointCopies } from '../../protocol/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { WriteReceipt } from '../../protocol/request.ts';
import type { TermCopies } from '../../protocol/term-messages.ts';
import { GrowingReceipt } from '../quorum/replicated-write.ts';
import { WriteQuorum } from '../quorum/write-quorum.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Kept } from '../replica/joint-turn.ts';

export interface JointWriteTerms {
  readonly keyspace: Keyspace;
  /** With a term if this node leads the slot of a linearizable keyspace. */
  readonly copies: JointCopies | TermCopies;
  /** See Receipt. */
  readonly token?: number;
  readonly holders: readonly MemberIndex[];
  /** Holders that get the copies only when this node has them on its disk. */
  readonly later?: readonly MemberIndex[];
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  /** When the copies of this node are durable; undefined if it does not count. */
  readonly own: Kept | undefined;
}

const NOBODY: readonly MemberIndex[] = [];

export class JointWrite implements Question {
  readonly request: Question['request'];
  readonly budgetMs: number;
  readonly receipt: WriteReceipt;
  readonly quorum: WriteQuorum;
  readonly #context: ReplicationContext;
  readonly #terms: JointWriteTerms;
  readonly #receipt: GrowingReceipt;
  readonly #decided = Promise.withResolvers<boolean>();

  constructor(context: ReplicationContext, terms: JointWriteTerms) {
    const { clock, view } = context;
    const { copies } = terms;
    this.request =
      'term' in copies
        ? { kind: 'keep-together', ...copies }
        : { kind: 'store-together', ...copies };
    this.budgetMs = terms.deadlineMs - clock.monotonicMs();
    this.#context = context;
    this.#terms = terms;
    this.quorum = new WriteQuorum(terms.need, terms.holders, view, true);
    this.#receipt = new GrowingReceipt(
      ...[this.quorum, terms.keyspace.durability, view, terms.token],
    );
    this.receipt = this.#receipt;
  }

  /** Resolves with whether enough holders have all copies durably. Never rejects. */
  async run(): Promise<boolean> {
    const { clock, peers, replica, view } = this.#context;
    const { deadlineMs, holders, keyspace, later = NOBODY, own } = this.#terms;
    const others = holders.filter((member) => member !== view.self && !later.includes(member));
    if (others.length > 0) peers.ask(others, this);
    const timer = clock.after(deadlineMs - clock.monotonicMs(), () => this.#decided.resolve(false));
    this.#countOwn(own && (async () => replica.whenKept(keyspace, own)));
    const isKept = await this.#decided.promise;
    timer.cancel();
    return isKept;
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    const { replica, view } = this.#context;
    // A copy that knows later dots of this node than the node itself may have ignored the write.
    const isKept =
      answer.kind === 'stored-many' &&
      !answer.others.some(({ context }) => replica.learnContext(context));
    if (isKept) this.quorum.addAck(member);
    else this.quorum.addFailure(member);
    if (answer.kind !== 'stored-many') {
      const { copies, keyspace, slot } = this.#terms.copies;
      const missing = copies.map(({ key }) => ({ keyspace, slot, key }));
      replica.addHints(view.nodeNumber(member), missing);
    }
    this.#conclude();
  }

  async #countOwn(whenKept: (() => Promise<void>) | undefined): Promise<void> {
    const { peers, view } = this.#context;
    const { later = NOBODY } = this.#terms;
    let isKept = whenKept !== undefined;
    try {
      await whenKept?.();
    } catch {
      // The disk has failed, which the outcome tells.
      isKept = false;
    }
    if (isKept) this.quorum.addAck(view.self);
    else for (const member of [view.self, ...later]) this.quorum.addFailure(member);
    if (isKept && later.length > 0) peers.ask(later, this);
    this.#conclude();
  }

  #conclude(): void {
    const state = this.quorum.state();
    if (state !== 'waiting') this.#decided.resolve(state === 'reached');
    if (this.quorum.isComplete()) this.#receipt.settle();
  }
}
