// Selects what a leader executes while a snapshot has paused it. The cut of a snapshot must have no
// open intent, so the leader goes on ending intents. It opens none: it answers `no` to `prepare`
// and `decide` (participation.ts), and their transactions run again after the pause.
//
// Invariant: a paused leader appends entries only while it has open intents. A later entry would
// spoil the cut that it has reported.

import { listIds } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Participant } from '../../commit/participant.ts';
import type { Proposal } from '../proposals/proposal.ts';

/** Whether a paused leader executes the proposal. */
export function isDraining({ command }: Proposal, participant: Participant): boolean {
  if (command.kind !== 'commit') return false;
  const { request } = command;
  const { kind } = request;
  if (kind === 'commit') {
    return listIds(request).some((id) => participant.findIntent(id) !== undefined);
  }
  return kind !== 'lock' && kind !== 'forget';
}

/**
 * Returns the proposals that remain queued when a paused leader takes `taken`. The results of a
 * message return together, so the other proposals of their messages are refused, and come again.
 */
export function removeWithMessages(
  queue: readonly Proposal[],
  taken: readonly Proposal[],
): Proposal[] {
  const removed = new Set(taken);
  const messages = new Set(taken.map(({ request }) => request));
  const remaining: Proposal[] = [];
  for (const proposal of queue) {
    if (!messages.has(proposal.request)) remaining.push(proposal);
    else if (!removed.has(proposal)) proposal.refuse();
  }
  return remaining;
}
