// Which members run a release that knows edits (datatypes/edit.ts), and with them counters.
//
// A node says so in each of its frames. Through gossip a member can seem alive before any frame of
// it has come, after a start or in a large cluster. To take it for old would make a count a plain
// value, which replaces what others count meanwhile. To take it for new would send it objects that
// it may not read. So it is asked first. Only of a member that is down, or does not answer, it is
// taken for granted.

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { answerOf } from '../../protocol/cluster-view.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** The share of the time of a request that the question may take. */
const QUESTION_SHARE = 1 / 3;

export class EditSupport {
  readonly #context: ReplicationContext;
  /** Each member is asked once; undefined when that is over. */
  readonly #questions = new Map<MemberIndex, Promise<unknown> | undefined>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /**
   * Resolves when the members that seem alive were heard, or asked in vain for their version of the
   * key. Undefined if that is so already. Never rejects.
   */
  whenKnown(at: KeyAt): Promise<unknown> | undefined {
    const { peers, view } = this.#context;
    let open: Promise<unknown>[] | undefined;
    for (let member = 0; member < view.memberCount; member++) {
      if (peers.supports(member, 'edits') !== undefined || !view.isAlive(member)) continue;
      if (!this.#questions.has(member)) this.#questions.set(member, this.#ask(member, at));
      const question = this.#questions.get(member);
      if (question !== undefined) (open ??= []).push(question);
    }
    return open && Promise.all(open);
  }

  async #ask(member: MemberIndex, at: KeyAt): Promise<void> {
    const { peers, requestMs } = this.#context;
    await answerOf(peers, member, { kind: 'read-version', ...at }, requestMs * QUESTION_SHARE);
    this.#questions.set(member, undefined);
  }

  /** Whether no member of the cluster is known to lack them. */
  isEverywhere(): boolean {
    const { peers, view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isPresent(member) && peers.supports(member, 'edits') === false) return false;
    }
    return true;
  }

  /**
   * Whether writes may get origins (causality/origin.ts), which earlier releases cannot read. A
   * member that was not heard since the start counts only if another node has vouched for it.
   */
  mayDerive(): boolean {
    const { peers, replica } = this.#context;
    return peers.allSupport('origins') ?? replica.hasSeenOrigins;
  }

  /** The same as isEverywhere() for those of the members that are alive. */
  isAt(members: readonly MemberIndex[]): boolean {
    const { peers, view } = this.#context;
    return members.every(
      (member) => !view.isAlive(member) || peers.supports(member, 'edits') !== false,
    );
  }
}
