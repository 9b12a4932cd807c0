// Sends the requests of a load to the live members, and repeats those that are lost.

import { KvorumError } from '../../../base/errors.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { PeerCalls, PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

/** The timeout of a request, as a multiple of the time for which its receiver may wait. */
export const TIMEOUT_FACTOR = 3;
export const LOSSES_MAX = 3;

export interface LoadLink {
  readonly context: ReplicationContext;
  readonly calls: PeerCalls;
}

/** Repeats the request as long as the member is alive. Rejects with NO_ANSWER. */
export async function callMember<Response>(
  { calls, context: { requestMs, view } }: LoadLink,
  member: MemberIndex,
  request: PeerRequest<Response>,
): Promise<Response> {
  const options = { budgetMs: TIMEOUT_FACTOR * requestMs, nodes: [view.nodeNumber(member)] };
  for (let losses = 0; losses < LOSSES_MAX && view.isAlive(member); losses++) {
    const [response] = (await calls.broadcast(request, options)) ?? [];
    if (response !== undefined) return response;
  }
  throw noAnswer(view, member);
}

/** Resolves with the results of the members that respond. */
export async function askLiveMembers<Result>(
  view: ClusterView,
  ask: (member: MemberIndex) => Promise<Result>,
): Promise<Map<MemberIndex, Result>> {
  const results = new Map<MemberIndex, Result>();
  const asking = Array.from({ length: view.memberCount }, async (_, member) => {
    if (member !== view.self && !(view.isPresent(member) && view.isAlive(member))) return;
    try {
      results.set(member, await ask(member));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  });
  await Promise.all(asking);
  return results;
}

export function noAnswer(view: ClusterView, member: MemberIndex): KvorumError {
  const why = `${view.nameOf(member)} did not respond`;
  return new KvorumError('NO_ANSWER', why, 'Run the command again when the node is up.');
}
