// Holds the far commands whose home checks have not covered their keys (execution/batch-homes.ts),
// while the leader checks these keys across the link. Other commands run meanwhile.
//
// Invariant: a client queue is held as a whole, so its commands keep their order.

import { transferMs } from '../../../dynamo/admission/admission.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import { isMetBy } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { FarCommand } from '../execution/batch-homes.ts';
import { isLeading, type LeaderState } from '../execution/leader-state.ts';
import { HomeCheck } from '../proposals/home-check.ts';
import type { Origin, Proposal } from '../proposals/proposal.ts';

export class FarChecks {
  readonly #leader: LeaderState;
  readonly #resume: (proposals: readonly Proposal[]) => void;

  constructor(leader: LeaderState, resume: (proposals: readonly Proposal[]) => void) {
    this.#leader = leader;
    this.#resume = resume;
  }

  /** Takes the commands and their client queues out of `queue`, and returns what remains. */
  hold(commands: readonly FarCommand[], queue: readonly Proposal[]): Proposal[] {
    let remaining = [...queue];
    for (const ofHome of Map.groupBy(commands, ({ proposal }) => proposal.home).values()) {
      const clients = new Set(ofHome.map(({ proposal }) => proposal.queue));
      const held = remaining.filter((proposal) => clients.has(proposal.queue));
      remaining = remaining.filter((proposal) => !clients.has(proposal.queue));
      void this.#check(ofHome).then(() => {
        if (isLeading(this.#leader)) this.#resume(held);
        else for (const proposal of held) proposal.refuse();
      });
    }
    return remaining;
  }

  /** The commands have one home. If too few of its members respond, their next batch asks again. */
  async #check(commands: readonly FarCommand[]): Promise<void> {
    const { context, group, term } = this.#leader;
    const { clock, peers, requestMs, view } = context;
    const { need, proposal: first } = commands[0] as FarCommand;
    const start = { epoch: view.epoch, beganMs: clock.monotonicMs() };
    const check = new HomeCheck(group.id.keyspace, start);
    for (const { proposal, records } of commands) {
      for (const { at, object } of records) check.addKey(at, object?.context);
      (proposal.origin as Origin).repeatedCheck = check;
    }
    const request = { kind: 'log-check', ...group.id, term } as const;
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const members = group.liveOthers().filter((each) => view.dataCenterOf(each) === first.home);
    const asking = members.map(async (member) => {
      await check.ask(member, request, (part) => {
        const budgetMs = requestMs + transferMs(part.items.length);
        return callPeer(peers, member, part, budgetMs, { endsOnSilence: true });
      });
      if (isMetBy(need, check.members, view)) resolve(undefined);
    });
    await Promise.race([promise, Promise.all(asking)]);
    check.close();
  }
}
