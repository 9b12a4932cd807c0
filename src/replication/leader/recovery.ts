// Decides whether this node takes part in the log, and whether its responses count.
//
// The log is enabled once all members support it. Until then commands that depend on the old value
// run as direct writes, as they do in release 967a4e78.
//
// A node with a new, rolled-back or damaged data directory may have forgotten a promise or an entry
// that others rely on. It is untrusted in a group (majority.ts) until it has asked every other
// member of that group for its term and the end of its log. A candidate that obtained a promise
// from this node has promised that term itself, and a leader that sent it an entry has that entry
// or a later log.

import { KvorumError } from '../../base/errors.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/cluster-view.ts';
import type { GroupState } from '../../protocol/log-messages.ts';
import type { Reply } from '../../protocol/messages.ts';
import { EMPTY_LOG, lastOf, withTerm } from '../../raft/log-state.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Interval between checks while the log is not enabled or a member has not been heard. */
const CHECK_MS = 100;

export class Recovery {
  readonly #context: ReplicationContext;
  readonly #onAdopted: () => void;
  /** The members whose state this node has adopted since it began to recover. */
  #heard = new Set<MemberIndex>();
  readonly #asking = new Set<MemberIndex>();
  #timer: Timer | undefined;
  #isClosed = false;

  /** `onAdopted` is called when the state of a member has been adopted. */
  constructor(context: ReplicationContext, onAdopted: () => void) {
    this.#context = context;
    this.#onAdopted = onAdopted;
  }

  start(): void {
    if (this.#context.logs.isRecovering) this.#save();
    this.#check();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Starts again, because the data directory has turned out to be an old copy. */
  distrust(): void {
    this.#context.logs.isRecovering = true;
    this.#heard = new Set();
    this.start();
  }

  /** Whether commands go through the log. */
  get isEnabled(): boolean {
    const { logs, peers } = this.#context;
    // A member that has sent no frame since this node started is assumed to run the release that it
    // ran before, or this release if the cluster is new.
    return peers.allSupport('replicated-log') ?? (logs.isEnabled || logs.isRecovering);
  }

  isTrustedAmong(members: readonly MemberIndex[]): boolean {
    return !this.#context.logs.isRecovering || members.every((member) => this.#isHeard(member));
  }

  /** Reports the groups that this node shares with a recovering member. */
  report(member: MemberIndex): Reply {
    const groups = [...this.#context.logs.logs].flatMap(({ id, state }) => {
      if (state === EMPTY_LOG || !id.members.includes(member)) return [];
      return [{ ...id, term: state.term, last: Math.max(lastOf(state), state.lost) }];
    });
    return { kind: 'log-states', groups };
  }

  /** Asks the member at once if it has not been heard, because a request is about to need that. */
  hurry(members: readonly MemberIndex[]): void {
    if (!this.isTrustedAmong(members)) this.#check();
  }

  #isHeard(member: MemberIndex): boolean {
    const { view } = this.#context;
    return member === view.self || this.#heard.has(member) || !view.isPresent(member);
  }

  #check(): void {
    const { clock, logs, peers, view } = this.#context;
    this.#timer?.cancel();
    if (this.#isClosed) return;
    const { isEnabled, isRecovering } = logs;
    logs.isEnabled ||= peers.allSupport('replicated-log') === true;
    if (isRecovering) {
      const members = Array.from({ length: view.memberCount }, (_, member) => member);
      const unheard = members.filter((member) => !this.#isHeard(member));
      for (const member of unheard) this.#ask(member);
      logs.isRecovering = unheard.length > 0;
    }
    if (logs.isEnabled !== isEnabled || logs.isRecovering !== isRecovering) this.#save();
    if (logs.isRecovering || !logs.isEnabled) {
      this.#timer = clock.about(CHECK_MS, () => this.#check());
    }
  }

  async #ask(member: MemberIndex): Promise<void> {
    const { peers, requestMs, view } = this.#context;
    const heard = this.#heard;
    const isSupported = peers.supports(member, 'replicated-log');
    // A node of an earlier release has no log.
    if (isSupported === false) heard.add(member);
    if (isSupported !== true || !view.isAlive(member) || this.#asking.has(member)) return;
    this.#asking.add(member);
    const response = await callPeer(peers, member, { kind: 'log-state' }, requestMs);
    this.#asking.delete(member);
    if (response.kind !== 'log-states' || this.#isClosed) return;
    try {
      for (const group of response.groups) this.#adopt(group);
    } catch (error) {
      // The disk rejects writes. The next check asks again.
      if (!(error instanceof KvorumError)) throw error;
      return;
    }
    heard.add(member);
    this.#onAdopted();
    this.#check();
  }

  #adopt(group: GroupState): void {
    const { logs } = this.#context;
    const log = logs.logOf(group);
    const lost = Math.max(log.state.lost, group.last);
    logs.save(log, { ...withTerm(log.state, group.term), lost }, 'drop');
  }

  /** A failure is harmless: the next start then recovers again, or waits for all members. */
  #save(): void {
    try {
      this.#context.logs.saveNode().catch(() => undefined);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}
