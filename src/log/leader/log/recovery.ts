// Collects the reports that make this node trusted again after its data directory was new, rolled
// back or damaged (raft/trust.ts). One request to a member covers all groups that the two share.

import { KvorumError } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { GroupState } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Reply } from '../../../dynamo/protocol/messages/messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import { EMPTY_LOG } from '../../raft/log-state.ts';
import { reportOf } from '../../raft/trust.ts';
import type { Driver } from './driver.ts';
import type { Group } from './group.ts';
import type { Groups } from './groups.ts';
import type { LogContext } from './log-context.ts';

/** Interval between checks while a member has not been heard. */
const CHECK_MS = 100;
const NOTHING_STORED = reportOf(EMPTY_LOG);

export interface RecoveryDependencies {
  readonly context: LogContext;
  readonly driver: Driver;
  readonly groups: Groups;
  /** Called when the reports of a member have been adopted. */
  readonly onAdopted: () => void;
}

export class Recovery {
  readonly #dependencies: RecoveryDependencies;
  /** The members whose reports this node has adopted since it began to recover. */
  #heard = new Set<MemberIndex>();
  readonly #asking = new Set<MemberIndex>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: RecoveryDependencies) {
    this.#dependencies = dependencies;
  }

  start(): void {
    const { logs } = this.#dependencies.context;
    if (logs.isRecovering) logs.trySaveNode();
    this.#check();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Starts again, because the data directory has turned out to be an old copy. */
  distrust(): void {
    const { context, driver, groups } = this.#dependencies;
    context.logs.isRecovering = true;
    this.#heard = new Set();
    for (const group of groups.all) driver.step(group, { kind: 'distrust' });
    this.start();
  }

  /** Returns those of the members whose reports are missing. */
  unheardAmong(members: readonly MemberIndex[]): MemberIndex[] {
    const { logs, view } = this.#dependencies.context;
    if (!logs.isRecovering) return [];
    return members.filter((member) => member !== view.self && !this.#heard.has(member));
  }

  /** Reports the groups that this node shares with a recovering member. Rejects like a sync. */
  async report(member: MemberIndex): Promise<Reply> {
    const { context, driver, groups } = this.#dependencies;
    for (const group of groups.all) driver.step(group, { kind: 'resync', member });
    const shared = [...context.logs.logs].filter(({ id, state }) => {
      return state !== EMPTY_LOG && id.members.includes(member);
    });
    const states = shared.map(({ id, state }) => ({ ...id, ...reportOf(state) }));
    // The member votes for no older log, so a crash must not take the reported entries away. The
    // report waits for no other write, because a failed disk would then keep the member untrusted.
    const sequence = shared.reduce((last, log) => Math.max(last, log.sequence), 0);
    await context.engine.whenDurable(sequence);
    return { kind: 'log-states', groups: states };
  }

  /** Asks the unheard members at once, because a request is about to need their reports. */
  hurry(group: Group): void {
    if (!group.isTrusted) this.#check();
  }

  #check(): void {
    const { clock, logs, view } = this.#dependencies.context;
    this.#timer?.cancel();
    if (this.#isClosed || !logs.isRecovering) return;
    const members = Array.from({ length: view.memberCount }, (_, member) => member);
    const unheard = this.unheardAmong(members).filter((member) => view.isPresent(member));
    for (const member of unheard) void this.#ask(member);
    // A member that joins later can have nothing that this node has forgotten. But a node with a
    // new disk starts with the first topology, which lacks the members that have joined since.
    if (unheard.length === 0 && !view.isBehind && this.#adopt(() => true, [])) {
      logs.isRecovering = false;
      logs.trySaveNode();
    } else this.#timer = clock.about(CHECK_MS, () => this.#check());
  }

  async #ask(member: MemberIndex): Promise<void> {
    const { peers, requestMs, view } = this.#dependencies.context;
    const heard = this.#heard;
    if (!view.isAlive(member) || this.#asking.has(member)) return;
    this.#asking.add(member);
    const response = await callPeer(peers, member, { kind: 'log-state' }, requestMs);
    this.#asking.delete(member);
    if (response.kind !== 'log-states' || this.#isClosed || heard !== this.#heard) return;
    if (!this.#adopt((each) => each === member, response.groups)) return;
    heard.add(member);
    this.#dependencies.onAdopted();
    this.#check();
  }

  /** Gives each group its report from these members. Returns false if the disk rejects writes. */
  #adopt(isSender: (member: MemberIndex) => boolean, states: readonly GroupState[]): boolean {
    const { driver, groups } = this.#dependencies;
    const reports = new Map(states.map((state) => [groups.named(state), state]));
    try {
      for (const group of groups.all) {
        const report = reports.get(group) ?? NOTHING_STORED;
        for (const from of group.raft.unheard.filter(isSender)) {
          driver.step(group, { kind: 'report', from, report });
        }
      }
      return true;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return false;
    }
  }
}
