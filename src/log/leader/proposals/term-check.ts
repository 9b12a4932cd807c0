// Asks the members of a group for their terms, on behalf of a transaction that writes nothing. Its
// coordinator does that while the leader validates the locks, which saves the leader's round trip.
// The request is a check (check.ts) without keys and without a term.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { CheckReply } from '../../../dynamo/protocol/messages/log-messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Group } from '../log/group.ts';

/** The term of a check whose sender does not claim to lead. */
export const NO_TERM = 0;
const NO_ITEMS = Buffer.alloc(0);

type Report = Pick<CheckReply, 'isTrusted' | 'term'> | undefined;
type Reports = ReadonlyMap<MemberIndex, Promise<Report>>;

export class TermChecks {
  readonly #context: ReplicationContext;
  /** The requests that leave at the end of this tick. All checks until then share them. */
  readonly #unsent = new Map<Group, Reports>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** Resolves with true only if no leader of a later term was elected before this call. */
  confirm(group: Group, term: number): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const responses = new Map<MemberIndex, boolean>();
    const reports = this.#unsent.get(group) ?? this.#askAll(group);
    const counting = Array.from(reports, async ([member, asking]) => {
      const report = await asking;
      if (report === undefined || report.term > term) return;
      responses.set(member, report.isTrusted);
      if (group.isMajority(responses)) resolve(true);
    });
    void Promise.all(counting).then(() => resolve(false));
    return promise;
  }

  #askAll(group: Group): Reports {
    const reports = new Map<MemberIndex, Promise<Report>>();
    const { clock } = this.#context;
    clock.atTickEnd(() => this.#unsent.delete(group));
    for (const member of group.id.members) {
      const { promise, resolve } = Promise.withResolvers<Report>();
      clock.atTickEnd(() => resolve(this.#ask(group, member)));
      reports.set(member, promise);
    }
    this.#unsent.set(group, reports);
    return reports;
  }

  async #ask(group: Group, member: MemberIndex): Promise<Report> {
    const { contacts, peers, requestMs, view } = this.#context;
    const { keyspace, members } = group.id;
    if (member === view.self) {
      await contacts.whenHeard(members);
      return { term: group.log.term, isTrusted: group.isTrusted };
    }
    const request = {
      kind: 'log-check',
      keyspace,
      members,
      term: NO_TERM,
      items: NO_ITEMS,
    } as const;
    const reply = await callPeer(peers, member, request, requestMs, { endsOnSilence: true });
    return reply.kind === 'log-checked' ? reply : undefined;
  }
}
